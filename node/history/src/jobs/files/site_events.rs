//! Streams the events and receipts of one site, or of all, out of the tables of a day. A busy day has 11,000 tables, so few are open at once.

use super::ObjectError;
use super::segment_store::SegmentStore;
use crate::catalog::part::has_buckets;
use crate::format::scan::{ColumnNames, Selection};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::ops::Range;
use tidemark_model::data::event_table::EventTable;
use tidemark_model::data::frame::SiteFacts;
use tidemark_model::data::rows::SegmentRows;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Tables that are read at once.
const PARALLEL: usize = 2;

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

/// The chosen part of one table.
pub(crate) struct TableEvents {
    pub(crate) groups: Vec<EventTable>,
    pub(crate) receipts: Receipts,
}

impl SiteEvents<'_> {
    pub(crate) fn read<'a>(
        &'a self,
        store: &'a SegmentStore,
        mut tables: Vec<v1::Segment>,
    ) -> BoxStream<'a, Result<TableEvents, ObjectError>> {
        tables.retain(|table| has_buckets(table, &self.buckets));
        stream::iter(tables).map(|table| self.read_table(store, table)).buffered(PARALLEL).boxed()
    }

    pub(crate) async fn read_table(
        &self,
        store: &SegmentStore,
        table: v1::Segment,
    ) -> Result<TableEvents, ObjectError> {
        let footer = store.footer(&table).await?;
        let selection = Selection {
            sites: self.site.map(|site| footer.spellings(site)),
            from: self.buckets.start,
            to: self.buckets.end,
            ..Selection::everything(footer.schema())
        };
        let plan = footer.plan(&selection);
        let mut receipts = Receipts::new();
        add_receipts(&mut receipts, &store.rows(&footer, &Selection { rows: false, ..selection }).await?);
        let parts = store.ranges(&table.path, &plan.event_ranges()).await?;
        let names = self.names.clone();
        let groups = work::run_on_own_thread(move || plan.read_events(&names, parts)).await?;
        Ok(TableEvents { groups, receipts })
    }
}
