//! Facts of an answer as text.

use super::grid::clean;
use super::number::{age, percentage};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::text::one_line;
use tidemark_model::owner::correction::sentence;
use tidemark_proto::v1;

/// Formats the facts in one line, without a line feed.
pub(crate) fn line(facts: &v1::Facts) -> String {
    let mut parts = vec![completeness(facts)];
    if !facts.instead_of.is_empty() {
        parts.push(format!("from region {} instead of {}", facts.region, facts.instead_of));
    }
    if facts.delay_ms > 0 {
        parts.push(format!("the cluster is busy: up to {} s late", facts.delay_ms.div_ceil(1000)));
    }
    if facts.truncated {
        parts.push(format!(
            "only the first {} rows, there are more: see --top and --all",
            thousands(facts.limit.into())
        ));
    }
    if !facts.similar_sites.is_empty() {
        parts.push(format!("no such site: did you mean {}?", facts.similar_sites.join(" or ")));
    }
    if facts.versus_hardly_counted {
        parts.push("the earlier range was hardly counted".to_owned());
    }
    if !matches!(facts.timezone.as_str(), "" | "UTC") {
        parts.push(format!("days of {}", facts.timezone));
    }
    for other in &facts.other_days {
        let date = other.until.split('T').next().unwrap_or_default();
        parts.push(format!("days until {date} are those of {}", other.timezone));
    }
    if !facts.from_tables.is_empty() {
        parts.push(format!("from {}", facts.from_tables.join(", ")));
    }
    parts.push(freshness(facts));
    parts.push(format!("{} late, {} rejected", thousands(facts.late), thousands(facts.rejected)));
    if facts.daily_visitors {
        parts.push("the visitors of each day are added up".to_owned());
    }
    parts.extend(exactness(facts));
    if !facts.capped.is_empty() {
        parts.push(format!("{} over the limit: rare values are in (other)", facts.capped.join(", ")));
    }
    let mut line = parts.join(" · ");
    clean(&mut line);
    line
}

/// Formats each reason, correction and hint in one line.
pub(crate) fn hints(facts: &v1::Facts) -> Vec<String> {
    let corrections = facts.corrections.iter().map(|applied| format!("corrected: {}", sentence(applied)));
    facts
        .why
        .iter()
        .map(|why| format!("why: {}", why.text))
        .chain(corrections)
        .chain(facts.hints.iter().map(|hint| format!("hint: {hint}")))
        .map(|line| one_line(&line, " ").to_string())
        .collect()
}

/// Formats completeness. Partial answers are in capitals.
pub(crate) fn completeness(facts: &v1::Facts) -> String {
    if facts.complete {
        return "complete".to_owned();
    }
    let lost = facts.shards_asked.saturating_sub(facts.shards_answered);
    let share = f64::from(lost) / f64::from(facts.shards_asked.max(1));
    let reasons = reasons(&facts.missing);
    if lost == 0 {
        return format!("PARTIAL ANSWER: {reasons}");
    }
    format!(
        "PARTIAL ANSWER: {} of all URLs missing ({lost} of {} shards): {reasons}",
        percentage(share),
        facts.shards_asked
    )
}

/// Formats what is missing, with the reasons.
pub(crate) fn reasons(missing: &[v1::Missing]) -> String {
    let reasons: Vec<String> = missing.iter().map(reason).collect();
    if reasons.is_empty() { "unknown reason".to_owned() } else { reasons.join("; ") }
}

/// Formats a missing part. The reason of a part without a node names what is missing.
pub(crate) fn reason(missing: &v1::Missing) -> String {
    format!("{} {}", missing.node, missing.reason).trim_start().to_owned()
}

fn freshness(facts: &v1::Facts) -> String {
    facts.freshness_ms.map_or_else(|| "no events".to_owned(), |ms| format!("newest event {} ago", age(ms)))
}

fn exactness(facts: &v1::Facts) -> Option<String> {
    let mut errors: Vec<(&String, &f64)> = facts.errors.iter().collect();
    // A sum of daily visitors is not the exact number of people.
    errors.retain(|&(_, &error)| error > 0.0 || !facts.daily_visitors);
    errors.sort_by_key(|(name, _)| name.as_str());
    let errors = errors.into_iter().map(|(name, &error)| {
        if error > 0.0 { format!("{name} ±{}", percentage(error)) } else { format!("{name} exact") }
    });
    let errors: Vec<String> = errors.collect();
    (!errors.is_empty()).then(|| errors.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_up_visitors_are_not_called_exact() {
        let errors = [("visitors".into(), 0.0)].into();
        let text = line(&v1::Facts { daily_visitors: true, errors, ..v1::Facts::default() });
        assert!(text.ends_with("the visitors of each day are added up"), "{text}");
    }

    #[test]
    fn a_complete_answer_has_its_freshness_and_its_errors() {
        let facts = v1::Facts {
            complete: true,
            shards_asked: 64,
            shards_answered: 64,
            freshness_ms: Some(1_234),
            late: 1_500,
            errors: [("visitors".into(), 0.0081), ("load_ms".into(), 0.01), ("members".into(), 0.0)].into(),
            ..v1::Facts::default()
        };
        assert_eq!(
            line(&facts),
            "complete · newest event 1.2 s ago · 1,500 late, 0 rejected · load_ms ±1 %, members exact, visitors ±0.81 %"
        );
    }

    #[test]
    fn a_reason_is_one_line_before_the_hints() {
        let why = v1::Why { text: "80 more views, all to “a\nb”".to_owned(), ..v1::Why::default() };
        let facts = v1::Facts { why: vec![why], hints: vec!["c".to_owned()], ..v1::Facts::default() };
        assert_eq!(hints(&facts), ["why: 80 more views, all to “a b”", "hint: c"]);
    }

    #[test]
    fn missing_rows_and_similar_sites_come_first() {
        let facts = v1::Facts { complete: true, truncated: true, limit: 1_000, ..v1::Facts::default() };
        assert!(
            line(&facts).starts_with("complete · only the first 1,000 rows, there are more"),
            "{}",
            line(&facts)
        );
        let similar_sites = vec!["example.com".to_owned()];
        let facts = v1::Facts { complete: true, similar_sites, ..v1::Facts::default() };
        assert!(
            line(&facts).starts_with("complete · no such site: did you mean example.com?"),
            "{}",
            line(&facts)
        );
    }

    #[test]
    fn missing_history_is_not_a_part_of_the_urls() {
        let missing = v1::Missing {
            node: "history".into(),
            reason: "2026-11-01 is no longer kept".into(),
            ..v1::Missing::default()
        };
        let facts = v1::Facts {
            shards_asked: 64,
            shards_answered: 64,
            missing: vec![missing],
            ..v1::Facts::default()
        };
        assert_eq!(completeness(&facts), "PARTIAL ANSWER: history 2026-11-01 is no longer kept");
        let reason = "n2 may have the only copy of some events".to_owned();
        let facts = v1::Facts { missing: vec![v1::Missing { reason, ..v1::Missing::default() }], ..facts };
        assert_eq!(completeness(&facts), "PARTIAL ANSWER: n2 may have the only copy of some events");
    }

    #[test]
    fn a_partial_answer_begins_with_the_missing_nodes_and_reasons() {
        let missing = v1::Missing {
            node: "n2 (10.0.0.2:7100)".into(),
            shards: 21,
            share: 0.328,
            reason: "did not answer within 2s".into(),
            cause: v1::Cause::TimedOut.into(),
        };
        let facts = v1::Facts {
            shards_asked: 64,
            shards_answered: 43,
            missing: vec![missing],
            capped: vec!["referrer".into()],
            ..v1::Facts::default()
        };
        assert_eq!(
            line(&facts),
            "PARTIAL ANSWER: 33 % of all URLs missing (21 of 64 shards): n2 (10.0.0.2:7100) did not answer within 2s \
             · no events · 0 late, 0 rejected · referrer over the limit: rare values are in (other)"
        );
    }
}
