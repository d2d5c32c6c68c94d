//! Tool `schema`.
//!
//! Owns: the meanings of built-in names and of the kinds of measures.
//! Does not own: the list of names (the coordinator).

use crate::coordinator::CoordinatorClient;
use crate::error::ToolError;
use crate::report::{Quality, Report};
use rmcp::model::object;
use serde::Deserialize;
use serde_json::{Value, json};

const DIMENSIONS: &[(&str, &str)] = &[
    ("url", "path of the page, like /news/storm"),
    ("site", "name of the site, for queries about all sites"),
    ("title", "headline of the page"),
    ("author", "author of the story; each co-author gets all its views"),
    ("tag", "topic of the story; each of its tags gets all its views"),
    ("subdivision", "state or province by ISO 3166-2, like US-CA"),
    ("city", "city of the reader, if edges record cities"),
    ("section", "part of the site"),
    ("published_at", "time at which the story was published, RFC 3339 in UTC"),
    ("previous_url", "page of the same site whose link was followed"),
    ("link_place", "place of a clicked link on its page"),
    ("referrer", "host of the page that linked"),
    ("referrer_url", "page that linked"),
    ("source", "one name for all hosts and apps of a referrer, like Google, or utm_source"),
    ("channel", "group of the source: direct, search, social, ai, email, link, internal and others"),
    ("campaign", "utm_campaign"),
    ("visit_source", "source of the first view of the visit, at all its events"),
    ("visit_campaign", "campaign of the first view of the visit, at all its events"),
    ("visit_entry", "first page of the visit, at all its events; empty if the visit is not known"),
    ("visit_story", "last story viewed in the visit before the event: the story that won a conversion"),
    ("reader", "subscriber, registered or anonymous, as the page says"),
    ("loyalty", "loyal, if the reader came on at least 5 of the last 14 days"),
    ("currency", "currency of the revenue, like EUR"),
    ("visitor_type", "new or returning"),
    ("country", "code of the country, like DE"),
    ("device", "desktop, mobile, tablet, bot and others"),
    ("browser", "name of the browser, app or bot"),
    ("os", "operating system"),
    ("status", "HTTP status, from access logs"),
    ("request", "kind of a request in access logs: page, file, error, redirect, feed, or a class of bots"),
];

const MEASURES: &[(&str, &str)] = &[
    ("views", "pages that people looked at, without bots and files"),
    ("visitors", "distinct people"),
    ("active", "distinct people of the last five minutes"),
    ("engaged_ms", "milliseconds in which readers were active on a visible page, in total"),
    ("shares", "times that a page was shared"),
    ("link_clicks", "clicks on links"),
    ("revenue_cents", "revenue in the smallest unit of its currency; group by currency"),
    ("load_ms", "milliseconds that a page took to load"),
    ("requests", "views and all other requests, also of bots"),
    ("bytes", "bytes sent for all requests"),
    ("visits", "series of views without a pause of 30 minutes; by url: entries"),
    ("visit_views", "views that belong to visits"),
    ("visit_ms", "milliseconds from the first to the last event of visits, in total"),
    ("continued_visits", "visits with a second view"),
    ("continued_views", "views that were not the last of their visit"),
    ("bounces", "visits with a single view"),
    ("bounce_rate", "bounces per visit, from 0 to 1"),
    ("exits", "last views of visits; by url: exit pages"),
    ("exit_rate", "exits per view of visits, from 0 to 1"),
    ("views_per_visit", "mean number of views of a visit"),
    ("visit_duration_ms", "mean duration of a visit in milliseconds"),
];

const NOTE: &str = "\
COMPLETE: these are all names of the cluster. A site that does not send a dimension has an empty text there, and one that does not send \
a measure has 0. Names without a meaning are the cluster's own.";

#[derive(Deserialize)]
struct Description {
    dimensions: Vec<String>,
    measures: Vec<MeasureDescription>,
}

#[derive(Deserialize)]
struct MeasureDescription {
    name: String,
    kind: String,
}

pub(super) async fn call(coordinator: &CoordinatorClient) -> Result<Report, ToolError> {
    let description: Description = coordinator.get("/v1/describe", None).await?;
    let names = ["url", "site"].into_iter().chain(description.dimensions.iter().map(String::as_str));
    let dimensions: Vec<Value> = names.map(|name| entry(name, DIMENSIONS)).collect();
    let mut measures = Vec::new();
    for MeasureDescription { name, kind } in description.measures {
        let mut measure = entry(&name, MEASURES);
        measure["kind"] = kind.into();
        measures.push(measure);
    }
    let kinds = json!({
        "count": "exact; can be added over rows",
        "sum": "exact; can be added over rows",
        "difference": "difference of two sums",
        "unique": "distinct visitors, estimated if there are thousands; cannot be added over rows",
        "ratio": "cannot be added or averaged over rows",
        "distribution": "ask for NAME.p50, NAME.p95, NAME.p99, NAME.max, NAME.mean or NAME.count",
        "active": "has no history: ask without `to` and `granularity`",
    });
    Ok(Report {
        notes: vec![NOTE.to_owned()],
        quality: Quality { complete: true, ..Quality::default() },
        data: object(json!({ "dimensions": dimensions, "measures": measures, "kinds": kinds })),
    })
}

fn entry(name: &str, meanings: &[(&str, &str)]) -> Value {
    match meanings.iter().find(|(built_in, _)| *built_in == name) {
        Some((_, meaning)) => json!({ "name": name, "meaning": meaning }),
        None => json!({ "name": name }),
    }
}
