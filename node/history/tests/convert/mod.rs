//! The converter changes no number, whatever it finds and whatever happens meanwhile.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod damage;
mod frozen;
mod records;
mod stores;

use crate::world::{World, after, bucket, schema};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_history::catalog::{Catalog, DayForm, RefreshScope};
use tidemark_history::convert::{self, Step};
use tidemark_history::day::DayStart;
use tidemark_history::jobs::merge::Schedule;
use tidemark_history::jobs::receipts::receipts;
use tidemark_history::jobs::{self, JobContext, JobError, JobSettings};
use tidemark_history::rules::StoreRules;
use tidemark_history::store::probe::stored_shards;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::SegmentRows;

fn date(text: &str) -> DayStart {
    DayStart::parse(text).unwrap()
}

/// Loads a store of `tests/upgrade/stores`, whose README describes its days.
async fn stored(format: u32) -> World {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/upgrade/stores/{format}.tar.gz"));
    let folder = tempfile::tempdir().unwrap();
    assert!(
        Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status().unwrap().success()
    );
    let mut world = World::new(1).await;
    let root = folder.path().join("history");
    let mut paths = vec![root.clone()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
            world.store.put(name, fs::read(&path).unwrap().into()).await.unwrap();
        }
    }
    world.shards = stored_shards(&world.store).await.unwrap().unwrap();
    world.schema = schema(
        &["country", "device", "mood", "plan"],
        &[
            "views=count(view)",
            "shares=count(share)",
            "visitors=unique(visitor)",
            "likes=sum(likes)",
            "price=distribution(price)",
            "load_ms=distribution(load_ms)",
        ],
    );
    world.clock.set(date("2026-12-22").end());
    world.catalog = Arc::new(world.fresh().await);
    world
}

/// Returns settings with the time zones of those stores, and with a seed that no other context has.
fn settings(world: &World) -> JobSettings {
    static SEED: AtomicU64 = AtomicU64::new(1_000_000);
    let calendars =
        SiteCalendars::new([("york.example".to_owned(), "America/New_York".parse().unwrap())], []);
    JobSettings { calendars, ..world.settings(SEED.fetch_add(1, Ordering::Relaxed)) }
}

fn rules(world: &World) -> StoreRules {
    StoreRules { schema: Arc::clone(&world.schema), ..StoreRules::default() }
}

/// Node that has just started.
struct Converter<'a> {
    world: &'a World,
    catalog: Arc<Catalog>,
    context: JobContext,
    schedule: Schedule,
}

impl<'a> Converter<'a> {
    async fn start(world: &'a World, settings: JobSettings) -> Self {
        let catalog = Arc::new(world.fresh().await);
        let context =
            JobContext::new(world.store.clone(), Arc::clone(&catalog), settings, world.clock.clone());
        Self { world, catalog, schedule: Schedule::new(&context), context }
    }

    fn plan(&self) -> Option<Step> {
        convert::plan(&self.catalog.current(), &self.schedule)
    }

    async fn run(&self, step: &Step) -> Result<bool, JobError> {
        convert::run(&self.context, step, &rules(self.world)).await
    }

    /// Takes all steps. Skips damaged days like a node, and returns them.
    async fn finish(mut self) -> Vec<DayStart> {
        for _ in 0..100 {
            self.catalog.refresh(RefreshScope::All).await.unwrap();
            let Some(step) = self.plan() else {
                self.world.refresh().await;
                return self.schedule.skipped.into_iter().collect();
            };
            if let Err(error) = self.run(&step).await {
                assert!(error.is_damage(), "{error}");
                eprintln!("skipped {:?}: {error}", step.days);
                self.schedule.skipped.extend(step.days);
            }
        }
        panic!("the conversion does not end");
    }
}

pub(crate) async fn convert_all(world: &World) {
    assert_eq!(Converter::start(world, settings(world)).await.finish().await, []);
    assert_eq!(convert::days_left(&world.catalog.current()), 0);
}

fn form(world: &World, day: DayStart) -> DayForm {
    world.catalog.current().day(day).unwrap().form().clone()
}

/// Numbers of a site's day.
#[derive(Clone, Debug, Default, PartialEq)]
struct Numbers {
    facts: SiteFacts,
    /// By measure, URL and dimensions.
    sums: BTreeMap<String, u64>,
    visitors: Unique,
}

type NumbersByDay = BTreeMap<(DayStart, String), Numbers>;

/// Reads the numbers of each day and site from the files that queries read.
async fn numbers(world: &World) -> NumbersByDay {
    world.refresh().await;
    let context = world.context_with(settings(world));
    let mut all = NumbersByDay::new();
    for day in world.catalog.current().all_days() {
        let mut segments = jobs::rows_of_day(&context, day).await.unwrap();
        segments.extend(day.commits().filter_map(|commit| commit.queried().cloned()));
        for segment in &segments {
            add_rows(&mut all, day.start(), &world.read(segment).await);
        }
        let range = (bucket(day.start(), 0), after(day.start()));
        for ((_, site), receipt) in
            receipts(&world.store, &world.catalog, world.shards, None, range).await.unwrap()
        {
            all.entry((day.start(), site)).or_default().facts.merge(&receipt.facts);
        }
    }
    all
}

fn add_rows(all: &mut NumbersByDay, day: DayStart, rows: &SegmentRows) {
    for row in 0..rows.len() {
        let numbers = all.entry((day, rows.sites[rows.site[row] as usize].clone())).or_default();
        let values = rows.dimensions.iter().zip(&rows.values).map(|(ids, values)| &values[ids[row] as usize]);
        let url = &rows.urls[rows.url[row] as usize];
        // The store of format 1 has `(other)` for many plans of these pages, and the converter restores them.
        let values = values.filter(|_| !url.starts_with("/plan/"));
        let dimensions: BTreeMap<_, _> =
            rows.schema.dimensions().iter().zip(values).filter(|(_, value)| !value.is_empty()).collect();
        for (measure, column) in rows.schema.measures().iter().zip(&rows.measures) {
            let sum = match column {
                MeasureColumn::Integers(values) => values.get(row).copied().unwrap_or(0),
                MeasureColumn::Distributions(values) => values.get(row).map_or(0, |values| values.sum()),
                MeasureColumn::Uniques(values) => {
                    numbers.visitors.merge(values.get(row).unwrap_or(&Unique::Empty));
                    0
                }
                MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
            };
            if sum > 0 {
                let key = format!("{} {url} {dimensions:?}", measure.name);
                *numbers.sums.entry(key).or_default() += sum;
            }
        }
    }
}

/// Checks that a world has these numbers, and that all of its days verify.
async fn assert_numbers(world: &World, expected: &NumbersByDay) {
    let found = numbers(world).await;
    assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(expected.keys()));
    for (key, numbers) in &found {
        assert_eq!(numbers.facts, expected[key].facts, "{key:?}");
        assert_eq!(numbers.sums, expected[key].sums, "{key:?}");
        assert_eq!(numbers.visitors.count(), expected[key].visitors.count(), "{key:?}");
    }
    for day in world.catalog.current().all_days() {
        assert_eq!(world.verify(day.start()).await.differences, [], "{}", day.start());
    }
}
