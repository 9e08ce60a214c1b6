//! Compiles a reader from a writer's schema, the reader's and the columns. It recurses only as
//! deeply as the columns' types nest, so a recursive schema is no special case.

use leat_plan::Mapping;
use leat_schema::InvalidPayload;
use leat_schema::avro::binary::Cursor;
use leat_schema::avro::{Field, Kind, Node, NodeId, Schema};
use leat_values::expr::shorten;
use leat_values::value::Type;

use super::json::{Object, Records};
use super::resolve::{Pair, Resolver};
use super::scalar::Scalar;
use super::skip::{Skip, SkipCompiler};
use super::sources::Level;
use super::{Form, NullBranch, Reader, Row, Value};
use crate::schema::avro::names::NameIndex;
use crate::schema::avro::types::{Budget, describe, is_complex, is_null, map_entry, value_branches};
use crate::schema::{Lineage, NamedSchema, ReadColumn};
use crate::{WarningCounter, WarningKind, Warnings};

pub(super) fn compile(
    writer: &Schema,
    reader: Option<NamedSchema<'_, Schema>>,
    lineage: Option<&Lineage>,
    columns: &[ReadColumn<'_>],
    mapping: Mapping,
    warnings: &Warnings,
) -> Result<Reader, InvalidPayload> {
    let resolver = Resolver::new(writer, reader.map_or(writer, |(schema, _)| schema), lineage);
    let mut compiler = Compiler::new(resolver, mapping, warnings, Budget::new());
    let mut root = Pair { writer: writer.root(), reader: None };
    if let Some((_, full_name)) = reader.filter(|_| mapping.resolves) {
        root.reader = compiler.reader_root(full_name)?;
    }
    let is_whole = match columns {
        [] => mapping.is_unwrapped || root.reader.is_none(),
        [column] => mapping.is_unwrapped && !compiler.is_wrapped(root, column),
        _ => false,
    };
    let row = match is_whole {
        true => Row::Steps(compiler.steps("", root, columns)?),
        false => compiler.row(root, columns, Level::Payload)?,
    };
    let raw_bytes = writer.is_raw_bytes().then(Vec::new);
    Ok(Reader { row, skipper: compiler.skips.finish(writer, compiler.objects, &mut compiler.budget)?, raw_bytes })
}

/// Splits a union of null and one other type. Any other type is returned as it is.
pub(super) fn split_nullable(schema: &Schema, id: NodeId) -> (NullBranch, NodeId) {
    match *schema.branches(&id) {
        [first, second] if is_null(schema, first) => (NullBranch::First, second),
        [first, second] if is_null(schema, second) => (NullBranch::Second, first),
        _ => (NullBranch::None, id),
    }
}

pub(super) struct Compiler<'a> {
    pub(super) resolver: Resolver<'a>,
    pub(super) mapping: Mapping,
    pub(super) warnings: &'a Warnings,
    /// The names of the enclosing columns.
    pub(super) path: Vec<String>,
    pub(super) budget: Budget,
    /// The records that are read as JSON text, and their objects.
    pub(super) records: Records<'a>,
    pub(super) objects: Vec<Object>,
    skips: SkipCompiler,
}

impl<'a> Compiler<'a> {
    fn new(resolver: Resolver<'a>, mapping: Mapping, warnings: &'a Warnings, budget: Budget) -> Compiler<'a> {
        Compiler {
            resolver,
            mapping,
            warnings,
            path: Vec::new(),
            budget,
            records: Records::default(),
            objects: Vec::new(),
            skips: SkipCompiler::default(),
        }
    }

    /// The reader's type for a payload. In a topic with several record types it may be unrelated to
    /// the writer's, to which its defaults then do not apply.
    fn reader_root(&mut self, full_name: Option<&str>) -> Result<Option<NodeId>, InvalidPayload> {
        let (writer, reader) = (self.resolver.writer, self.resolver.reader);
        let is_named = |id: &NodeId| {
            reader[*id].kind.name().zip(full_name).is_some_and(|(name, it)| name.full() == it || name.simple() == it)
        };
        let root = reader.branches(&reader.root()).iter().copied().find(is_named).unwrap_or(reader.root());
        let is_related = match writer[writer.root()].kind.name().zip(reader[root].kind.name()) {
            Some((written, read)) => self.resolver.are_related(written, read, &mut self.budget)?,
            None => true,
        };
        Ok(is_related.then_some(root))
    }

    /// Whether a column that should be the whole payload is a field of it, as others write keys.
    fn is_wrapped(&self, pair: Pair, column: &ReadColumn<'_>) -> bool {
        let (writer, reader) = (self.resolver.writer, self.resolver.reader);
        let has_field = |schema: &Schema, id: NodeId| {
            let is_record = matches!(schema[split_nullable(schema, id).1].kind, Kind::Record(_));
            (is_record || self.mapping.resolves)
                && NameIndex::of_branch_fields(schema, id, self.mapping).find(column.name).is_some()
        };
        let has_record = writer.branches(&pair.writer).iter().any(|&id| matches!(writer[id].kind, Kind::Record(_)));
        !matches!(column.data_type, Type::Struct(_))
            && has_record
            && (has_field(writer, pair.writer) || pair.reader.is_some_and(|id| has_field(reader, id)))
    }

    /// The counter for the current column, or for a field of it.
    pub(super) fn counter(&self, kind: WarningKind, field: Option<&str>) -> WarningCounter {
        let names: Vec<_> = self.path.iter().cloned().chain(field.map(shorten)).collect();
        self.warnings.counter(kind, &names.join("."))
    }

    /// The counter for a field that only the reader has. Its default is meant for earlier records;
    /// in later ones it may hide a rename.
    pub(super) fn absence_counter(&self, field: &str, has_default: bool) -> Option<WarningCounter> {
        let kind = if has_default { WarningKind::RemovedField } else { WarningKind::UnmatchedColumn };
        (!has_default || self.resolver.is_writer_newer).then(|| self.counter(kind, Some(field)))
    }

    pub(super) fn skip(&mut self, id: NodeId) -> Result<Skip, InvalidPayload> {
        self.skips.skip(self.resolver.writer, id, &mut self.budget)
    }

    /// The binary field for the default of a reader's field; `None` unless it has a valid one.
    pub(super) fn default(
        &mut self,
        field: &Field,
        compile: impl FnOnce(&mut Compiler<'a>, Pair) -> Result<Value, InvalidPayload>,
    ) -> Result<Option<Vec<u8>>, InvalidPayload> {
        let reader = self.resolver.reader;
        let Some(payload) = field.default.as_ref().and_then(|_| self.budget.encode_missing(reader, field).ok()) else {
            return self.budget.spend(0).map(|()| None);
        };
        let mut inner =
            Compiler::new(Resolver::new(reader, reader, None), self.mapping, self.warnings, self.budget.clone());
        inner.path = self.path.iter().cloned().chain([shorten(&field.name)]).collect();
        let value = compile(&mut inner, Pair { writer: field.node, reader: None });
        self.budget = inner.budget;
        let (skipper, mut out) = (inner.skips.finish(reader, inner.objects, &mut self.budget)?, Vec::new());
        let result = value.and_then(|mut value| value.read(&mut Cursor::new(&payload), &skipper, &mut out));
        self.budget.spend(out.len() / 64)?;
        Ok(result.is_ok().then_some(out))
    }

    /// A branch without a conversion fails only the records that use it, unless all are like that.
    pub(super) fn check_branches(&mut self, errors: Vec<Option<&InvalidPayload>>) -> Result<(), InvalidPayload> {
        self.budget.spend(errors.len())?;
        match errors.first() {
            Some(&Some(error)) if errors.iter().all(Option::is_some) => Err(error.clone()),
            _ => Ok(()),
        }
    }

    pub(super) fn value(&mut self, pair: Pair, data_type: &Type) -> Result<Value, InvalidPayload> {
        let schema = self.resolver.writer;
        let (null_branch, id) = split_nullable(schema, pair.writer);
        let pair = Pair { writer: id, ..pair };
        self.budget.spend_on(&schema[id])?;
        let form = match (&schema[id].kind, data_type) {
            (Kind::Null, _) => Form::Scalar(Scalar::Null),
            (_, Type::Struct(fields)) => {
                let columns =
                    fields.iter().enumerate().map(|(slot, (name, data_type))| ReadColumn { slot, name, data_type });
                Form::Struct(self.row(pair, &columns.collect::<Vec<_>>(), Level::Struct)?, vec![0..0; fields.len()])
            }
            (Kind::Union(_), _) => {
                let (mut values, names_records) = (Vec::new(), self.names_records(pair));
                for branch in self.resolver.branches(pair, &mut self.budget)? {
                    self.budget.spend_on(&schema[branch.writer])?;
                    let is_unknown = pair.reader.is_some() && branch.reader.is_none();
                    values.push(self.form(branch, data_type, names_records || is_unknown).map(Value::required));
                }
                self.check_branches(
                    value_branches(schema, id).iter().map(|&(at, _)| values[at].as_ref().err()).collect(),
                )?;
                Form::Union(values)
            }
            _ => {
                let branch = self.resolver.branches(pair, &mut self.budget)?[0];
                self.form(branch, data_type, self.names_records(pair))?
            }
        };
        Ok(Value { null_branch, form })
    }

    /// For types other than unions and STRUCTs.
    fn form(&mut self, pair: Pair, data_type: &Type, names_records: bool) -> Result<Form, InvalidPayload> {
        let schema = self.resolver.writer;
        let node = &schema[pair.writer];
        let form = match (&node.kind, data_type) {
            (Kind::Array(item), Type::Array(item_type)) => {
                Some(Form::Array(Box::new(self.value(self.resolver.items(pair, *item), item_type)?)))
            }
            (Kind::Map(item), Type::Map(key_type, item_type)) if **key_type == Type::String => {
                let item = self.value(self.resolver.items(pair, *item), item_type)?;
                Some(Form::Map(Box::new([Value::required(Form::String), item]), Vec::new()))
            }
            (Kind::Array(entry), Type::Map(key_type, item_type)) => {
                self.entries(self.resolver.items(pair, *entry), key_type, item_type)?
            }
            _ => self.conversion(pair, data_type),
        };
        match form {
            Some(form) => Ok(form),
            None if self.mapping.resolves && *data_type == Type::String && is_complex(node) => {
                self.json(pair, names_records)
            }
            None => Err(mismatch(&describe(data_type), node)),
        }
    }

    /// Reads an array of these entries as a map, if they have a key and a value.
    fn entries(&mut self, entry: Pair, key_type: &Type, item_type: &Type) -> Result<Option<Form>, InvalidPayload> {
        let schema = self.resolver.writer;
        let Some((key, item)) = map_entry(&schema[entry.writer]) else { return Ok(None) };
        let (read_key, read_item) = entry.reader.and_then(|id| map_entry(&self.resolver.reader[id])).unzip();
        let pair = Pair { writer: key, reader: read_key };
        // A map stores its keys as text.
        let key = match (key_type, &schema[split_nullable(schema, key).1].kind) {
            (Type::String, _) | (Type::Integer, Kind::Int) | (Type::BigInt, Kind::Int | Kind::Long) => {
                self.value(pair, &Type::String)?
            }
            _ if self.mapping.resolves => {
                Value::required(Form::Key(Box::new(self.value(pair, key_type)?), key_type.clone()))
            }
            _ => return Ok(None),
        };
        let item = self.value(Pair { writer: item, reader: read_item }, item_type)?;
        Ok(Some(Form::Map(Box::new([key, item]), Vec::new())))
    }
}

pub(super) fn mismatch(expected: &str, node: &Node) -> InvalidPayload {
    InvalidPayload::new(format!("expected {expected}, found Avro's {node}"))
}
