//! Streams the events and receipts of one site, or of all, out of the tables of a day. A busy day has 11,000 tables, so few are open at once.

use super::ObjectError;
use super::segment_store::SegmentStore;
use crate::catalog::part::has_buckets;
use crate::day::DayStart;
use crate::format::scan::{ColumnNames, ReadPlan, Selection};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::ops::Range;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Pieces that are read at once.
const PARALLEL: usize = 2;
/// Events above which a table is read one row group at a time. A merged table may be larger than the memory of this node.
const WHOLE_TABLE_EVENTS: u64 = 1 << 18;

/// Facts by site and bucket.
pub(crate) type Receipts = BTreeMap<String, BTreeMap<BucketStart, SiteFacts>>;

pub(crate) fn add_receipts(receipts: &mut Receipts, rows: &SegmentRows) {
    for row in &rows.facts {
        let by_bucket = receipts.entry(rows.sites[row.site as usize].clone()).or_default();
        by_bucket.entry(row.bucket).or_default().merge(&row.facts);
    }
}

/// Choice of events.
pub(crate) struct SiteEvents<'a> {
    /// All sites if not set.
    pub(crate) site: Option<&'a str>,
    pub(crate) buckets: Range<BucketStart>,
    pub(crate) names: ColumnNames,
}

/// The chosen part of one table, or of one of its row groups.
pub(crate) struct TableEvents {
    pub(crate) groups: Vec<EventTable>,
    pub(crate) receipts: Receipts,
}

impl TableEvents {
    pub(crate) fn event_count(&self) -> u64 {
        self.groups.iter().map(|group| group.site.len() as u64).sum()
    }
}

impl SiteEvents<'_> {
    /// Chooses all events of a day.
    pub(crate) fn all_sites(day: DayStart, names: ColumnNames) -> Self {
        Self {
            site: None,
            buckets: BucketStart::containing(day.time())..BucketStart::containing(day.end()),
            names,
        }
    }

    pub(crate) fn read<'a>(
        &'a self,
        store: &'a SegmentStore,
        mut tables: Vec<v1::Segment>,
    ) -> BoxStream<'a, Result<TableEvents, ObjectError>> {
        tables.retain(|table| has_buckets(table, &self.buckets));
        let plans = stream::iter(tables).map(|table| self.plan(store, table)).buffered(PARALLEL);
        let pieces = plans.map_ok(|pieces| stream::iter(pieces).map(Ok)).try_flatten();
        pieces.map_ok(|piece| self.read_piece(store, piece)).try_buffered(PARALLEL).boxed()
    }

    async fn plan(&self, store: &SegmentStore, table: v1::Segment) -> Result<Vec<TablePiece>, ObjectError> {
        let footer = store.footer(&table).await?;
        let selection = Selection {
            sites: self.site.map(|site| footer.spellings(site)),
            from: self.buckets.start,
            to: self.buckets.end,
            ..Selection::everything(footer.schema())
        };
        let plans: Vec<ReadPlan> = if table.rows <= WHOLE_TABLE_EVENTS {
            vec![footer.plan(&selection)]
        } else {
            (0..footer.row_groups()).map(|group| footer.plan(&selection).only_group(group).0).collect()
        };
        let mut receipts = Receipts::new();
        add_receipts(&mut receipts, &store.rows(&footer, &Selection { rows: false, ..selection }).await?);
        let piece =
            |plan| TablePiece { path: table.path.clone(), plan, receipts: std::mem::take(&mut receipts) };
        Ok(plans.into_iter().map(piece).collect())
    }

    async fn read_piece(&self, store: &SegmentStore, piece: TablePiece) -> Result<TableEvents, ObjectError> {
        let TablePiece { path, plan, receipts } = piece;
        let parts = store.ranges(&path, &plan.event_ranges()).await?;
        let names = self.names.clone();
        let groups = work::run_on_own_thread(move || plan.read_events(&names, parts)).await?;
        Ok(TableEvents { groups, receipts })
    }
}

/// One read of a table. The first piece has the receipts of all.
struct TablePiece {
    path: String,
    plan: ReadPlan,
    receipts: Receipts,
}
