//! History of the demo: past days in the object store, compacted like those of any cluster.

use super::traffic::DemoSites;
use crate::process::random;
use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::day::DayStart;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::store::join::join;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::{MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tokio::sync::mpsc;

/// Days that are stored at once. Storing a day takes two to three times as long as generating it.
const PARALLEL: usize = 3;

/// Writes the events from `from` up to but not including `until`. Returns the generator, for the events that follow.
pub(super) async fn write(
    location: &StoreLocation,
    schema: &Arc<Schema>,
    sites: DemoSites,
    (from, until): (BucketStart, BucketStart),
) -> anyhow::Result<DemoSites> {
    let store = Store::open(location)?;
    join(&store, ShardCount::DEFAULT, None, random::seed()?).await?;
    let catalog = Catalog::load(store.clone(), CatalogSettings::new(random::seed()?)).await?;
    let settings = JobSettings::new(ShardCount::DEFAULT, NodeId::new("demo")?, random::seed()?);
    let context = JobContext::new(store, Arc::new(catalog), settings, Arc::new(SystemClock));

    let (sender, days) = mpsc::channel(1);
    let producer = PastProducer { sites, schema: Arc::clone(schema), id: random::producer_id()?, seq: 0 };
    let producing = tokio::task::spawn_blocking(move || producer.send_days(from, until, &sender));
    let days = stream::unfold(days, async |mut days| Some((days.recv().await?, days)));
    let imports = days.map(|day| jobs::import(&context, day.start, Arc::clone(schema), day.blocks));
    imports.buffer_unordered(PARALLEL).try_collect::<()>().await?;
    producing.await.context("the history was not generated")?
}

struct PastDay {
    start: DayStart,
    blocks: BTreeMap<BucketStart, Vec<v1::Block>>,
}

/// Seals the events of the past, as if a producer had sent them at the end of each bucket.
struct PastProducer {
    sites: DemoSites,
    schema: Arc<Schema>,
    id: ProducerId,
    seq: u64,
}

impl PastProducer {
    fn send_days(
        mut self,
        from: BucketStart,
        until: BucketStart,
        days: &mpsc::Sender<PastDay>,
    ) -> anyhow::Result<DemoSites> {
        let starts = std::iter::successors(Some(DayStart::of(from)), |day| day.next());
        for start in starts.take_while(|day| day.time() < until.time()) {
            let mut blocks = BTreeMap::new();
            for bucket in start.buckets().filter(|bucket| (from..until).contains(bucket)) {
                blocks.insert(bucket, self.seal(bucket)?);
            }
            if days.blocking_send(PastDay { start, blocks }).is_err() {
                break;
            }
        }
        Ok(self.sites)
    }

    /// Returns the blocks of the next bucket.
    fn seal(&mut self, bucket: BucketStart) -> anyhow::Result<Vec<v1::Block>> {
        let rules = SplitRules {
            schema: Some(&self.schema),
            keep_params: &KeepParams::default(),
            times: TimeRules::default(),
            shards: ShardCount::DEFAULT,
        };
        let end = bucket.end();
        let mut blocks = Vec::new();
        loop {
            let events: Vec<v1::Event> = self.sites.events_before(end).take(MAX_BLOCK_EVENTS).collect();
            if events.is_empty() {
                return Ok(blocks);
            }
            self.seq += 1;
            let batch = v1::EventBatch {
                producer: self.id.to_wire(),
                seq: self.seq,
                sealed_at_ms: end.as_unix_ms(),
                events,
            };
            blocks.extend(split(&batch, &rules, end)?.blocks);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_history::catalog::DayForm;
    use tidemark_history::jobs::verify::Verifier;

    #[tokio::test]
    async fn the_history_has_each_event_in_tables_and_no_rows() {
        let folder = tempfile::tempdir().unwrap();
        let location = StoreLocation::Folder(folder.path().to_owned());
        let day = DayStart::parse("2024-03-12").unwrap();
        let from = day.buckets().nth(264).unwrap();
        let until = day.next().unwrap().buckets().nth(24).unwrap();
        let sites = || DemoSites::new(1, from.time(), until.time(), 0.1);
        write(&location, &Arc::default(), sites(), (from, until)).await.unwrap();

        let store = Store::open(&location).unwrap();
        let catalog = Arc::new(Catalog::load(store.clone(), CatalogSettings::new(1)).await.unwrap());
        for day in catalog.current().all_days() {
            assert!(
                matches!(day.form(), DayForm::Compacted { .. }) && day.is_converted(),
                "{:?}",
                day.form()
            );
        }
        let settings = JobSettings::new(ShardCount::DEFAULT, NodeId::new("test").unwrap(), 1);
        let report = Verifier::new(store, catalog, &settings).verify(from, until).await.unwrap();
        let events = sites().events_before(until.time()).count() as u64;
        assert_eq!(report.differences, []);
        assert_eq!((report.days, report.events, report.cold_events), (2, events, events));
    }
}
