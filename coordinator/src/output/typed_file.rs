//! Files with typed columns, for other programs: Arrow's stream format, and Parquet.
//!
//! Invariant: the pieces of an unfinished file are no valid file. Parquet lacks its footer. An Arrow stream is valid if it ends between two
//! messages, so the last byte of each message stays in the writer until the next piece.

use arrow_array::cast::AsArray as _;
use arrow_array::types::{ArrowPrimitiveType, Float64Type, Int64Type, TimestampMicrosecondType, UInt64Type};
use arrow_array::{Array, RecordBatch};
use arrow_ipc::writer::StreamWriter;
use arrow_schema::{ArrowError, DataType, Field, Fields, Schema};
use bytes::Bytes;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileFormat {
    Arrow,
    Parquet,
}

impl FileFormat {
    pub(crate) const ALL: [Self; 2] = [Self::Arrow, Self::Parquet];

    /// Returns the value of the parameter `format`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Arrow => "arrow",
            Self::Parquet => "parquet",
        }
    }

    pub(crate) const fn media_type(self) -> &'static str {
        match self {
            Self::Arrow => "application/vnd.apache.arrow.stream",
            Self::Parquet => "application/vnd.apache.parquet",
        }
    }
}

/// Rows that cannot be encoded. Ask for JSON.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EncodeError {
    #[error(transparent)]
    Arrow(#[from] ArrowError),
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    #[error("a value does not fit the type of the column {0}")]
    Column(String),
}

pub(crate) enum FileWriter {
    Arrow(Box<StreamWriter<Vec<u8>>>),
    Parquet(Box<SerializedFileWriter<Vec<u8>>>),
}

impl FileWriter {
    pub(crate) fn new(
        format: FileFormat,
        fields: &Fields,
        metadata: BTreeMap<String, String>,
    ) -> Result<Self, EncodeError> {
        if format == FileFormat::Arrow {
            let schema = Schema::new_with_metadata(fields.clone(), metadata);
            return Ok(Self::Arrow(Box::new(StreamWriter::try_new(Vec::new(), &schema)?)));
        }
        let columns = fields.iter().map(|field| parquet_type(field)).collect::<Result<_, _>>()?;
        let schema = Type::group_type_builder("answer").with_fields(columns).build()?;
        let metadata = metadata.into_iter().map(|(key, value)| KeyValue::new(key, value)).collect();
        let properties = WriterProperties::builder()
            .set_created_by(concat!("tidemark version ", env!("CARGO_PKG_VERSION")).to_owned())
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            // The writer would keep the statistics of all row groups until the footer.
            .set_statistics_enabled(EnabledStatistics::None)
            .set_key_value_metadata(Some(metadata))
            .build();
        let file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties))?;
        Ok(Self::Parquet(Box::new(file)))
    }

    /// Adds rows with the fields of the file. Returns the next piece, which may be empty.
    pub(crate) fn push(&mut self, batch: &RecordBatch) -> Result<Bytes, EncodeError> {
        if batch.num_rows() == 0 {
            return Ok(Bytes::new());
        }
        match self {
            Self::Arrow(stream) => {
                stream.write(batch)?;
                let written = stream.get_mut();
                let last_byte = written.split_off(written.len().saturating_sub(1));
                Ok(std::mem::replace(written, last_byte).into())
            }
            Self::Parquet(file) => {
                let mut group = file.next_row_group()?;
                for array in batch.columns() {
                    let Some(mut column) = group.next_column()? else { break };
                    write_column(array, column.untyped())?;
                    column.close()?;
                }
                group.close()?;
                Ok(std::mem::take(file.inner_mut()).into())
            }
        }
    }

    /// Returns the last piece.
    pub(crate) fn finish(self) -> Result<Bytes, EncodeError> {
        match self {
            Self::Arrow(stream) => Ok(stream.into_inner()?.into()),
            Self::Parquet(file) => Ok(file.into_inner()?.into()),
        }
    }
}

fn parquet_type(field: &Field) -> Result<TypePtr, EncodeError> {
    let (physical, logical) = match field.data_type() {
        DataType::Timestamp(..) => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        DataType::Utf8 => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        DataType::Int64 => (Physical::INT64, None),
        DataType::UInt64 => (Physical::INT64, Some(LogicalType::integer(64, false))),
        DataType::Float64 => (Physical::DOUBLE, None),
        _ => return Err(EncodeError::Column(field.name().clone())),
    };
    let column = Type::primitive_type_builder(field.name(), physical)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(logical)
        .build()?;
    Ok(Arc::new(column))
}

fn write_column(array: &dyn Array, column: &mut ColumnWriter<'_>) -> Result<usize, ParquetError> {
    let levels: Vec<i16> = (0..array.len()).map(|row| array.is_valid(row).into()).collect();
    let levels = Some(levels.as_slice());
    match (column, array.data_type()) {
        (ColumnWriter::ByteArrayColumnWriter(column), DataType::Utf8) => {
            let texts: Vec<ByteArray> = array.as_string::<i32>().iter().flatten().map(Into::into).collect();
            column.write_batch(&texts, levels, None)
        }
        (ColumnWriter::Int64ColumnWriter(column), DataType::Timestamp(..)) => {
            column.write_batch(&present::<TimestampMicrosecondType>(array), levels, None)
        }
        (ColumnWriter::Int64ColumnWriter(column), DataType::Int64) => {
            column.write_batch(&present::<Int64Type>(array), levels, None)
        }
        (ColumnWriter::Int64ColumnWriter(column), DataType::UInt64) => {
            let bits: Vec<i64> = present::<UInt64Type>(array).into_iter().map(u64::cast_signed).collect();
            column.write_batch(&bits, levels, None)
        }
        (ColumnWriter::DoubleColumnWriter(column), DataType::Float64) => {
            column.write_batch(&present::<Float64Type>(array), levels, None)
        }
        (_, other) => Err(ParquetError::General(format!("a batch has the unexpected type {other}"))),
    }
}

fn present<T: ArrowPrimitiveType>(array: &dyn Array) -> Vec<T::Native> {
    array.as_primitive::<T>().iter().flatten().collect()
}
