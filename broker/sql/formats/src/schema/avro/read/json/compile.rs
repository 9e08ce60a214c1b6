//! Compiles a [`JsonReader`]. Each pair of records is compiled once, and without recursion.

use std::collections::HashMap;

use leat_rows::codec;
use leat_schema::InvalidPayload;
use leat_schema::avro::{Kind, LogicalType, Record};

use super::{JsonReader, Member, Object, Shape, put_name};
use crate::WarningKind;
use crate::schema::avro::read::compile::Compiler;
use crate::schema::avro::read::resolve::Pair;
use crate::schema::avro::read::{Absent, Form, Value};
use crate::schema::avro::types::{Meaning, fixed_size};

/// The records that a reader needs, in the order of their objects.
#[derive(Default)]
pub(in crate::schema::avro::read) struct Records<'a> {
    pairs: Vec<(Pair, &'a Record)>,
    indexes: HashMap<Pair, usize>,
}

impl<'a> Compiler<'a> {
    pub(in crate::schema::avro::read) fn json(
        &mut self,
        pair: Pair,
        names_records: bool,
    ) -> Result<Form, InvalidPayload> {
        let root = self.shape(pair, names_records)?;
        while let Some(&(pair, record)) = self.records.pairs.get(self.objects.len()) {
            let object = self.object(pair, record)?;
            self.objects.push(object);
        }
        Ok(Form::Json(Box::new(JsonReader { root, spans: Vec::new() })))
    }

    /// Whether the JSON of a union names its records, because it has several.
    pub(in crate::schema::avro::read) fn names_records(&self, pair: Pair) -> bool {
        let (schema, id) = pair.reader.map_or((self.resolver.writer, pair.writer), |id| (self.resolver.reader, id));
        schema.branches(&id).iter().filter(|&&branch| matches!(schema[branch].kind, Kind::Record(_))).count() > 1
    }

    fn shape(&mut self, pair: Pair, names_records: bool) -> Result<Shape, InvalidPayload> {
        let (schema, mut shapes) = (self.resolver.writer, Vec::new());
        let names_records = names_records || self.names_records(pair);
        for branch in self.resolver.branches(pair, &mut self.budget)? {
            let node = &schema[branch.writer];
            self.budget.spend_on(node)?;
            shapes.push(match &node.kind {
                Kind::Array(item) | Kind::Map(item) => {
                    let item = self.shape(self.resolver.items(branch, *item), false)?;
                    Shape::Blocks(matches!(node.kind, Kind::Map(_)), Box::new(item))
                }
                Kind::Record(record) => {
                    let index = *self.records.indexes.entry(branch).or_insert(self.records.pairs.len());
                    if index == self.records.pairs.len() {
                        self.records.pairs.push((branch, &**record));
                    }
                    let is_named = names_records || (pair.reader.is_some() && branch.reader.is_none());
                    let name = self.resolver.record(branch).unwrap_or(record).name.full();
                    Shape::Object(index, is_named.then(|| name.to_owned()))
                }
                other => self.scalar_shape(branch, other),
            });
        }
        Ok(if matches!(schema[pair.writer].kind, Kind::Union(_)) { Shape::Union(shapes) } else { shapes.remove(0) })
    }

    fn scalar_shape(&self, pair: Pair, kind: &Kind) -> Shape {
        let annotated = self.annotated(pair);
        if let Meaning::Decimal(_, scale) = Meaning::of(annotated, self.mapping) {
            return Shape::Decimal(fixed_size(annotated), scale.try_into().unwrap_or(i32::MAX));
        }
        match (kind, self.reader_kind(pair)) {
            (Kind::Boolean, _) => Shape::Boolean,
            (Kind::Int | Kind::Long, Some(Kind::Float | Kind::Double)) => Shape::IntegerToDouble,
            (Kind::Int | Kind::Long, _) => Shape::Integer(annotated.logical_type),
            (Kind::Float, reader) => Shape::Float { is_promoted: matches!(reader, Some(Kind::Double)) },
            (Kind::Double, _) => Shape::Double,
            (Kind::String, Some(Kind::Bytes)) => Shape::Bytes(None),
            (Kind::String, _) | (Kind::Bytes, Some(Kind::String)) => Shape::String,
            (Kind::Fixed(_), _) if annotated.logical_type == Some(LogicalType::Uuid) => Shape::Uuid,
            (Kind::Bytes | Kind::Fixed(_), _) => Shape::Bytes(fixed_size(annotated)),
            (Kind::Enum(enumeration), _) => Shape::Enum(self.symbols(pair, enumeration)),
            _ => Shape::Null,
        }
    }

    fn object(&mut self, pair: Pair, record: &'a Record) -> Result<Object, InvalidPayload> {
        let reader = self.resolver.record(pair);
        let shown = reader.unwrap_or(record);
        let mut object = Object { fields: Vec::new(), absent: Absent::default(), len: shown.fields.len() };
        for field in &record.fields {
            object.fields.push((Vec::new(), self.skip(field.node)?));
        }
        let sources = self.resolver.fields(record, shown, &mut self.budget)?;
        for (position, (field, source)) in shown.fields.iter().zip(sources).enumerate() {
            self.budget.spend(1 + field.name.len() / 64)?;
            let mut prefix = Vec::from_iter((position > 0).then_some(b','));
            put_name(&field.name, &mut prefix);
            if source.is_ambiguous {
                object.absent.warnings.push(self.counter(WarningKind::AmbiguousField, Some(&field.name)));
            }
            if let Some(index) = source.index {
                let pair = Pair { writer: record.fields[index].node, reader: reader.map(|_| field.node) };
                object.fields[index].0.push(Member { position, prefix, shape: self.shape(pair, false)? });
                continue;
            }
            let default = self.default(field, |compiler, pair| compiler.json(pair, false).map(Value::required))?;
            let text = default.as_ref().and_then(|tagged| codec::Reader::new(&tagged[1..]).string().ok());
            prefix.extend_from_slice(text.unwrap_or("null").as_bytes());
            object.absent.defaults.push((position, prefix));
            object.absent.warnings.extend(self.absence_counter(&field.name, text.is_some()));
        }
        Ok(object)
    }
}
