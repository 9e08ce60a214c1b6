//! Reads the parts of a change event in Avro, each with a decoder of its own.

use leat_plan::{Column, ColumnOrigin, Format, PlanError, RecordSchemas, Source};
use leat_values::value::{Type, Value};

use super::{Columns, Image, Metadata, SOURCE_FIELDS};
use crate::schema::Schemas;
use crate::{DecodeError, Decoder, RecordInput, Warnings};

#[derive(Debug)]
pub(super) struct AvroEvents {
    pub(super) metadata: Decoder,
    /// By image and then by columns, each with the indexes of those.
    images: Vec<(Decoder, Vec<usize>)>,
    values: Vec<Value>,
}

/// The source that reads some fields of the envelope.
fn envelope(source: &Source, fields: Vec<(&str, Type)>) -> Source {
    let column = |(index, (name, data_type)): (usize, (&str, Type))| Column {
        name: name.to_owned(),
        data_type,
        origin: ColumnOrigin::Value(index),
    };
    let columns = fields.into_iter().enumerate().map(column).collect();
    Source { columns, key_format: Format::None, event_time: None, ..source.clone() }
}

impl AvroEvents {
    pub(super) fn new(source: &Source, schemas: &Schemas, warnings: &Warnings) -> Result<AvroEvents, PlanError> {
        let mut images = Vec::new();
        // What an old row lacks was counted when it was new.
        for (name, warnings) in [("before", &Warnings::default()), ("after", warnings)] {
            for columns in [Columns::All, Columns::Key] {
                let (indexes, fields) =
                    columns.of(source).map(|(at, it)| (at, (it.name.clone(), it.data_type.clone()))).unzip();
                let image = envelope(source, vec![(name, Type::Struct(fields))]);
                images.push((Decoder::with_warnings(&image, schemas, warnings)?, indexes));
            }
        }
        let origin = SOURCE_FIELDS.iter().map(|(name, data_type)| ((*name).to_owned(), data_type.clone())).collect();
        let fields = vec![("op", Type::String), ("ts_ms", Type::BigInt), ("source", Type::Struct(origin))];
        let metadata = Source { schemas: RecordSchemas::default(), ..envelope(source, fields) };
        Ok(AvroEvents { metadata: Decoder::new(&metadata, schemas)?, images, values: Vec::new() })
    }

    pub(super) fn decoders(&mut self) -> impl Iterator<Item = &mut Decoder> {
        self.images.iter_mut().map(|(decoder, _)| decoder).chain([&mut self.metadata])
    }

    pub(super) fn open(&mut self, record: &RecordInput<'_>) -> Result<Metadata, DecodeError> {
        self.metadata.decode(record, &mut self.values)?;
        let [operation, time, source] = [0, 1, 2].map(|index| std::mem::take(&mut self.values[index]));
        let mut metadata = Metadata { operation, time, ..Metadata::default() };
        if let Value::Struct(fields) = source {
            metadata.source.iter_mut().zip(fields).for_each(|(slot, field)| *slot = field);
        }
        Ok(metadata)
    }

    pub(super) fn image(
        &mut self,
        record: &RecordInput<'_>,
        blank: &[Value],
        image: Image,
        columns: Columns,
    ) -> Result<Option<Vec<Value>>, DecodeError> {
        let (decoder, indexes) = &mut self.images[2 * image as usize + columns as usize];
        decoder.decode(record, &mut self.values)?;
        let Some(Value::Struct(fields)) = self.values.pop() else { return Ok(None) };
        let mut row = blank.to_vec();
        indexes.iter().zip(fields).for_each(|(&column, field)| row[column] = field);
        Ok(Some(row))
    }
}
