//! `GET /basis` below a link: the bots and corrections behind its views, and their verification.

use crate::api::http::AppState;
use crate::api::http::params::{Pairs, set_once};
use axum::extract::State;
use axum::http::Uri;
use axum::{Extension, Json};
use serde_json::{Value, json};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;

pub(super) const PATH: &str = "/basis";

/// Result of the nodes' recounts.
#[derive(Debug, PartialEq, Eq)]
enum Verification {
    /// Each stored event of this time was recounted.
    Equal(Range<EventTime>),
    Differs,
    Off,
    Unknown,
}

pub(super) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    // With filters of its own, a reader could search the hidden events.
    let mut period = v1::Query { site: ALL_SITES.to_owned(), ..v1::Query::default() };
    for (name, value) in Pairs::of(&uri)? {
        match name.as_str() {
            "from" => set_once(&mut period.from, name, value)?,
            "to" => set_once(&mut period.to, name, value)?,
            _ => return Err(ApiError::invalid_field(name, "is not a parameter: give from and to")),
        }
    }
    let mut result = Verification::Unknown;
    let verified = async {
        let flow = app.flow.watch(0).ok()?.next().await.ok()?;
        result = verification(&flow);
        if let Verification::Equal(range) = &result { Some(range.clone()) } else { None }
    };
    let basis = app.screens.basis(&period, verified, &caller).await?;
    let verification = match result {
        Verification::Equal(_) => "equal",
        Verification::Differs => "differs",
        Verification::Off => "off",
        Verification::Unknown => "unknown",
    };
    Ok(Json(json!({
        "views": basis.views, "botRequests": basis.bot_requests, "hiddenViews": basis.hidden_views,
        "verification": verification, "verifiedViews": basis.verified_views, "complete": basis.is_complete,
    })))
}

fn verification(flow: &v1::Flow) -> Verification {
    let nodes = flow.members.iter().filter(|member| member.role == "node");
    let reports: Option<Vec<&v1::NodeFlow>> = nodes.map(|node| node.status.as_ref()?.flow.as_ref()).collect();
    let Some(reports) = reports.filter(|reports| !reports.is_empty() && flow.missing.is_empty()) else {
        return Verification::Unknown;
    };
    if reports.iter().any(|node| node.differing_buckets > 0) {
        return Verification::Differs;
    } else if reports.iter().any(|node| !node.verifies) {
        return Verification::Off;
    } else if reports.iter().any(|node| node.verified_from_s == 0) {
        return Verification::Unknown;
    }
    let from = reports.iter().map(|node| node.verified_from_s).fold(0, u32::max);
    let newest = reports.iter().map(|node| node.newest_verified_s).fold(0, u32::max);
    let until =
        reports.iter().map(|node| node.unverified_bucket_s).filter(|&start| start > 0).fold(newest, u32::min);
    let [from, until] = [from, until].map(|seconds| EventTime::from_unix_ms(i64::from(seconds) * 1_000));
    Verification::Equal(from..until)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(nodes: &[Option<v1::NodeFlow>]) -> Verification {
        let members = nodes.iter().map(|flow| v1::Member {
            role: "node".to_owned(),
            status: Some(v1::StatusReply { flow: flow.clone(), ..v1::StatusReply::default() }),
            ..v1::Member::default()
        });
        verification(&v1::Flow { members: members.collect(), ..v1::Flow::default() })
    }

    #[test]
    fn a_time_is_verified_only_if_every_node_vouches_for_it() {
        let node = |verified_from_s, unverified_bucket_s, newest_verified_s| v1::NodeFlow {
            verifies: true,
            verified_from_s,
            unverified_bucket_s,
            newest_verified_s,
            ..v1::NodeFlow::default()
        };
        let with_second = |second| judge(&[Some(node(300, 0, 3_000)), second]);
        let range =
            |from: i64, to: i64| EventTime::from_unix_ms(from * 1_000)..EventTime::from_unix_ms(to * 1_000);
        assert_eq!(with_second(Some(node(600, 0, 900))), Verification::Equal(range(600, 3_000)));
        assert_eq!(with_second(Some(node(1, 1_200, 3_300))), Verification::Equal(range(300, 1_200)));
        assert_eq!(with_second(Some(node(0, 0, 0))), Verification::Unknown);
        assert_eq!(with_second(None), Verification::Unknown);
        assert_eq!(with_second(Some(v1::NodeFlow::default())), Verification::Off);
        assert_eq!(
            with_second(Some(v1::NodeFlow { differing_buckets: 1, ..node(1, 0, 0) })),
            Verification::Differs
        );
    }
}
