//! Reasons why the events of a request do not count.

use axum::http::StatusCode;
use std::time::Duration;
use tidemark_model::cluster::region::RegionName;
use tidemark_proto::v1::Cause;
use tidemark_server::http_error::ApiError;

/// Reason, with its name in JSON and metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusalReason {
    pub(crate) name: &'static str,
    status: StatusCode,
}

impl RefusalReason {
    pub(crate) const UNKNOWN_SITE: Self = Self { name: "unknown_site", status: StatusCode::FORBIDDEN };
    const SITE_NOT_ALLOWED: Self = Self { name: "site_not_allowed", status: StatusCode::FORBIDDEN };
    const OTHER_REGION: Self = Self { name: "other_region", status: StatusCode::FORBIDDEN };
    pub(crate) const ORIGIN: Self = Self { name: "origin", status: StatusCode::FORBIDDEN };
    pub(crate) const ADDRESS_RATE: Self =
        Self { name: "address_rate", status: StatusCode::TOO_MANY_REQUESTS };
    pub(crate) const SITE_RATE: Self = Self { name: "site_rate", status: StatusCode::TOO_MANY_REQUESTS };
    const TOO_LARGE: Self = Self { name: "too_large", status: StatusCode::PAYLOAD_TOO_LARGE };
    const SLOW: Self = Self { name: "slow", status: StatusCode::REQUEST_TIMEOUT };
    pub(crate) const MALFORMED: Self = Self { name: "malformed", status: StatusCode::BAD_REQUEST };
    const UNAVAILABLE: Self = Self { name: "unavailable", status: StatusCode::SERVICE_UNAVAILABLE };
    pub(crate) const LOST: Self = Self { name: "lost", status: StatusCode::INTERNAL_SERVER_ERROR };
    // The sender cannot change the last three, so it gets the usual reply.
    pub(crate) const DO_NOT_TRACK: Self = Self { name: "do_not_track", status: StatusCode::NO_CONTENT };
    pub(crate) const IGNORED_ADDRESS: Self = Self { name: "ignored_address", status: StatusCode::NO_CONTENT };
    pub(crate) const REPEATED: Self = Self { name: "repeated", status: StatusCode::NO_CONTENT };

    pub(crate) const ALL: [Self; 14] = [
        Self::UNKNOWN_SITE,
        Self::SITE_NOT_ALLOWED,
        Self::OTHER_REGION,
        Self::ORIGIN,
        Self::ADDRESS_RATE,
        Self::SITE_RATE,
        Self::TOO_LARGE,
        Self::SLOW,
        Self::MALFORMED,
        Self::UNAVAILABLE,
        Self::LOST,
        Self::DO_NOT_TRACK,
        Self::IGNORED_ADDRESS,
        Self::REPEATED,
    ];

    /// Returns false if the sender gets the usual reply.
    pub(crate) fn is_error(self) -> bool {
        !self.status.is_success()
    }

    pub(crate) fn refuse(self, message: impl ToString) -> ApiError {
        ApiError::new(self.status, self.name, message)
    }

    pub(crate) fn is_reason_of(self, refusal: &ApiError) -> bool {
        refusal.code == self.name
    }
}

/// Refuses an unknown site. The text does not reveal the known ones.
pub(crate) fn unknown_site() -> ApiError {
    RefusalReason::UNKNOWN_SITE
        .refuse("this edge does not accept events of this site: add the site in Settings, or to --sites")
}

pub(crate) fn site_not_allowed() -> ApiError {
    RefusalReason::SITE_NOT_ALLOWED
        .refuse("the token of this edge is not valid for this site: give it another one")
}

pub(crate) fn other_region(region: &RegionName) -> ApiError {
    RefusalReason::OTHER_REGION
        .refuse(format!("this site is bound to region {region}: add its nodes to --also-to"))
}

pub(crate) fn origin() -> ApiError {
    let message = "pages of this origin may not send events of this site: add it to the site's other hosts in Settings, or SITE=ORIGIN to --sites";
    ApiError { cause: Some(Cause::OriginNotAllowed), ..RefusalReason::ORIGIN.refuse(message) }
}

pub(crate) fn over_rate(reason: RefusalReason, sender: &str, retry_after: Duration) -> ApiError {
    let message =
        format!("this {sender} is over its rate of events: post the same again after Retry-After seconds");
    ApiError { retry_after: Some(retry_after), ..reason.refuse(message) }
}

pub(crate) fn over_quota() -> ApiError {
    let message = "this site is over its quota at the nodes, and the spool is half full: post the same again later, or raise the quota";
    ApiError { retry_after: Some(Duration::from_secs(1)), ..RefusalReason::SITE_RATE.refuse(message) }
}

pub(crate) fn slow() -> ApiError {
    RefusalReason::SLOW.refuse(ApiError::slow_body())
}

pub(crate) fn malformed(message: impl ToString) -> ApiError {
    RefusalReason::MALFORMED.refuse(message)
}

pub(crate) fn unavailable(message: impl ToString) -> ApiError {
    ApiError { retry_after: Some(Duration::from_secs(1)), ..RefusalReason::UNAVAILABLE.refuse(message) }
}

pub(crate) fn of_body(error: impl Into<ApiError>) -> ApiError {
    let error = error.into();
    if RefusalReason::TOO_LARGE.is_reason_of(&error) || RefusalReason::UNAVAILABLE.is_reason_of(&error) {
        error
    } else {
        ApiError { code: RefusalReason::MALFORMED.name.into(), ..error }
    }
}

/// Returns true if a retry of the same request can succeed.
pub(crate) fn may_repeat(refusal: &ApiError) -> bool {
    refusal.retry_after.is_some() || refusal.status.is_server_error()
}
