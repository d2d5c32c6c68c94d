//! Records of corrections: how a request becomes one, and which of them an answer names.

use super::Settings;
use crate::data::calendar::Calendar;
use crate::data::schema::{KIND_FIELD, MORE_PREFIX, REVENUE, Schema};
use crate::data::time::{BucketStart, EventTime};
use crate::data::web::canonical::{self, KeepParams};
use crate::plan::Plan;
use crate::query::corrections::{Moves, STAR, hidden_times};
use crate::query::{Field, Predicate, QueryError, StoredUrls, has_own_pages};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tidemark_proto::v1;

/// Dimensions that tell an order from others of the same five minutes, page and amount.
const ORDER_DIMENSIONS: [&str; 9] = [
    "currency",
    "country",
    "subdivision",
    "device",
    "browser",
    "os",
    "language",
    "visit_source",
    "visit_entry",
];

/// Most addresses of moved pages in a filter of a correction.
const MAX_ADDRESSES: usize = 10_000;

/// End of hidden events that go on: the start of a bucket in 2100.
const NO_END: EventTime = EventTime::from_unix_ms(4_102_444_800_000);

/// Time before its range that a comparison with the usual may read.
const USUAL_REACH: Duration = Duration::from_hours(24 * 120);

/// Selects the events of a query, as far as they have happened. A listed page stands for all addresses that it has now.
///
/// # Errors
/// If a filter is not about the events themselves, names a field outside the schema, or stands for too many addresses.
pub fn hide_matching(plan: &Plan, moves: Option<&Moves>) -> Result<v1::HiddenEvents, QueryError> {
    let query = &plan.query;
    let is_lasting = |field: &Field| {
        !matches!(field, Field::Site | Field::Date(_)) && !field.name().starts_with(MORE_PREFIX)
    };
    if !plan.is_plain() || !query.filters.iter().all(|filter| is_lasting(&filter.field)) {
        return Err(QueryError::new(
            "filters",
            "cannot select events for good: filter by url, kind, or dimensions of the schema",
        ));
    }
    let mut filters = query.to_wire().filters;
    for (wire, filter) in filters.iter_mut().zip(&query.filters) {
        filter.field.dimension().unwrap_or(filter.field.name()).clone_into(&mut wire.dimension);
        if let Some(moves) = moves.filter(|_| has_own_pages(&filter.field)) {
            let mut stored = filter.predicate.clone();
            stored.match_urls(&filter.field, &query.site, &KeepParams::all(), &StoredUrls::default());
            match &stored {
                Predicate::In(urls) => wire.r#in = all_addresses(urls, moves)?,
                Predicate::NotIn(urls) => wire.not_in = all_addresses(urls, moves)?,
                pattern if moves.may_divide_a_page(query.site.name(), pattern) => {
                    return Err(QueryError::new(
                        "filters",
                        "match only some addresses of a moved page: name the pages exactly, or undo the move first",
                    ));
                }
                _ => {}
            }
        }
    }
    let end = query.to.min(BucketStart::containing(query.as_of).end());
    if end <= query.from {
        return Err(QueryError::new("from", "is in the future: give a period that has begun"));
    }
    Ok(v1::HiddenEvents {
        site: query.site.name().to_owned(),
        from_ms: query.from.as_unix_ms(),
        to_ms: end.as_unix_ms(),
        filters,
        amount: None,
    })
}

fn all_addresses(urls: &BTreeSet<String>, moves: &Moves) -> Result<Vec<String>, QueryError> {
    let pages = BTreeSet::from_iter(urls.iter().map(|url| moves.current(url)));
    if pages.iter().map(|page| moves.count_addresses(page)).sum::<usize>() > MAX_ADDRESSES {
        return Err(QueryError::new(
            "filters",
            format!(
                "name pages that have had over {MAX_ADDRESSES} addresses: name fewer, or filter by another field"
            ),
        ));
    }
    Ok(pages.iter().flat_map(|page| moves.addresses(page)).collect())
}

/// Extends hidden events to those that are still to come.
///
/// # Errors
/// If they are all events of their site.
pub fn hide_later_ones(hidden: v1::HiddenEvents) -> Result<v1::HiddenEvents, QueryError> {
    if hidden.filters.is_empty() {
        return Err(QueryError::new(
            "filters",
            "are missing, so no later event would count: give at least one",
        ));
    }
    Ok(v1::HiddenEvents { to_ms: NO_END.as_unix_ms(), ..hidden })
}

/// Selects a stored event by all that old days keep of it. An equal event of the same five minutes is selected with it.
pub fn hide_event(site: &str, event: &v1::Event, schema: &Schema) -> v1::HiddenEvents {
    let equals = |dimension: &str, value: &[u8]| v1::Filter {
        dimension: dimension.to_owned(),
        r#in: vec![String::from_utf8_lossy(value).into_owned()],
        ..v1::Filter::default()
    };
    let mut filters = vec![equals(KIND_FIELD, &event.kind), equals(Field::Url.name(), &event.url)];
    for name in ORDER_DIMENSIONS.into_iter().filter(|name| schema.dimension_index(name).is_some()) {
        let entry = event.dimensions.iter().find(|entry| entry.key == name);
        filters.push(equals(name, entry.map_or(&[], |entry| &entry.value)));
    }
    let amount = event.values.iter().find(|entry| entry.key == REVENUE).map_or(0, |entry| entry.value);
    let bucket = BucketStart::containing(EventTime::from_unix_ms(event.time_ms));
    v1::HiddenEvents {
        site: site.to_owned(),
        from_ms: bucket.time().as_unix_ms(),
        to_ms: bucket.end().as_unix_ms(),
        filters,
        amount: schema.reads_value(REVENUE).then(|| u64::try_from(amount).unwrap_or(0)),
    }
}

/// Returns the period from the first of some hidden events to the last.
pub fn hidden_period(hidden: &[v1::HiddenEvents]) -> Range<EventTime> {
    let period =
        hidden.iter().map(hidden_times).reduce(|all, next| all.start.min(next.start)..all.end.max(next.end));
    period.unwrap_or(EventTime::EPOCH..EventTime::EPOCH)
}

/// Describes hidden events by their period alone, so that a shared link may show the text.
pub fn describe_hidden(hidden: &[v1::HiddenEvents], calendar: &Calendar) -> String {
    let date = |ms| {
        calendar.format(EventTime::from_unix_ms(ms)).chars().take("2026-12-21".len()).collect::<String>()
    };
    let times = hidden_period(hidden);
    let [first, last] = [times.start.as_unix_ms(), times.end.as_unix_ms() - 1].map(date);
    if times.end == NO_END {
        return format!("Some events since {first} are left out");
    }
    let period = if first == last { first } else { format!("{first} to {last}") };
    format!("Some events of {period} are left out")
}

fn stored_url(site: &str, field: &str, url: &str) -> Result<String, QueryError> {
    let url = url.trim();
    let canonical = canonical::url(site, url, &KeepParams::all())
        .ok()
        .filter(|_| url.starts_with('/') || url.contains("://"));
    let invalid =
        || QueryError::new(field, "is not a page: give a path like /news/storm, or a whole address");
    canonical.map(|canonical| canonical.url.into_owned()).ok_or_else(invalid)
}

pub(super) fn origins_of_host(host: &str) -> [String; 4] {
    let host = host.strip_prefix("www.").unwrap_or(host);
    ["https://", "https://www.", "http://", "http://www."].map(|start| format!("{start}{host}"))
}

/// Returns the move of a page. If both addresses end with `*`, all pages that begin alike move, and the page of the folder with them.
///
/// # Errors
/// If an address is invalid, or the page has moved already.
pub fn move_page(
    site: &str,
    from: &str,
    to: &str,
    moves: Option<&Moves>,
) -> Result<Vec<v1::MovedAddress>, QueryError> {
    let from = stored_url(site, "from", from)?;
    let to = stored_url(site, "to", to)?;
    let is_folder = from.ends_with(STAR);
    for (field, url) in [("from", &from), ("to", &to)] {
        if url.find(STAR) != is_folder.then(|| url.len() - 1) {
            return Err(QueryError::new(
                field,
                "does not fit: a * must end both addresses, like /blog/* and /news/*",
            ));
        }
    }
    check_apart(&from, &to, moves)?;
    let mut pairs = vec![(from.clone(), to.clone())];
    if let Some((from, to)) = from.strip_suffix("/*").zip(to.strip_suffix("/*")) {
        pairs.push((
            stored_url(site, "from", &format!("{from}/"))?,
            stored_url(site, "to", &format!("{to}/"))?,
        ));
    }
    if let Some(target) = pairs.iter().find_map(|(from, _)| moves?.page_target(from)) {
        return Err(has_moved(&target));
    }
    let moved = |(from, to)| v1::MovedAddress { site: site.to_owned(), from, to, is_host: false };
    Ok(pairs.into_iter().map(moved).collect())
}

/// Returns the moves of a host in all its spellings. If either host is the site's own, its pages are shown as paths.
///
/// # Errors
/// As [`move_page`].
pub fn move_host(
    site: &str,
    from: &str,
    to: &str,
    moves: Option<&Moves>,
) -> Result<Vec<v1::MovedAddress>, QueryError> {
    let mut homes = Vec::new();
    for (field, host) in [("to", to), ("from", from)] {
        let invalid = |_| QueryError::new(field, "is not a host: give one like blog.example.com");
        for origin in origins_of_host(&canonical::site(host.trim()).map_err(invalid)?) {
            homes.push(stored_url(site, field, &format!("{origin}/"))?);
        }
    }
    check_apart(&homes[homes.len() / 2], &homes[0], moves)?;
    if let Some(target) =
        moves.and_then(|moves| moves.host_target(homes[homes.len() / 2].trim_end_matches('/')))
    {
        return Err(has_moved(if target.is_empty() { site } else { target }));
    }
    let hosts = BTreeSet::from_iter(homes.iter().map(|home| home.trim_end_matches('/')));
    let to = if hosts.contains("") { "" } else { homes[0].trim_end_matches('/') };
    let moved = |from: &str| v1::MovedAddress {
        site: site.to_owned(),
        from: from.to_owned(),
        to: to.to_owned(),
        is_host: true,
    };
    Ok(hosts.into_iter().filter(|&host| host != to).map(moved).collect())
}

/// Refuses the second move of an address. It would take the target of the first one along, with all views of its own.
fn has_moved(target: &str) -> QueryError {
    QueryError::new(
        "from",
        format!(
            "has moved to {target} already: undo that move first, or move {target} if that has moved too"
        ),
    )
}

fn check_apart(from: &str, to: &str, moves: Option<&Moves>) -> Result<(), QueryError> {
    if from == to || moves.is_some_and(|moves| moves.current(from) == moves.current(to)) {
        return Err(QueryError::new(
            "to",
            "is one row with the old address already: give another one, or undo the earlier move",
        ));
    }
    Ok(())
}

impl Settings {
    /// Returns the corrections that can have changed the answer to a plan.
    pub fn applied(&self, plan: &Plan) -> Vec<v1::AppliedCorrection> {
        let query = &plan.query;
        let mut applied = Vec::new();
        let mut moves = v1::AppliedCorrection::default();
        let reads_pages = query.names_pages() || plan.stages.goal.is_some() || plan.stages.facts.is_some();
        for (record, correction) in
            self.correction_records(query.site.name()).filter(|_| !plan.wire.uncorrected)
        {
            let v1::Correction { summary, reason, hidden, .. } = correction;
            if !hidden.is_empty() {
                let reach = if plan.stages.usual.is_some() { USUAL_REACH } else { Duration::ZERO };
                let mut periods = hidden.iter().map(hidden_times);
                if periods.any(|times| query.reads_times(&(times.start..times.end.plus(reach)))) {
                    applied.push(v1::AppliedCorrection {
                        ids: vec![record.id.clone()],
                        summary: summary.clone(),
                        reason: reason.clone(),
                    });
                }
            } else if reads_pages {
                moves.reason = if moves.ids.is_empty() { reason.clone() } else { String::new() };
                moves.ids.push(record.id.clone());
            }
        }
        moves.summary = match moves.ids.len() {
            0 => return applied,
            1 => "A moved address counts under its new one".to_owned(),
            count => format!("{count} moved addresses count under their new ones"),
        };
        applied.push(moves);
        applied
    }
}

/// Returns a correction of an answer as one sentence without its full stop.
pub fn sentence(applied: &v1::AppliedCorrection) -> String {
    if applied.reason.is_empty() {
        applied.summary.clone()
    } else {
        format!("{}: {}", applied.summary, applied.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_moves_once_and_its_target_can_move_on() {
        for [first, wrong, right] in [
            ["/contact", "/checkout", "/contact-us"],
            ["/blog/*", "/shop/*", "/news/*"],
            ["blog.example", "shop.example", "news.example"],
        ] {
            let add = if first.starts_with('/') { move_page } else { move_host };
            let mistake = add("a.example", first, wrong, None).unwrap();
            let moves = Moves::new(&Vec::from_iter(&mistake));
            let refusal = add("a.example", first, right, Some(&moves)).unwrap_err();
            assert!(refusal.field == "from" && refusal.message.contains(wrong), "{refusal}");
            assert!(add("a.example", wrong, right, Some(&moves)).is_ok(), "{wrong}");
            assert!(add("a.example", right, wrong, Some(&moves)).is_ok(), "{right}");
        }
    }

    #[test]
    fn a_filter_stands_for_each_address_once_and_for_no_more_than_the_limit() {
        let moved = |from, to: &str| v1::MovedAddress {
            site: String::new(),
            from,
            to: to.to_owned(),
            is_host: to.is_empty(),
        };
        let pages = (1..100).map(|page| moved(format!("/{page}"), "/0"));
        let hosts = (1..100).map(|host| moved(format!("https://{host}.example"), ""));
        let all = Vec::from_iter(pages.chain(hosts));
        let moves = Moves::new(&Vec::from_iter(&all));
        let mut urls = BTreeSet::from_iter((0..100).map(|page| format!("/{page}")));
        assert_eq!(all_addresses(&urls, &moves).unwrap().len(), MAX_ADDRESSES);
        urls.insert("https://other.example/".to_owned());
        assert!(all_addresses(&urls, &moves).unwrap_err().to_string().contains("name fewer"));
    }
}
