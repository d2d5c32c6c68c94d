//! Tool `schema`.

use crate::coordinator::CoordinatorClient;
use crate::error::ToolError;
use crate::report::{Quality, Report};
use rmcp::model::{JsonObject, object};
use serde::Deserialize;
use serde_json::{Value, json};

const DIMENSIONS: &[(&str, &str)] = &[
    ("url", "path of the page, like /news/storm"),
    ("site", "name of the site, for queries about all sites"),
    ("title", "headline that the reader saw; url.title is the one headline of a page"),
    ("author", "author of the story; each co-author gets all its views"),
    ("tag", "topic of the story; each of its tags gets all its views"),
    ("subdivision", "state or province by ISO 3166-2, like US-CA"),
    ("city", "city of the reader, if edges record cities"),
    ("section", "part of the site"),
    ("published_at", "time at which the story was published, ISO 8601; without a zone, in that of the site"),
    ("previous_url", "page of the same site whose link was followed"),
    ("link_place", "place of a clicked link on its page"),
    ("link_url", "target of the link, at events of the kinds outbound_link and download"),
    ("referrer", "host of the page that linked"),
    ("referrer_url", "page that linked"),
    ("source", "one name for all hosts and apps of a referrer, like Google, or utm_source"),
    ("channel", "group of the source: direct, search, social, ai, email, link, internal and others"),
    ("campaign", "utm_campaign"),
    ("visit_source", "source of the first view of the visit, at all its events"),
    ("visit_campaign", "campaign of the first view of the visit, at all its events"),
    (
        "visit_channel",
        "channel of the first view of the visit; if empty, it and the utm tags were not recorded",
    ),
    ("visit_medium", "utm_medium of the visit's first view"),
    ("visit_content", "utm_content of the visit's first view"),
    ("visit_term", "utm_term of the visit's first view"),
    ("depth_marks", "first and last quarter mark of the text that the reader has just passed, like 0-50"),
    ("access_log", "name of the imported log that the event comes from"),
    ("reader_cohort", "week and channel of the first visit, at a reader's first view of each week"),
    ("site_search", "words typed into the site's own search, if its owner has named the parameter"),
    ("story_length", "words of the story: 0-299, 300-599, 600-1199 or 1200+"),
    ("visit_headline", "tested headline that led to the visit's last story"),
    ("visit_entry", "first page of the visit, at all its events; empty if the visit is not known"),
    ("visit_story", "last story viewed in the visit before the event: the story that won a conversion"),
    ("recent_story", "last story viewed in the 30 days before the event; only with data-storage"),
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
    ("reading", "the active people, each only on their latest page"),
    ("engaged_ms", "milliseconds in which readers were active on a visible page, in total"),
    ("read_depth", "mean part of a story that its readers saw, from 0 to 100"),
    ("depth_gains", "percent of their pages that readers saw, in total"),
    ("depth_views", "views whose depth was measured"),
    ("imported_views", "views that another product counted, not part of views"),
    ("imported_visitors", "its visitors, added up over pages and days"),
    ("daily_views", "views whose visitor is known only for a day"),
    ("weekly_readers", "readers of each whole week; only with data-storage"),
    ("monthly_readers", "readers of each whole month; only with data-storage"),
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

/// Apart from the others, because a schema may have its own `conversions` or `revenue`.
const GOAL_MEASURES: &[(&str, &str)] = &[
    ("conversions", "events of the goal's kind, or views of its page"),
    ("converting_visitors", "distinct people with a conversion"),
    ("reached_visitors", "distinct people who could have converted; by visit_story: readers of the story"),
    ("conversion_rate", "converting per reached visitors, from 0 to 1"),
    ("revenue", "revenue in the smallest unit of its currency; needs a group or filter by currency"),
];

const PAGE_MEASURES: &[(&str, &str)] = &[
    ("url.count", "distinct pages with views"),
    ("url.stories", "those with a time of publication"),
    ("url.new_stories", "those published within the period"),
];

const PAGES_NOTE: &str = "\
PAGES: pageFacts describe the page that a field names. Group by url and url.title for headlines. A conversion happens on a page like \
/thanks, so its author is visit_story.author, and its source visit_source. Two more fields work like dimensions: story_age (first_day, \
first_week, first_month, older) and published_on, whose filter takes ranges like 2026-03-01..2026-03-31.";

const NOTE: &str = "\
COMPLETE: these are all names of the cluster. A site that does not send a dimension has an empty text there, and one that does not send \
a measure has 0. Names without a meaning are the cluster's own.";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    dimensions: Vec<String>,
    measures: Vec<MeasureDescription>,
    page_facts: Vec<String>,
    page_measures: Vec<MeasureDescription>,
    /// Absent for a shared link.
    #[serde(default)]
    goal_measures: Vec<MeasureDescription>,
}

#[derive(Deserialize)]
struct GoalList {
    goals: Vec<JsonObject>,
}

#[derive(Deserialize)]
struct MeasureDescription {
    name: String,
    kind: String,
}

pub(super) async fn call(coordinator: &CoordinatorClient, site: Option<&str>) -> Result<Report, ToolError> {
    let description: Description = coordinator.get("/v1/describe", None).await?;
    let names = ["url", "site"].into_iter().chain(description.dimensions.iter().map(String::as_str));
    let dimensions: Vec<Value> = names.map(|name| entry(name, DIMENSIONS)).collect();
    let kinds = json!({
        "count": "exact; can be added over rows",
        "sum": "exact; can be added over rows",
        "difference": "difference of two sums",
        "unique": "distinct visitors, estimated if there are thousands; cannot be added over rows",
        "pages": "exact; cannot be added over rows, and has no `versus`",
        "ratio": "cannot be added or averaged over rows",
        "distribution": "ask for NAME.p50, NAME.p95, NAME.p99, NAME.max, NAME.mean or NAME.count",
        "active": "has no history: ask without `to` and `granularity`",
    });
    let mut data = object(json!({
        "dimensions": dimensions,
        "measures": measures(&description.measures, MEASURES),
        "pageFacts": description.page_facts,
        "pageMeasures": measures(&description.page_measures, PAGE_MEASURES),
        "goalMeasures": measures(&description.goal_measures, GOAL_MEASURES),
        "kinds": kinds,
    }));
    let mut notes = vec![NOTE.to_owned()];
    if !description.page_facts.is_empty() {
        notes.push(PAGES_NOTE.to_owned());
    }
    match site {
        _ if description.goal_measures.is_empty() => {}
        None | Some("*") => notes.push("GOALS: each site has its own. Give a site to list them.".to_owned()),
        Some(site) => match goals(coordinator, site).await {
            Ok(goals) => _ = data.insert("goals".to_owned(), json!(goals)),
            Err(error) => notes.push(format!("GOALS UNKNOWN: {error}")),
        },
    }
    Ok(Report { notes, quality: Quality { complete: true, ..Quality::default() }, data })
}

/// Returns the goals of a site, each with its filter. That has the id, because a name may be ambiguous.
async fn goals(coordinator: &CoordinatorClient, site: &str) -> Result<Vec<JsonObject>, ToolError> {
    coordinator.may_query(site)?;
    let mut list: GoalList = coordinator.get("/v1/goals", Some(site)).await?;
    for goal in &mut list.goals {
        let id = goal.remove("id");
        goal.insert("filter".to_owned(), json!({ "dimension": "goal.id", "in": [id] }));
    }
    Ok(list.goals)
}

fn measures(described: &[MeasureDescription], meanings: &[(&str, &str)]) -> Vec<Value> {
    let mut measures = Vec::new();
    for MeasureDescription { name, kind } in described {
        let mut measure = entry(name, meanings);
        measure["kind"] = kind.as_str().into();
        measures.push(measure);
    }
    measures
}

fn entry(name: &str, meanings: &[(&str, &str)]) -> Value {
    match meanings.iter().find(|(built_in, _)| *built_in == name.trim_start_matches("goal.")) {
        Some((_, meaning)) => json!({ "name": name, "meaning": meaning }),
        None => json!({ "name": name }),
    }
}
