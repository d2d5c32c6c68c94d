//! Checkpoints: the state of a table as a Parquet file, which readers use instead of all earlier versions.
//!
//! A row is one action: the protocol, the metadata, a file, or a removed file. Each is a group of columns, and the other groups are NULL.

use crate::log::{DeltaState, schema_string};
use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, Int32Type, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::record::{Field, Row};
use parquet::schema::parser::parse_message_type;
use serde_json::{Map, Value};
use std::ops::Range;
use std::sync::Arc;

const SCHEMA: &str = "message checkpoint {
  optional group protocol { required int32 minReaderVersion; required int32 minWriterVersion; }
  optional group metaData {
    required binary id (STRING);
    required group format {
      required binary provider (STRING);
      required group options (MAP) {
        repeated group key_value { required binary key (STRING); optional binary value (STRING); }
      }
    }
    required binary schemaString (STRING);
    required group partitionColumns (LIST) { repeated group list { optional binary element (STRING); } }
    required group configuration (MAP) {
      repeated group key_value { required binary key (STRING); optional binary value (STRING); }
    }
  }
  optional group add {
    required binary path (STRING);
    required group partitionValues (MAP) {
      repeated group key_value { required binary key (STRING); optional binary value (STRING); }
    }
    required int64 size;
    required int64 modificationTime;
    required boolean dataChange;
    required binary stats (STRING);
  }
  optional group remove {
    required binary path (STRING);
    required int64 deletionTimestamp;
    required boolean dataChange;
  }
}";

/// Encodes the state of a table.
pub(crate) fn write(state: &DeltaState) -> Result<Bytes, ParquetError> {
    let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    let schema = Arc::new(parse_message_type(SCHEMA)?);
    let mut file = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build()))?;
    write_actions(state, file.next_row_group()?)?;
    file.finish()?;
    Ok(std::mem::take(file.inner_mut()).into())
}

fn write_actions(
    state: &DeltaState,
    group: SerializedRowGroupWriter<'_, Vec<u8>>,
) -> Result<(), ParquetError> {
    let files = 2..2 + state.files.len();
    let removed = state.removed.len();
    let mut columns = ColumnsWriter { group, rows: files.end + removed };

    let one = 0..1;
    columns.write::<Int32Type>(one.clone(), &[1])?;
    columns.write::<Int32Type>(one, &[2])?;

    let one = 1..2;
    columns.texts(one.clone(), [&state.id])?;
    columns.texts(one.clone(), ["parquet"])?;
    columns.empty_lists(one.clone(), 2)?;
    columns.texts(one.clone(), [&schema_string(&state.columns)])?;
    columns.empty_lists(one, 3)?;

    let entries = || state.files.values();
    columns.texts(files.clone(), state.files.keys())?;
    columns.empty_lists(files.clone(), 2)?;
    columns.write::<Int64Type>(
        files.clone(),
        &entries().map(|file| file.size_bytes as i64).collect::<Vec<_>>(),
    )?;
    columns.write::<Int64Type>(files.clone(), &entries().map(|file| file.modified_ms).collect::<Vec<_>>())?;
    // Reading a checkpoint adds nothing to the table.
    columns.write::<BoolType>(files.clone(), &vec![false; files.len()])?;
    columns.texts(files.clone(), entries().map(|file| &file.stats))?;

    let removals = files.end..files.end + removed;
    columns.texts(removals.clone(), state.removed.keys())?;
    columns.write::<Int64Type>(removals.clone(), &state.removed.values().copied().collect::<Vec<_>>())?;
    columns.write::<BoolType>(removals, &vec![false; removed])?;
    columns.group.close().map(drop)
}

/// Writes one column after the other.
struct ColumnsWriter<'a> {
    group: SerializedRowGroupWriter<'a, Vec<u8>>,
    rows: usize,
}

impl ColumnsWriter<'_> {
    /// Writes a column with one value for each row of a range. In other rows its group is NULL.
    fn write<T: DataType>(&mut self, rows: Range<usize>, values: &[T::T]) -> Result<(), ParquetError> {
        let levels: Vec<i16> = (0..self.rows).map(|row| i16::from(rows.contains(&row))).collect();
        let mut column = self.group.next_column()?.ok_or(MISSING)?;
        column.typed::<T>().write_batch(values, Some(&levels), None)?;
        column.close()
    }

    fn texts(
        &mut self,
        rows: Range<usize>,
        texts: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), ParquetError> {
        let values: Vec<ByteArray> = texts.into_iter().map(|text| text.as_ref().into()).collect();
        self.write::<ByteArrayType>(rows, &values)
    }

    /// Writes columns of lists and maps, which are empty in a range of rows.
    fn empty_lists(&mut self, rows: Range<usize>, columns: usize) -> Result<(), ParquetError> {
        let levels: Vec<i16> = (0..self.rows).map(|row| i16::from(rows.contains(&row))).collect();
        for _ in 0..columns {
            let mut column = self.group.next_column()?.ok_or(MISSING)?;
            column.typed::<ByteArrayType>().write_batch(&[], Some(&levels), Some(&vec![0; self.rows]))?;
            column.close()?;
        }
        Ok(())
    }
}

const MISSING: ParquetError = ParquetError::EOF(String::new());

/// Decodes the actions of a checkpoint.
pub(crate) fn read(bytes: Bytes) -> Result<Vec<Value>, ParquetError> {
    let file = SerializedFileReader::new(bytes)?;
    file.get_row_iter(None)?.map(|row| Ok(to_json(&row?))).collect()
}

fn to_json(row: &Row) -> Value {
    let field = |field: &Field| match field {
        Field::Group(row) => to_json(row),
        Field::Str(text) => Value::String(text.clone()),
        Field::Long(number) => (*number).into(),
        Field::Int(number) => (*number).into(),
        Field::Bool(is_true) => (*is_true).into(),
        _ => Value::Null,
    };
    Value::Object(
        row.get_column_iter().map(|(name, value)| (name.clone(), field(value))).collect::<Map<_, _>>(),
    )
}

#[cfg(test)]
mod tests {
    use super::super::log::DeltaEntry;
    use super::*;
    use crate::file::{ColumnType, DeltaColumn};

    #[test]
    fn a_checkpoint_has_the_whole_state() {
        let file =
            |size_bytes| DeltaEntry { size_bytes, modified_ms: 7, stats: r#"{"numRecords":3}"#.to_owned() };
        let state = DeltaState {
            id: "an id".to_owned(),
            columns: vec![DeltaColumn { name: "time".to_owned(), column_type: ColumnType::Time }],
            files: [("a/1.parquet".to_owned(), file(100)), ("b/2.parquet".to_owned(), file(200))].into(),
            removed: [("c/3.parquet".to_owned(), 9)].into(),
            ..DeltaState::default()
        };
        let mut read_again = DeltaState::default();
        for action in &read(write(&state).unwrap()).unwrap() {
            read_again.apply(action);
        }
        assert_eq!((&read_again.id, &read_again.columns), (&state.id, &state.columns));
        assert_eq!((read_again.files, read_again.removed), (state.files, state.removed));
    }
}
