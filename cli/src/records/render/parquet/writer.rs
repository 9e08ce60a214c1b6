//! Writes rows as Parquet. It holds one batch and one compressed row group in memory.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::{ArrowError, Field, Schema};
use leat_values::logical::LogicalType;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowSchemaConverter, ArrowWriter};
use parquet::basic::{Compression, LogicalType as Annotation};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use serde_json::Value as Json;

use super::arrays;
use crate::terminal::error::{Error, Result};
use crate::terminal::report;

const BATCH_BYTES: usize = 2 << 20;
const ROW_GROUP_BYTES: usize = 64 << 20;

pub(super) struct ParquetWriter {
    writer: ArrowWriter<File>,
    columns: Vec<(String, LogicalType)>,
    rows: Vec<Vec<Json>>,
    /// The memory of `rows`.
    batch_bytes: usize,
}

impl ParquetWriter {
    pub(super) fn new(file: File, mut columns: Vec<(String, LogicalType)>) -> Result<Self> {
        let mut names = HashSet::new();
        for (position, (name, _)) in columns.iter_mut().enumerate() {
            while !names.insert(name.clone()) {
                report!("note: the repeated column {name} is written as {name}_{position}");
                *name = format!("{name}_{position}");
            }
        }
        let schema = to_batch(&columns, &[])?.schema();
        let mut annotations = Vec::new();
        columns.iter().for_each(|(_, logical)| push_annotations(logical, &mut annotations));
        let root = ArrowSchemaConverter::new().convert(&schema).map_err(failed)?.root_schema_ptr();
        let root = annotate(&root, &mut annotations.into_iter()).map_err(failed)?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let options =
            ArrowWriterOptions::new().with_properties(properties).with_parquet_schema(SchemaDescriptor::new(root));
        let writer = ArrowWriter::try_new_with_options(file, schema, options).map_err(failed)?;
        Ok(ParquetWriter { writer, columns, rows: Vec::new(), batch_bytes: 0 })
    }

    pub(super) fn push(&mut self, row: Vec<Json>) -> Result<()> {
        if row.len() != self.columns.len() {
            return Err(Error::Failed("a row does not have the columns of its result".to_owned()));
        }
        self.batch_bytes += row.iter().map(memory_bytes).sum::<usize>();
        self.rows.push(row);
        if self.batch_bytes >= BATCH_BYTES { self.write_batch() } else { Ok(()) }
    }

    /// Writes the footer, without which no reader accepts the file.
    pub(super) fn finish(mut self) -> Result<()> {
        self.write_batch()?;
        self.writer.close().map(drop).map_err(failed)
    }

    fn write_batch(&mut self) -> Result<()> {
        self.writer.write(&to_batch(&self.columns, &self.rows)?).map_err(failed)?;
        self.rows.clear();
        self.batch_bytes = 0;
        if self.writer.in_progress_size() >= ROW_GROUP_BYTES { self.writer.flush().map_err(failed) } else { Ok(()) }
    }
}

fn to_batch(columns: &[(String, LogicalType)], rows: &[Vec<Json>]) -> Result<RecordBatch> {
    let converted = columns.iter().enumerate().map(|(index, (name, logical))| {
        arrays::column(name, logical, &rows.iter().map(|row| &row[index]).collect::<Vec<_>>()).map_err(|error| {
            let reason = if let ArrowError::CastError(reason) = error { reason } else { error.to_string() };
            Error::Failed(format!("cannot write the column {name} as Parquet: {reason}. CAST it to another type"))
        })
    });
    let (fields, arrays): (Vec<Field>, Vec<ArrayRef>) = converted.collect::<Result<_>>()?;
    RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map_err(|error| failed(error.into()))
}

fn memory_bytes(value: &Json) -> usize {
    let owned: usize = match value {
        Json::String(text) => text.len(),
        Json::Array(elements) => elements.iter().map(memory_bytes).sum(),
        Json::Object(members) => members.iter().map(|(name, value)| name.len() + memory_bytes(value)).sum(),
        _ => 0,
    };
    size_of::<Json>() + owned
}

/// Lists for each leaf the annotation that its Arrow type does not imply.
fn push_annotations(logical: &LogicalType, annotations: &mut Vec<Option<Annotation>>) {
    match logical {
        LogicalType::Array(element) => push_annotations(element, annotations),
        LogicalType::Map(key, value) => [key, value].into_iter().for_each(|it| push_annotations(it, annotations)),
        LogicalType::Struct(fields) => fields.iter().for_each(|(_, field)| push_annotations(field, annotations)),
        LogicalType::Uuid => annotations.push(Some(Annotation::Uuid)),
        LogicalType::Json => annotations.push(Some(Annotation::Json)),
        _ => annotations.push(None),
    }
}

fn annotate(node: &TypePtr, annotations: &mut std::vec::IntoIter<Option<Annotation>>) -> Result<TypePtr, ParquetError> {
    Ok(Arc::new(match &**node {
        Type::GroupType { basic_info, fields } => Type::GroupType {
            basic_info: basic_info.clone(),
            fields: fields.iter().map(|field| annotate(field, annotations)).collect::<Result<_, _>>()?,
        },
        Type::PrimitiveType { basic_info, physical_type, type_length, .. } => {
            let Some(annotation) = annotations.next().flatten() else { return Ok(node.clone()) };
            let builder = Type::primitive_type_builder(basic_info.name(), *physical_type).with_length(*type_length);
            builder.with_repetition(basic_info.repetition()).with_logical_type(Some(annotation)).build()?
        }
    }))
}

fn failed(error: ParquetError) -> Error {
    let ParquetError::External(cause) = error else { return Error::Failed(format!("cannot write Parquet: {error}")) };
    match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::BrokenPipe) => Error::OutputClosed,
        _ => Error::Failed(format!("cannot write Parquet: {cause}")),
    }
}
