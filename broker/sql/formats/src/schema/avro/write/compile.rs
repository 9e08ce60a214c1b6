//! Compiles a writer from a schema and the columns.

use leat_plan::{Conventions, Mapping};
use leat_schema::InvalidPayload;
use leat_schema::avro::binary::put_len;
use leat_schema::avro::{self, Kind, Node, NodeId, Record, Schema};
use leat_values::expr::shorten;
use leat_values::value::Type;

use super::{Column, Field, Form, Key, Root, Row, Scalar, Value};
use crate::Warnings;
use crate::schema::avro::names::NameIndex;
use crate::schema::avro::types::{Budget, Meaning, describe, is_complex, is_null, map_entry, value_branches};

pub(super) fn compile(
    schema: &Schema,
    columns: &[(String, Type)],
    mapping: Mapping,
    warnings: &Warnings,
) -> Result<Root, InvalidPayload> {
    let mut compiler = Compiler { schema, mapping, warnings, path: Vec::new(), budget: Budget::new() };
    // As in reading, a column that should be the whole payload can be a field of it.
    let is_record =
        matches!(value_branches(schema, schema.root())[..], [(_, id)] if matches!(schema[id].kind, Kind::Record(_)));
    if let ([(name, data_type)], true) = (columns, mapping.is_unwrapped)
        && (matches!(data_type, Type::Struct(_)) || !(mapping.resolves && is_record))
    {
        compiler.path.push(shorten(name));
        let root = if schema.is_raw_bytes() { Root::RawBytes } else { Root::Unwrapped };
        return compiler.value(schema.root(), data_type).map(root);
    }
    match compiler.value(schema.root(), &Type::Struct(columns.to_vec()))? {
        Value { branch, form: Form::Struct(row, _), .. } => Ok(Root::Wrapped(branch, row)),
        _ => Err(InvalidPayload::new("the schema is not a record")),
    }
}

struct Compiler<'a> {
    schema: &'a Schema,
    mapping: Mapping,
    warnings: &'a Warnings,
    /// The names of the enclosing fields.
    path: Vec<String>,
    budget: Budget,
}

impl Compiler<'_> {
    /// Takes the best branch that can hold the type.
    fn value(&mut self, id: NodeId, data_type: &Type) -> Result<Value, InvalidPayload> {
        let schema = self.schema;
        self.budget.spend(schema.branches(&id).len())?;
        let is_union = matches!(schema[id].kind, Kind::Union(_));
        let null_branch = schema.branches(&id).iter().position(|&branch| is_null(schema, branch));
        let null = null_branch.map(|index| {
            let mut bytes = Vec::new();
            if is_union {
                put_len(&mut bytes, index);
            }
            bytes
        });
        let mut branches = value_branches(schema, id);
        if let (Type::Struct(columns), 2..) = (data_type, branches.len())
            && let Ok(columns) = self.branch_columns(id, columns)
        {
            return Ok(Value { null, branch: None, form: Form::Struct(Row::Union(columns, null_branch), Vec::new()) });
        }
        let Some(&(_, first)) = branches.first() else {
            // Only null can be written, so a null from a column of any type can.
            let scalar = self.scalar(id, &Type::Null)?;
            return Ok(Value { null, branch: None, form: Form::Scalar(scalar) });
        };
        if self.mapping.resolves
            && *data_type == Type::String
            && branches.iter().all(|&(_, id)| is_complex(&schema[id]))
        {
            // The JSON text chooses the branch.
            return Ok(Value { null, branch: None, form: Form::Scalar(self.scalar(id, data_type)?) });
        }
        branches.sort_by_key(|&(_, branch)| {
            let is_json = self.mapping.resolves && *data_type == Type::String && is_complex(&schema[branch]);
            (!is_lossless(&schema[branch], data_type, self.mapping), is_json)
        });
        let mut error = None;
        for (index, branch) in branches {
            match self.form(branch, data_type) {
                Ok(form) => return Ok(Value { null, branch: is_union.then_some(index), form }),
                Err(failure) => error = error.or(Some(failure)),
            }
        }
        self.budget.spend(0)?;
        Err(error.unwrap_or_else(|| mismatch(&schema[first], data_type)))
    }

    /// The columns as the branches of a union; fails unless each is named for a suitable one.
    fn branch_columns(&mut self, id: NodeId, columns: &[(String, Type)]) -> Result<Vec<Column>, InvalidPayload> {
        let schema = self.schema;
        let names = NameIndex::of_branches(schema, id, self.mapping);
        let column = |(index, (name, data_type)): (usize, &(String, Type))| {
            let branch = names.find(name).ok_or_else(|| InvalidPayload::new("the union has no such branch"))?;
            let form = self.form(schema.branches(&id)[branch], data_type)?;
            Ok(Column { index, name: shorten(name), value: Value { null: None, branch: Some(branch), form } })
        };
        columns.iter().enumerate().map(column).collect()
    }

    fn form(&mut self, id: NodeId, data_type: &Type) -> Result<Form, InvalidPayload> {
        let schema = self.schema;
        let node = &schema[id];
        self.budget.spend_on(node)?;
        Ok(match (&node.kind, data_type) {
            (Kind::Record(record), Type::Struct(columns)) => Form::Struct(self.record(record, columns)?, Vec::new()),
            (Kind::Array(item), Type::Array(item_type)) => Form::Array(Box::new(self.value(*item, item_type)?)),
            (Kind::Map(item), Type::Map(_, item_type)) => {
                Form::Map(Key::Plain(None, None), Box::new(self.value(*item, item_type)?))
            }
            (Kind::Array(entry), Type::Map(key_type, item_type)) => {
                let (key, item) = map_entry(&schema[*entry]).ok_or_else(|| mismatch(node, data_type))?;
                let is_plain =
                    !self.mapping.resolves || matches!(**key_type, Type::String | Type::Integer | Type::BigInt);
                let key = match self.key(key) {
                    Some(key) if is_plain || matches!(key, Key::Plain(_, None)) => key,
                    _ if self.mapping.resolves => {
                        Key::Typed((**key_type).clone(), Box::new(self.value(key, key_type)?))
                    }
                    _ => return Err(mismatch(node, data_type)),
                };
                Form::Map(key, Box::new(self.value(item, item_type)?))
            }
            _ => Form::Scalar(self.scalar(id, data_type)?),
        })
    }

    fn scalar(&mut self, id: NodeId, data_type: &Type) -> Result<Scalar, InvalidPayload> {
        let counter = |kind| self.warnings.counter(kind, &self.path.join("."));
        let scalar = Scalar::new(self.schema, id, data_type, self.mapping, &counter);
        let scalar = scalar.ok_or_else(|| mismatch(&self.schema[id], data_type))?;
        self.budget.spend(scalar.size()).map(|()| scalar)
    }

    fn key(&self, id: NodeId) -> Option<Key> {
        let &[(index, branch)] = value_branches(self.schema, id).as_slice() else { return None };
        let integer_max = match self.schema[branch].kind {
            Kind::String => None,
            Kind::Int => Some(i32::MAX.into()),
            Kind::Long => Some(i64::MAX),
            _ => return None,
        };
        Some(Key::Plain((branch != id).then_some(index), integer_max))
    }

    fn record(&mut self, record: &Record, columns: &[(String, Type)]) -> Result<Row, InvalidPayload> {
        let names = NameIndex::of_fields(record, self.mapping);
        let mut sources = vec![None; record.fields.len()];
        for (index, (name, _)) in columns.iter().enumerate() {
            let reason = match names.find(name).map(|field| sources[field].replace(index)) {
                Some(None) => continue,
                Some(Some(other)) => format!("the column {} is written to the same field", columns[other].0),
                None => format!("the record {} has no such field", record.name.full()),
            };
            return Err(InvalidPayload::new(reason).in_field(name));
        }
        let field = |(field, source): (&avro::Field, Option<usize>)| {
            let compiled = match source {
                Some(index) => self.column(field, index, &columns[index].1).map(Field::Column),
                None => self.budget.encode_missing(self.schema, field).map(Field::Constant),
            };
            compiled.map_err(|error| error.in_field(&shorten(&field.name)))
        };
        record.fields.iter().zip(sources).map(field).collect::<Result<_, _>>().map(Row::Record)
    }

    fn column(&mut self, field: &avro::Field, index: usize, data_type: &Type) -> Result<Column, InvalidPayload> {
        self.path.push(shorten(&field.name));
        let value = self.value(field.node, data_type);
        self.path.pop();
        let mut value = value?;
        // Connect writes the default for a null that the field cannot hold.
        if value.null.is_none() && self.mapping.conventions != Conventions::Flink {
            value.null = self.budget.encode_missing(self.schema, field).ok();
        }
        Ok(Column { index, name: shorten(&field.name), value })
    }
}

/// Whether a branch holds every value of a scalar type as what it is.
fn is_lossless(node: &Node, data_type: &Type, mapping: Mapping) -> bool {
    matches!(
        (data_type, &node.kind, Meaning::of(node, mapping)),
        (Type::Integer, Kind::Int, Meaning::Plain)
            | (Type::Integer | Type::BigInt, Kind::Long, Meaning::Plain)
            | (Type::Double, Kind::Double, _)
            | (Type::String, Kind::String, _)
            | (Type::Bytes, Kind::Bytes, Meaning::Plain)
            | (Type::Date, _, Meaning::Date)
            | (Type::Time | Type::TimeMicros, _, Meaning::Time(_))
            | (Type::Timestamp | Type::TimestampMicros, _, Meaning::Timestamp(_))
    )
}

fn mismatch(node: &Node, data_type: &Type) -> InvalidPayload {
    InvalidPayload::new(format!("{} cannot be written as Avro's {node}", describe(data_type)))
}
