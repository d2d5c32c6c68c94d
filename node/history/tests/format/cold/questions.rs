//! Random questions, their answers from cold tables, and the same from a plain loop over the events.

use crate::world::{TestEvent, World};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::SegmentError;
use tidemark_history::format::cold::{ColdBatch, ColdFooter, ColdRequest, ColdRows};
use tidemark_history::reader::ShardSet;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::schema::KIND_FIELD;
use tidemark_model::data::time::{BucketStart, EventTime, Granularity};
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::scan_all;
use tidemark_model::query::{Field, Filter, Predicate, Query, split_measures};
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

/// Numbers by time step and groups.
pub(super) type Rows = BTreeMap<(u32, Vec<String>), Vec<Option<u64>>>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Reading {
    /// The planner chooses.
    Planned,
    /// Filters that exclude nothing leave it only the events.
    Events,
    /// Two nodes have half of the shards each.
    Halves { shares_totals: bool },
}

/// Parses a question. Its default measures are views and visitors.
pub(super) fn question(world: &World, wire: v1::Query) -> Query {
    let measures = if wire.measures.is_empty() {
        vec!["views".to_owned(), "visitors".to_owned()]
    } else {
        wire.measures
    };
    Query::parse(&v1::Query { limit: 10_000, measures, ..wire }, &world.schema, EventTime::MAX).unwrap()
}

/// Returns a question about a few days from `first` on.
pub(super) fn random_question(
    world: &World,
    random: &mut StdRng,
    sites: &[&str],
    first: DayStart,
    timezone: &str,
) -> Query {
    let mut pick = |choices: &[&str]| (*choices.choose(random).unwrap()).to_owned();
    let site = pick(sites);
    let granularity = pick(&["all", "all", "1d", "1d", "1w", "1h", "5m"]);
    let group_by =
        pick(&["", "", "url", "url", "country", "device", "url,country", "site", "kind", "url,kind"]);
    let measures = pick(&[
        "views",
        "views,visitors",
        "visitors,bytes",
        "sharers,views",
        "views,load_ms.p95",
        "count(view),sum(bytes,share)",
        "count(),unique(visitor,view)",
    ]);
    let timezone = pick(&[timezone, timezone, timezone, "Asia/Kolkata"]);
    let list = |text: &str| split_measures(text).map(str::to_owned).collect();
    let mut limit = |day: u64| {
        let time = first.time().plus(crate::world::days(day));
        if random.random_bool(0.7) {
            DayStart::containing(time).to_string()
        } else {
            time.plus(crate::world::hours(7)).to_string()
        }
    };
    let from = limit(0);
    let to = limit(3);
    let wire = v1::Query {
        site,
        granularity,
        group_by: list(&group_by),
        measures: list(&measures),
        timezone,
        from,
        to,
        ..v1::Query::default()
    };
    let mut query = question(world, wire);
    let texts = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
    let country = || Field::Dimension("country".to_owned());
    let filters = [
        (Field::Url, Predicate::In(texts(&["/page/3"]))),
        (Field::Url, Predicate::NotSuffix("1".to_owned())),
        (Field::Dimension(KIND_FIELD.to_owned()), Predicate::NotIn(texts(&["view"]))),
        (country(), Predicate::In(texts(&["country2"]))),
        (country(), Predicate::In(texts(&["", "country5"]))),
    ];
    let chosen = filters.into_iter().filter(|_| random.random_bool(0.12));
    query.filters.extend(chosen.map(|(field, predicate)| Filter { field, predicate }));
    query
}

pub(super) fn cold_tables(world: &World) -> Vec<(v1::Segment, Vec<DayStart>)> {
    let mut tables: BTreeMap<String, (v1::Segment, Vec<DayStart>)> = BTreeMap::new();
    for day in world.catalog.current().all_days() {
        for segment in day.form().cold_tables() {
            tables.entry(segment.path.clone()).or_insert((segment.clone(), Vec::new())).1.push(day.start());
        }
    }
    tables.into_values().collect()
}

/// Reads the planned ranges of a table.
pub(super) fn read(
    world: &World,
    segment: &v1::Segment,
    bytes: &bytes::Bytes,
    request: ColdRequest,
) -> Result<ColdRows, SegmentError> {
    let tail = bytes.slice(bytes.len() - segment.footer_bytes as usize..);
    let footer = ColdFooter::parse(segment, &tail, world.shards)?;
    // A chunk that the plan has forgotten must not arrive within a gap.
    let batch = ColdBatch::new(&footer, &[Arc::new(request)], &Allowance::default()).with_max_gap(0);
    let parts = batch
        .ranges()?
        .into_iter()
        .map(|range| (range.start, bytes.slice(range.start as usize..range.end as usize)));
    Ok(batch.read(parts)?.rows.remove(0))
}

/// Answers a question from the cold tables.
pub(super) async fn ask(world: &World, query: &Query, reading: Reading) -> (Rows, v1::Facts) {
    let half = |rest| world.shards.shards().filter(|shard| shard.get() % 2 == rest).collect::<ShardSet>();
    let mut partial = Partial::new(query);
    let mut digests = [0_u64; 2];
    for (segment, days) in cold_tables(world) {
        let mut request = ColdRequest::of_query(query, &days);
        let requests = match reading {
            Reading::Planned => vec![request],
            Reading::Events => {
                let fields = [Field::Url, Field::Dimension("device".to_owned())];
                request.filters.extend(
                    fields.map(|field| Filter { field, predicate: Predicate::NotIn(BTreeSet::new()) }),
                );
                vec![request]
            }
            Reading::Halves { shares_totals } => [0, 1]
                .map(|rest| ColdRequest { shards: Some(half(rest)), shares_totals, ..request.clone() })
                .into(),
        };
        let bytes = world.store.get(&segment.path).await.unwrap();
        for (request, digest) in requests.into_iter().zip(&mut digests) {
            let rows = read(world, &segment, &bytes, request).unwrap();
            let frames: Vec<_> = rows.frames.iter().map(Arc::as_ref).collect();
            partial.merge(&scan_all(&frames, query).partial);
            partial.facts.merge(&rows.facts);
            *digest = digest.wrapping_add(rows.facts.history_digest);
        }
    }
    assert!(!matches!(reading, Reading::Halves { .. }) || digests[0] == digests[1]);
    let answer = answer(partial, query, EventTime::MAX);
    (rows_of(&answer, query), answer.facts.unwrap())
}

/// Answers a question with a plain loop. `identity` returns what else than its name tells a visitor apart.
pub(super) fn plain_loop(world: &World, query: &Query, identity: impl Fn(&TestEvent) -> String) -> Rows {
    let mut groups: BTreeMap<(u32, Vec<String>), Vec<&TestEvent>> = BTreeMap::new();
    for event in &world.events {
        let bucket = BucketStart::containing(EventTime::from_unix_ms(event.time_ms));
        let text = |field: &Field| match field {
            Field::Site => event.site.clone(),
            Field::Url => event.url.clone(),
            Field::Date(_) => unreachable!("no question has a derived field"),
            Field::Dimension(name) if name == KIND_FIELD => event.kind.to_owned(),
            Field::Dimension(name) => event.dimensions.get(name.as_str()).cloned().unwrap_or_default(),
        };
        if (query.from..query.to).contains(&bucket.time())
            && query.site.only().is_none_or(|site| site == event.site)
            && query.filters.iter().all(|filter| filter.predicate.passes(&text(&filter.field)))
        {
            groups
                .entry((query.step_of(bucket.time()), query.group_by.iter().map(text).collect()))
                .or_default()
                .push(event);
        }
    }
    let number = |events: &[&TestEvent], measure: &str| {
        let of_kind =
            |kind: &'static str| events.iter().filter(move |event| kind.is_empty() || event.kind == kind);
        let visitors = |kind| {
            of_kind(kind)
                .filter_map(|event| Some((event.visitor?, identity(event))))
                .collect::<BTreeSet<_>>()
                .len() as u64
        };
        let values =
            |name: &'static str| events.iter().filter_map(move |event| event.values.get(name).copied());
        match measure {
            "views" | "count(view)" => Some(of_kind("view").count() as u64),
            "count()" => Some(events.len() as u64),
            "unique(visitor,view)" => Some(visitors("view")),
            "sum(bytes,share)" => Some(of_kind("share").filter_map(|event| event.values.get("bytes")).sum()),
            "visitors" => Some(visitors("")),
            "sharers" => Some(visitors("share")),
            "bytes" => Some(values("bytes").sum()),
            _ => {
                let mut distribution = Distribution::default();
                for value in values("load_ms") {
                    distribution.record(value);
                }
                distribution.quantile(0.95)
            }
        }
    };
    let numbers =
        |events: &[&TestEvent]| query.measures.iter().map(|measure| number(events, &measure.name)).collect();
    let mut rows: Rows = groups.into_iter().map(|(key, events)| (key, numbers(&events))).collect();
    rows.retain(|_, numbers| has_any(numbers));
    rows
}

/// Answers fill steps without events, so rows without any number are not compared.
fn has_any(numbers: &[Option<u64>]) -> bool {
    numbers.iter().any(|number| number.unwrap_or(0) > 0)
}

pub(super) fn rows_of(answer: &v1::Answer, query: &Query) -> Rows {
    let text = |value: &v1::Value| match &value.kind {
        Some(Kind::Text(text)) => text.clone(),
        other => panic!("{other:?} is no text"),
    };
    let number = |value: &v1::Value| match value.kind {
        Some(Kind::Integer(number)) => Some(number),
        Some(Kind::Number(number)) => Some(number as u64),
        _ => None,
    };
    let has_time = query.granularity != Granularity::All;
    let row = |row: &v1::Row| {
        let (key, numbers) = row.values.split_at(row.values.len() - query.measures.len());
        let (time, groups) = key.split_at(usize::from(has_time));
        let step = time.first().map_or(query.from, |time| EventTime::parse_rfc3339(&text(time)).unwrap());
        (
            (query.step_of(step), groups.iter().map(text).collect()),
            numbers.iter().map(number).collect::<Vec<_>>(),
        )
    };
    answer.rows.iter().map(row).filter(|(_, numbers)| has_any(numbers)).collect()
}
