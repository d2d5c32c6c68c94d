//! Steps of an import that ask or change the cluster.
//!
//! An interrupted import never counts, and its repetition gets another kind. So no attempt depends on what an earlier one has left.

use super::{BUSY_RETRY, MAX_PAUSE, Source};
use crate::export::Date;
use crate::import::{Import, Limits, date};
use crate::numbers::{count, day, read_table, text};
use crate::{NumbersError, Request};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_coordinator::{ApiError, CoordinatorApi, is_lasting};
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::import::{self, IMPORTED_VIEWS, import_number};
use tidemark_model::owner::{Content, change};
use tidemark_model::query::kind_filter_name;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tokio::time::{Instant, sleep};
use tonic::Code;

/// Rows of the queries for the days and kinds of a site.
const MAX_ROWS: usize = 100_000;
/// The first day must still be accepted when its last event arrives.
const AGE_MARGIN: Duration = Duration::from_hours(24);
/// Nodes refuse posts while their memory is full, until they have committed the earlier days.
const POST_WITHIN: Duration = Duration::from_mins(10);

pub(super) struct ImportJob {
    api: CoordinatorApi,
    caller: Caller,
    site: String,
    /// Oldest time that nodes accept.
    since: EventTime,
    has_regions: bool,
}

/// Effect of an import.
pub(super) struct Plan {
    pub(super) record: v1::Import,
    /// The same numbers count already. The number of the record is 0 if they have none.
    pub(super) is_known: bool,
    pub(super) replaced_views: u64,
}

impl ImportJob {
    pub(super) async fn new(api: &CoordinatorApi, caller: Caller, site: &str) -> Result<Self, ApiError> {
        let placement = api.placement().await?;
        let since = EventTime::from_unix_ms(placement.imports_since_ms.max(0));
        Ok(Self {
            api: api.clone(),
            caller,
            site: site.to_owned(),
            since,
            has_regions: !placement.region.is_empty(),
        })
    }

    /// Finds the days that an export can fill. `first_day` is its earliest one.
    pub(super) async fn limits(&self, request: &Request, first_day: Date) -> Result<Limits, ApiError> {
        let timezone = self.api.calendar(&self.site).timezone;
        let today = date(&timezone, self.api.now());
        let oldest = date(&timezone, self.since.plus(AGE_MARGIN));
        let own_days = v1::Query {
            from: first_day.max(oldest).min(today).to_string(),
            to: "now".to_owned(),
            granularity: "1d".to_owned(),
            measures: vec!["views".to_owned()],
            ..v1::Query::default()
        };
        let end =
            self.ask(own_days).await?.iter().filter(|row| count(row, 1) > 0).find_map(day).unwrap_or(today);
        let wanted = request.from.unwrap_or(Date::MIN)
            ..request.to.and_then(|to| to.tomorrow().ok()).unwrap_or(Date::MAX);
        Ok(Limits { wanted, oldest, end })
    }

    pub(super) async fn plan(&self, import: &Import) -> Result<Plan, ApiError> {
        let mut record = import.record();
        let settings = self.api.settings().unwrap_or_default();
        let counting = self.views_by_import(query_for_days(&record)).await?;
        let is_whole = |earlier: &&v1::Import| {
            earlier.digest == record.digest && counting.get(&earlier.number) == Some(&record.views)
        };
        if let Some(earlier) = import::imports(&settings.version, &self.site).find(is_whole) {
            return Ok(Plan { record: earlier.clone(), is_known: true, replaced_views: 0 });
        }
        // Imports of earlier releases and of other programs have no record, and so no digest.
        let days = self.views_by_day(&record).await?;
        let has_record = import::imports(&settings.version, &self.site)
            .any(|earlier| counting.contains_key(&earlier.number));
        if !has_record && !days.is_empty() && days == import.views_by_day() {
            return Ok(Plan { record, is_known: true, replaced_views: 0 });
        }
        if days.iter().map(|(_, views)| views).sum::<u64>() > counting.values().sum() {
            let message = "some of these days have an earlier import that is kept only as sums, and cannot be replaced: import other days";
            return Err(ApiError::of(Code::FailedPrecondition, message, None));
        }
        if self.has_regions && !counting.is_empty() {
            let message = "these days were imported before, and other regions would count both imports: undo the earlier one, and leave it out \
                           in each other region";
            return Err(ApiError::of(Code::FailedPrecondition, message, None));
        }
        let stored = v1::Query { uncorrected: true, ..query_for_days(&record) };
        record.replaces = self.views_by_import(stored.clone()).await?.into_keys().collect();
        let all = self
            .views_by_import(v1::Query { from: self.since.to_string(), to: "now".to_owned(), ..stored })
            .await?;
        let numbers = import::imports(&settings.version, &self.site).map(|earlier| earlier.number);
        record.number = numbers.chain(all.into_keys()).max().unwrap_or(0).saturating_add(1);
        import
            .check_visible(record.number, &settings.corrections(&self.site))
            .map_err(|message| ApiError::of(Code::FailedPrecondition, message, None))?;
        Ok(Plan { record, is_known: false, replaced_views: counting.into_values().sum() })
    }

    /// Sends the events, and lets them count once the cluster has exactly their views. Returns the number of the import.
    pub(super) async fn store(&self, import: &Import, planned: v1::Import) -> Result<u32, ApiError> {
        let stored = v1::Query { uncorrected: true, ..query_for_days(&planned) };
        let views = planned.views;
        let record = v1::OwnerRecord {
            sites: vec![self.site.clone()],
            author: self.caller.holder().unwrap_or("the command line").to_owned(),
            created_ms: self.api.now().as_unix_ms(),
            content: Some(Content::Import(planned)),
            ..v1::OwnerRecord::default()
        };
        let number =
            self.api.change_settings(|version| change::begin_import(version, record.clone())).await?;
        let failed = |cause: &str| format!("the import has failed, and none of it counts: {cause}");
        for body in import.posts(number) {
            let reply = self
                .post(body)
                .await
                .map_err(|error| ApiError::of(Code::Unavailable, failed(&error.message), None))?;
            if let Some(rejected) = reply["rejected"].get(0) {
                return Err(ApiError::invalid(failed(
                    rejected["message"].as_str().unwrap_or("a row was rejected"),
                )));
            }
        }
        let counted = self.views_by_import(stored).await?.get(&number).copied().unwrap_or(0);
        if counted != views {
            let cause = format!("the cluster has {counted} views of {views}. Import the file again");
            return Err(ApiError::of(Code::Unavailable, failed(&cause), None));
        }
        let id = import::record_id(&self.site, number);
        self.api.change_settings(|version| change::finish_import(version, &id)).await?;
        Ok(number)
    }

    /// Returns the days of a record that have imported views, with these.
    async fn views_by_day(&self, record: &v1::Import) -> Result<Vec<(Date, u64)>, ApiError> {
        let measures = vec![IMPORTED_VIEWS.to_owned()];
        let rows =
            self.ask(v1::Query { granularity: "1d".to_owned(), measures, ..query_for_days(record) }).await?;
        Ok(rows
            .iter()
            .filter_map(|row| Some((day(row)?, count(row, 1))))
            .filter(|&(_, views)| views > 0)
            .collect())
    }

    /// Returns the views of each import in the range of a query, by its number.
    async fn views_by_import(&self, range: v1::Query) -> Result<BTreeMap<u32, u64>, ApiError> {
        let group_by = vec![kind_filter_name(self.api.schema()).to_owned()];
        let rows =
            self.ask(v1::Query { group_by, measures: vec![IMPORTED_VIEWS.to_owned()], ..range }).await?;
        Ok(rows.iter().filter_map(|row| Some((import_number(text(row, 0))?, count(row, 1)))).collect())
    }

    async fn ask(&self, query: v1::Query) -> Result<Vec<v1::Row>, ApiError> {
        let source = Source { api: &self.api, caller: &self.caller };
        match read_table(&source, v1::Query { site: self.site.clone(), ..query }, MAX_ROWS).await {
            // A gap that stays, as after a restore, must not prevent imports for good.
            Ok(table) if is_lasting(&table.facts) => Ok(table.rows),
            Ok(_) => Err(ApiError::of(
                Code::Unavailable,
                "a part of the cluster does not answer: try again later, and see tidemark doctor",
                Some(BUSY_RETRY),
            )),
            Err(NumbersError::Failed(error)) => Err(error),
            Err(error) => Err(ApiError::invalid(error)),
        }
    }

    async fn post(&self, body: String) -> Result<Value, ApiError> {
        let deadline = Instant::now() + POST_WITHIN;
        while Instant::now() < deadline {
            match self.api.post_events(body.clone()).await {
                Err(ApiError { retry_after: Some(pause), .. }) => sleep(pause.min(MAX_PAUSE)).await,
                reply => return reply,
            }
        }
        self.api.post_events(body).await
    }
}

fn query_for_days(import: &v1::Import) -> v1::Query {
    let [from, to] = [import.from_ms, import.to_ms].map(|ms| EventTime::from_unix_ms(ms).to_string());
    v1::Query { from, to, ..v1::Query::default() }
}
