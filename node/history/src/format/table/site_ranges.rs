//! Footers for ranges of sites, so that a small site reads little of a large commit.
//!
//! The footer of 3,000 sites has 300 KB, and a row group has hundreds of them. So the groups of such a table are small and end with a site, and
//! each range of sites gets a second footer with only its own groups. These footers lie before the real one, where other programs do not look.
//!
//! The file up to the end of such a footer is itself a valid table. The commit names its size and checksums, and readers need to know no more.

use super::index::{self, IndexMessage};
use crate::format::WriteError;
use crate::format::scan::index as group_index;
use parquet::file::metadata::{FileMetaData, KeyValue, ParquetMetaData, ParquetMetaDataWriter};
use parquet::file::writer::SerializedFileWriter;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

/// Smallest table with ranges. The second footers would be too large a part of a smaller one.
const MIN_EVENTS: usize = 65_536;
const MIN_SITES: usize = 64;
/// Most events of a range with several sites.
const RANGE_EVENTS: usize = 8_192;

/// Returns the number of rows of each range, given those of each site.
pub(super) fn divide(sites: &[usize]) -> Vec<usize> {
    let all = sites.iter().sum();
    if all < MIN_EVENTS || sites.len() < MIN_SITES {
        return vec![all];
    }
    let mut ranges = Vec::new();
    for &rows in sites {
        match ranges.last_mut() {
            Some(last) if *last + rows <= RANGE_EVENTS => *last += rows,
            _ => ranges.push(rows),
        }
    }
    ranges
}

pub(super) fn key_values(groups: &v1::SegmentIndex, table: &IndexMessage) -> Vec<KeyValue> {
    vec![
        KeyValue::new(group_index::KEY.to_owned(), group_index::to_text(groups)),
        KeyValue::new(index::KEY.to_owned(), table.to_text()),
    ]
}

/// Appends a footer for each of these ranges of row groups.
pub(super) fn write_footers(
    file: &mut SerializedFileWriter<Vec<u8>>,
    ranges: &[Range<usize>],
    groups: &v1::SegmentIndex,
    table: &IndexMessage,
) -> Result<Vec<v1::SiteRange>, WriteError> {
    // An old sender may spell a site in two ways, which would lie in two ranges.
    if ranges.len() < 2 || table.sites.iter().any(|site| site_name(&site.name) != site.name) {
        return Ok(Vec::new());
    }
    let schema = Arc::new(file.schema_descr().clone());
    let mut own_groups = v1::SegmentIndex { row_groups: Vec::new(), ..groups.clone() };
    let mut own_table = IndexMessage { sites: Vec::new(), ..table.clone() };
    let mut later_sites = table.sites.as_slice();
    let mut checksum = Xxh3Default::new();
    file.flush()?;
    checksum.update(file.inner());
    let mut written = Vec::new();
    for range in ranges {
        // Sites with only receipts have no row group.
        let next = groups.row_groups.get(range.end).and_then(|group| group.sites.first());
        let (sites, later) = later_sites
            .split_at(later_sites.partition_point(|site| next.is_none_or(|next| site.name < next.site)));
        later_sites = later;
        own_table.sites = sites.to_vec();
        own_groups.row_groups = groups.row_groups[range.clone()].to_vec();
        let row_groups = file.flushed_row_groups()[range.clone()].to_vec();
        let rows = row_groups.iter().map(|group| group.num_rows()).sum();
        let head = FileMetaData::new(
            1,
            rows,
            None,
            Some(key_values(&own_groups, &own_table)),
            Arc::clone(&schema),
            None,
        );
        let mut footer = Vec::new();
        ParquetMetaDataWriter::new(&mut footer, &ParquetMetaData::new(head, row_groups)).finish()?;
        file.write_all(&footer)?;
        checksum.update(&footer);
        written.push(v1::SiteRange {
            first_site: sites[0].name.clone(),
            size_bytes: file.bytes_written() as u64,
            rows: rows as u64,
            checksum: checksum.digest(),
            footer_bytes: footer.len() as u64,
            footer_checksum: xxh3_64(&footer),
        });
    }
    Ok(written)
}
