//! Writes a file in memory. Between row groups, it holds only the encoded bytes, and no encoders.

use std::sync::Arc;

use arrow_array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};

use super::arrays::to_array;
use super::schema::{FileSchema, delete_fields};
use crate::format::datum::{Row, Statistics};
use crate::format::manifest::{Content, DataFile, PARQUET};
use crate::format::schema::Type;

/// So many rows stay in the CPU's cache while their columns are gathered.
pub(crate) const BATCH_ROWS: usize = 2048;

/// Only so many columns have statistics in manifests, as in the reference implementation.
const MEASURED_COLUMNS_MAX: usize = 100;

pub(crate) struct FileWriter {
    schema: Arc<FileSchema>,
    writer: ArrowWriter<Vec<u8>>,
    statistics: Vec<Statistics>,
}

fn open(schema: &FileSchema, properties: WriterPropertiesBuilder) -> Result<ArrowWriter<Vec<u8>>> {
    let properties = properties.set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?));
    let options = ArrowWriterOptions::new().with_parquet_schema(schema.parquet.clone()).with_skip_arrow_metadata(true);
    let options = options.with_properties(properties.set_statistics_enabled(EnabledStatistics::Chunk).build());
    ArrowWriter::try_new_with_options(Vec::new(), schema.arrow.clone(), options)
}

fn close(mut writer: ArrowWriter<Vec<u8>>) -> Result<(DataFile, Bytes)> {
    let metadata = writer.finish()?;
    let bytes = Bytes::from(std::mem::take(writer.inner_mut()));
    let file = DataFile {
        format: PARQUET.to_owned(),
        record_count: metadata.file_metadata().num_rows(),
        size_bytes: bytes.len() as i64,
        split_offsets: metadata.row_groups().iter().map(|it| it.column(0).byte_range().0.cast_signed()).collect(),
        ..DataFile::default()
    };
    Ok((file, bytes))
}

impl FileWriter {
    pub(crate) fn new(schema: Arc<FileSchema>) -> Result<FileWriter> {
        // A column of distinct values leaves its dictionary early.
        let writer = open(&schema, WriterProperties::builder().set_dictionary_page_size_limit(128 << 10))?;
        let statistics = vec![Statistics::default(); schema.fields.len().min(MEASURED_COLUMNS_MAX)];
        Ok(FileWriter { schema, writer, statistics })
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.writer.bytes_written() + self.writer.memory_size()
    }

    /// Ends the row group unless it takes less than `group_bytes`.
    pub(crate) fn write(&mut self, rows: &[Row], group_bytes: usize) -> Result<()> {
        for rows in rows.chunks(BATCH_ROWS) {
            let mut columns = Vec::new();
            for (index, (field, arrow)) in self.schema.fields.iter().zip(self.schema.arrow.fields()).enumerate() {
                let values = Vec::from_iter(rows.iter().map(|row| &row[index]));
                if let Some(statistics) = self.statistics.get_mut(index).filter(|_| field.data_type.is_primitive()) {
                    statistics.add(values.iter().copied());
                }
                columns.push(to_array(&values, arrow.data_type())?);
            }
            self.writer.write(&RecordBatch::try_new(self.schema.arrow.clone(), columns)?)?;
        }
        if self.writer.memory_size() < group_bytes { Ok(()) } else { self.writer.flush() }
    }

    /// The file has neither a path nor a partition yet.
    pub(crate) fn finish(self) -> Result<(DataFile, Bytes)> {
        let (mut file, bytes) = close(self.writer)?;
        let columns = self.schema.fields.iter().zip(&self.statistics);
        for (field, statistics) in columns.filter(|it| it.0.data_type.is_primitive()) {
            let id = field.id.into();
            file.value_counts.push((id, file.record_count));
            file.null_counts.push((id, statistics.null_count));
            if matches!(field.data_type, Type::Float | Type::Double) {
                file.nan_counts.push((id, statistics.nan_count));
            }
            // Some readers order NaN above all numbers, and would skip it by the bounds.
            if let Some([lower, upper]) =
                statistics.short_bounds(&field.data_type).filter(|_| statistics.nan_count == 0)
            {
                file.lower_bounds.push((id, lower));
                file.upper_bounds.push((id, upper));
            }
        }
        Ok((file, bytes))
    }
}

/// A file that deletes these rows, which ascend, from the data file at `path`.
pub(crate) fn write_deletes(path: &str, mut rows: impl Iterator<Item = u64>) -> Result<(DataFile, Bytes)> {
    let schema = FileSchema::new(delete_fields())?;
    let mut writer = open(&schema, WriterProperties::builder().set_column_dictionary_enabled("pos".into(), false))?;
    let paths: ArrayRef = Arc::new(StringArray::from_iter_values(std::iter::repeat_n(path, BATCH_ROWS)));
    loop {
        let rows = Int64Array::from(Vec::from_iter(rows.by_ref().take(BATCH_ROWS).map(u64::cast_signed)));
        if rows.is_empty() {
            break;
        }
        writer.write(&RecordBatch::try_new(schema.arrow.clone(), vec![paths.slice(0, rows.len()), Arc::new(rows)])?)?;
    }
    let (file, bytes) = close(writer)?;
    // By either of these, readers apply the file only to its data file.
    let (bounds, referenced_data_file) = (vec![(schema.fields[0].id.into(), path.into())], Some(path.to_owned()));
    let content = Content::PositionDeletes;
    Ok((DataFile { content, lower_bounds: bounds.clone(), upper_bounds: bounds, referenced_data_file, ..file }, bytes))
}
