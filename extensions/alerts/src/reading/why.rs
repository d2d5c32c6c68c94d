//! The coordinator's reason for an unusual number: "900 more views than usual, 850 of them from Reddit".
//!
//! A reason costs several lists, and a message is useful without one. So it has a query of its own, with a time limit.

use super::rows::Rows;
use crate::config::VIEWS;
use crate::detection::incident::{Direction, Incident};
use futures::future::{join, join_all};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_coordinator::{AnswerError, CoordinatorApi, isolated};
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::condition::filter_by;
use tidemark_model::usual::WHY;
use tidemark_proto::v1;
use tokio::time::timeout;

/// Longest delay of a message by its reasons.
const MAX_DELAY: Duration = Duration::from_secs(3);
/// Incidents of a message that can get a reason.
const MAX_EXPLAINED: usize = 3;

/// Returns the reason for a total with one measure.
pub(crate) async fn for_total(api: &CoordinatorApi, total: &v1::Query) -> Option<v1::Why> {
    let query = v1::Query { versus: WHY.to_owned(), ..total.clone() };
    wait_briefly(&query.site, Rows::read(api, &query)).await
}

async fn wait_briefly(
    site: &str,
    reading: impl Future<Output = Result<Rows, AnswerError>>,
) -> Option<v1::Why> {
    match timeout(MAX_DELAY, reading).await {
        Ok(Ok(rows)) => return rows.0.facts?.why.into_iter().next(),
        Ok(Err(error)) => tracing::info!(site, %error, "cannot read the reason for a message"),
        Err(_) => tracing::info!(site, "the reason for a message timed out"),
    }
    None
}

/// Returns the reasons for the first incidents, in their order.
pub(crate) async fn for_incidents(
    api: &CoordinatorApi,
    site: &str,
    incidents: &[Incident],
) -> Vec<Option<v1::Why>> {
    let mut reading = Vec::new();
    for incident in incidents.iter().take(MAX_EXPLAINED) {
        reading.push(for_incident(api, site, incident));
    }
    join_all(reading).await
}

async fn for_incident(api: &CoordinatorApi, site: &str, incident: &Incident) -> Option<v1::Why> {
    if incident.until.is_some() {
        return None;
    }
    let mut whole = v1::Query {
        site: site.to_owned(),
        from: start(incident).to_string(),
        measures: vec![VIEWS.to_owned()],
        ..v1::Query::default()
    };
    if incident.dimension == "site" {
        whole.site.clone_from(&incident.subject);
        return choose(incident, for_total(api, &whole).await, None);
    }
    let filters = vec![filter_by(&incident.dimension, [&incident.subject])];
    let subject = v1::Query { filters, ..whole.clone() };
    let (own, of_site) = join(for_total(api, &subject), for_total(api, &whole)).await;
    choose(incident, own, of_site)
}

/// A new story has no earlier weeks, and so no reason of its own. That of the site stands in if it names the story.
fn choose(incident: &Incident, own: Option<v1::Why>, of_site: Option<v1::Why>) -> Option<v1::Why> {
    let of_site = of_site.filter(|why| {
        why.culprits
            .iter()
            .any(|culprit| (&culprit.dimension, &culprit.value) == (&incident.dimension, &incident.subject))
    });
    // An alert compares with the last days, and a reason with earlier weeks, so they can disagree.
    own.or(of_site).filter(|why| (why.difference > 0.0) == (incident.direction == Direction::More))
}

/// Returns the start of the period that the reason for an incident covers.
pub(crate) fn start(incident: &Incident) -> EventTime {
    BucketStart::containing(incident.since.minus(incident.length)).time()
}

/// Returns the reason in one line. Its labels come from visitors, so each keeps its direction of writing to itself.
pub(crate) fn sentence(why: &v1::Why) -> String {
    let mut sentence = String::new();
    let mut rest = why.text.as_str();
    for culprit in &why.culprits {
        if let Some((before, after)) = rest.split_once(&culprit.label) {
            sentence += before;
            sentence += &isolated(&one_line(&culprit.label, " "));
            rest = after;
        }
    }
    one_line(&format!("{sentence}{rest}."), " ")
}

/// Returns the reason for a webhook, with the fields that it has in an answer.
pub(crate) fn details(why: &v1::Why) -> Value {
    let culprits = why.culprits.iter().map(|v1::Culprit { dimension, value, label, difference }| {
        json!({ "dimension": dimension, "value": value, "label": label, "difference": difference })
    });
    json!({
        "measure": why.measure, "kind": why.kind, "text": why.text, "difference": why.difference,
        "culprits": culprits.collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{incident, more_views_to};
    use std::future::{pending, ready};
    use tidemark_model::query::QueryError;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_message_does_without_a_reason_that_fails_or_takes_too_long() {
        let begin = Instant::now();
        let refusal = QueryError::new("versus", "is unknown");
        assert_eq!(wait_briefly("example.com", ready(Err(refusal.into()))).await, None);
        assert_eq!(begin.elapsed(), Duration::ZERO);
        assert_eq!(wait_briefly("example.com", pending()).await, None);
        assert_eq!(begin.elapsed().as_secs(), 3);
    }

    #[test]
    fn an_incident_gets_no_reason_about_another_page_or_the_other_direction() {
        let surge = incident("/a", None);
        let [same, other] = ["/a", "/b"].map(|page| Some(more_views_to(page)));
        assert_eq!(choose(&surge, None, same.clone()), same);
        assert_eq!(choose(&surge, None, other), None);
        assert_eq!(choose(&Incident { direction: Direction::Fewer, ..surge }, same, None), None);
    }
}
