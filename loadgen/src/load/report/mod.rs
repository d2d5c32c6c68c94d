//! Reports of a run, for people and programs.

mod html;
mod json;
mod text;

pub use html::html;
pub use json::json;
pub use text::text;

use super::stats::Latencies;
use std::time::Duration;

const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999)];

/// Returns the quantiles and the maximum by name; nothing for an empty histogram.
fn quantiles(latencies: &Latencies) -> impl Iterator<Item = (&'static str, Duration)> {
    let shares = QUANTILES.into_iter().filter_map(|(name, share)| Some((name, latencies.quantile(share)?)));
    shares.chain(latencies.max().map(|max| ("max", max)))
}

fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::failures::Failures;
    use crate::load::run::{RunOptions, RunReport, WireFormat};
    use crate::load::schedule::{Schedule, Shape};
    use crate::load::stats::Timeline;
    use crate::traffic::profile::Profile;
    use tidemark_model::data::blocks::block::ProducerId;

    /// Returns a run of one second with a failure of each kind.
    fn failed() -> RunReport {
        let duration = Duration::from_secs(1);
        let options = RunOptions {
            nodes: Vec::new(),
            coordinator: None,
            dial: Default::default(),
            profile: Profile::default(),
            schedule: Schedule { shape: Shape::Constant { rate: 100.0 }, duration },
            seed: 1,
            run: "r".to_owned(),
            producers: vec![ProducerId::from_u128(1)],
            form: WireFormat::Blocks,
            linger: Duration::from_millis(50),
            queries_per_second: 1.0,
            subscribers: 1,
            keeps_sent: false,
            retry_for: duration,
        };
        let mut timeline = Timeline::of(duration);
        let mut failures = Failures::default();
        timeline.note(Duration::ZERO, |part| {
            (part.due, part.sent, part.undelivered, part.rejected) = (100, 100, 90, 10);
            (part.failed_queries, part.lost_subscribers, part.returned_subscribers) = (1, 3, 2);
        });
        failures.blocks.add_all("refused (overloaded): <wait>", 9);
        failures.rejected.add_all("too_late", 10);
        failures.queries.add("no response");
        failures.subscribers.add_all("the stream ended", 3);
        RunReport { options, timeline, failures, retries: 0, took: duration, verdict: None }
    }

    #[test]
    fn text_json_and_html_reports_have_the_reasons_of_failures() {
        let report = failed();
        let text = text(&report);
        let json = json(&report);
        let html = html(&report);
        for outcome in [
            "failed:\n  9 times: refused (overloaded): <wait>\n",
            "rejected:\n  10 times: too_late\n",
            "queries failed:\n  1 times: no response\n",
            "lost 3 times, came back 2 times",
            "lost:\n  3 times: the stream ended\n",
        ] {
            assert!(text.contains(outcome), "{outcome:?} is not in\n{text}");
            let outcome = outcome.replace('<', "&lt;").replace('>', "&gt;");
            assert!(html.contains(&outcome), "{outcome:?} is not in\n{html}");
        }
        let expected = serde_json::json!({
            "blocks": { "refused (overloaded): <wait>": 9 },
            "rejected": { "too_late": 10 },
            "queries": { "no response": 1 },
            "subscribers": { "the stream ended": 3 },
        });
        assert_eq!((&json["failures"], &json["subscribers"]["returned"]), (&expected, &2.into()));
        assert_eq!(json["options"]["producers"], 1);
    }
}
