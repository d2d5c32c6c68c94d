//! Reads the parts that a query needs of a table or of rows.
//!
//! ```text
//! last footer_bytes ─> Footer::parse ─> plan(Selection) ─> bloom_ranges ─> apply_blooms ─> ranges ─> read
//! ```

mod decoded;
pub(crate) mod digest;
mod facts;
pub(crate) mod footer;
pub(crate) mod index;
pub(crate) mod plan;
pub(crate) mod read;
mod rows;
mod site_events;
mod table;
mod table_facts;
mod url_list;
pub(crate) mod verified_columns;

pub use footer::Footer;
pub use plan::{ReadPlan, Selection};
pub(crate) use site_events::ColumnNames;
pub use url_list::UrlList;
