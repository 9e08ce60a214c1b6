//! Reads some columns of a file, with one row group in memory at a time.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::StructArray;
use bytes::{Buf, Bytes};
use futures_util::future::try_join_all;
use leat_connector_api::{Error, Result};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};

use super::arrays::to_rows;
use crate::format::datum::Row;
use crate::format::schema::Field;
use crate::storage::{Storage, unreadable};
use crate::worker::blocking;

/// The first request reads so much of the end, which is all of a small file.
const TAIL_BYTES: u64 = 1 << 20;

/// Of the rows that are returned together.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ROWS_MAX: usize = 8192;

/// The parts of a file that were fetched, by their offsets.
#[derive(Clone)]
struct Parts(Vec<(u64, Bytes)>);

impl Parts {
    fn rest(&self, start: u64) -> parquet::errors::Result<Bytes> {
        let part = self.0.iter().rfind(|(offset, bytes)| (*offset..offset + bytes.len() as u64).contains(&start));
        let (offset, bytes) = part.ok_or_else(|| ParquetError::EOF("an offset is outside of its column".to_owned()))?;
        Ok(bytes.slice((start - offset) as usize..))
    }
}

impl Length for Parts {
    fn len(&self) -> u64 {
        self.0.iter().map(|(offset, bytes)| offset + bytes.len() as u64).max().unwrap_or(0)
    }
}

impl ChunkReader for Parts {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> parquet::errors::Result<Self::T> {
        self.rest(start).map(Buf::reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> parquet::errors::Result<Bytes> {
        if length == 0 { Ok(Bytes::new()) } else { self.rest(start)?.get_bytes(0, length) }
    }
}

pub(crate) struct FileReader<'a> {
    storage: &'a Storage,
    path: &'a str,
    fields: Arc<[Field]>,
    tail: (u64, Bytes),
    metadata: ArrowReaderMetadata,
    columns: ProjectionMask,
    row_groups: Range<usize>,
    batches: Option<ParquetRecordBatchReader>,
}

impl<'a> FileReader<'a> {
    pub(crate) async fn open(storage: &'a Storage, path: &'a str, size: u64, fields: &[Field]) -> Result<Self> {
        let mut wanted = TAIL_BYTES;
        let (tail, metadata) = loop {
            let start = size.saturating_sub(wanted);
            let tail = storage.get_range(path, start..size).await?;
            let mut reader = ParquetMetaDataReader::new();
            match reader.try_parse_sized(&tail, size) {
                Err(ParquetError::NeedMoreData(needed)) if start > 0 && needed as u64 > wanted => {
                    wanted = needed as u64
                }
                parsed => break ((start, tail), parsed.and_then(|()| reader.finish())),
            }
        };
        let (metadata, columns) =
            metadata.and_then(|it| select(it, fields)).map_err(|error| unreadable(path, error))?;
        let row_groups = 0..metadata.metadata().num_row_groups();
        Ok(FileReader { storage, path, fields: fields.into(), tail, metadata, columns, row_groups, batches: None })
    }

    /// The next rows, in the file's order.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Row>>> {
        loop {
            let (mut batches, fields) = match (self.batches.take(), self.fields.clone()) {
                (Some(batches), fields) => (batches, fields),
                (None, fields) => match self.row_groups.next() {
                    Some(index) => (self.fetch(index).await?, fields),
                    None => return Ok(None),
                },
            };
            let decode = move || {
                let rows = batches.next().map(|batch| to_rows(&StructArray::from(batch?), &fields));
                rows.transpose().map(|rows| rows.map(|rows| (rows, batches)))
            };
            if let Some((rows, batches)) = blocking(decode).await?.map_err(|error| unreadable(self.path, error))? {
                self.batches = Some(batches);
                return Ok(Some(rows));
            }
        }
    }

    async fn fetch(&self, index: usize) -> Result<ParquetRecordBatchReader> {
        let (group, mut ranges) = (self.metadata.metadata().row_group(index), Vec::<Range<u64>>::new());
        let mut decoded_bytes = 1_usize;
        for (_, column) in group.columns().iter().enumerate().filter(|it| self.columns.leaf_included(it.0)) {
            let (start, length) = column.byte_range();
            match ranges.last_mut().filter(|last| last.end == start) {
                Some(last) => last.end += length,
                None => ranges.push(start..start + length),
            }
            let bytes = column.unencoded_byte_array_data_bytes().unwrap_or(column.uncompressed_size());
            let bytes = bytes.saturating_add(column.num_values().saturating_mul(size_of::<Row>() as i64));
            decoded_bytes = decoded_bytes.saturating_add(bytes as usize);
        }
        let parts = ranges
            .into_iter()
            .filter(|range| range.start < self.tail.0)
            .map(async |range| Ok::<_, Error>((range.start, self.storage.get_range(self.path, range).await?)));
        let parts = Parts([vec![self.tail.clone()], try_join_all(parts).await?].concat());
        let rows = ((group.num_rows() as usize).saturating_mul(BATCH_BYTES) / decoded_bytes).clamp(1, BATCH_ROWS_MAX);
        let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(parts, self.metadata.clone());
        let builder = builder.with_row_groups(vec![index]).with_projection(self.columns.clone()).with_batch_size(rows);
        builder.build().map_err(|error| unreadable(self.path, error))
    }
}

/// Finds the columns of `fields`.
fn select(
    metadata: ParquetMetaData,
    fields: &[Field],
) -> parquet::errors::Result<(ArrowReaderMetadata, ProjectionMask)> {
    let schema = metadata.file_metadata().schema_descr();
    let roots = schema.root_schema().get_fields().iter().map(|it| it.get_basic_info());
    if !roots.clone().all(|it| it.has_id()) {
        return Err(ParquetError::General("it has no field ids, as after an import; rewrite it".to_owned()));
    }
    let selected = roots.enumerate().filter(|(_, it)| fields.iter().any(|field| field.id == it.id()));
    let columns = ProjectionMask::roots(schema, selected.map(|it| it.0));
    let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
    Ok((ArrowReaderMetadata::try_new(Arc::new(metadata), options)?, columns))
}
