//! Answers and events as JSON, CSV, Arrow and Parquet.

pub(crate) mod answer_csv;
pub(crate) mod answer_json;
pub(crate) mod csv_writer;
pub(crate) mod file_name;
pub(crate) mod plan_json;
pub(crate) mod readable;
pub(crate) mod record_batches;
pub(crate) mod screen_json;
pub(crate) mod stored_event_csv;
pub(crate) mod stored_event_json;
pub(crate) mod typed_file;
