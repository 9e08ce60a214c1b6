//! Infers SQL types from a schema.

use std::collections::{HashMap, HashSet};

use leat_plan::{Conventions, Mapping};
use leat_schema::InvalidPayload;
use leat_schema::avro::{self, Kind, Node, NodeId, Schema};
use leat_values::decimal::{DIGITS_MAX, WIDE_SCALE};
use leat_values::expr::shorten;
use leat_values::logical::LogicalType;

use super::names::{NameIndex, branch_name, column_name, qualified_branch_name};
use super::types::{Meaning, SQL_TYPE, is_complex, is_variable_decimal, map_entry, semantic, value_branches};
use crate::schema::connect::Semantic;

/// The size and the nesting of an inferred type, which repeats a shared record at each use.
const TYPES_MAX: usize = 10_000;
const DEPTH_MAX: usize = 32;

/// The nesting of SQL types that a statement can declare.
const DECLARED_DEPTH_MAX: usize = 16;

/// The SQL type of a whole payload. With [`Mapping::resolves`], a field that is recursive, or too
/// deep for a type of limited size, is JSON text.
///
/// # Errors
/// The schema is recursive or too large, or SQL lacks a type for one of its fields.
pub(crate) fn infer(schema: &Schema, mapping: Mapping) -> Result<LogicalType, String> {
    Ok(run(schema, mapping)?.0)
}

fn run(schema: &Schema, mapping: Mapping) -> Result<(LogicalType, Vec<String>), String> {
    let mut inference = Inference {
        schema,
        mapping,
        enclosing: Vec::new(),
        nanos: Vec::new(),
        size: 0,
        text_depth: DECLARED_DEPTH_MAX,
    };
    loop {
        match inference.data_type(schema.root()) {
            Err(_) if mapping.resolves && inference.size > TYPES_MAX && inference.text_depth > 1 => {
                inference = Inference {
                    enclosing: Vec::new(),
                    nanos: Vec::new(),
                    size: 0,
                    text_depth: inference.text_depth - 1,
                    ..inference
                };
            }
            result => {
                return result
                    .map(|it| (it, inference.nanos))
                    .map_err(|error| format!("{error}; declare the columns instead"));
            }
        }
    }
}

struct Inference<'a> {
    schema: &'a Schema,
    mapping: Mapping,
    enclosing: Vec<NodeId>,
    /// The paths of the times in nanoseconds. Each field prepends its name when it is complete.
    nanos: Vec<String>,
    size: usize,
    /// From this depth on, nested types are text.
    text_depth: usize,
}

impl Inference<'_> {
    fn data_type(&mut self, id: NodeId) -> Result<LogicalType, InvalidPayload> {
        let (schema, is_standard) = (self.schema, self.mapping.conventions == Conventions::Standard);
        let node = &schema[id];
        let branches = value_branches(schema, id);
        if let (Kind::Union(_), &[(_, branch)]) = (&node.kind, branches.as_slice()) {
            return self.data_type(branch);
        }
        self.size += 1;
        if self.size > TYPES_MAX || self.enclosing.len() > DEPTH_MAX {
            let reason = format!("the schema expands to more than {TYPES_MAX} fields or {DEPTH_MAX} levels");
            return Err(InvalidPayload::new(reason));
        }
        if self.mapping.resolves && self.is_text(id) {
            return Ok(if is_standard && is_complex(node) { LogicalType::Json } else { LogicalType::String });
        }
        if self.enclosing.contains(&id) {
            return Err(InvalidPayload::new(format!("the {node} is recursive, which no SQL type is")));
        }
        self.enclosing.push(id);
        self.nanos.extend(counts_nanos(node, self.mapping).then(String::new));
        let data_type = match &node.kind {
            _ if is_standard && is_variable_decimal(schema, node) => Semantic::VariableScaleDecimal.data_type().into(),
            Kind::Record(record) => {
                let name =
                    |field: &avro::Field| if is_standard { column_name(field).to_owned() } else { field.name.clone() };
                self.fields(record.fields.iter().map(|it| (name(it), it.node)).collect())?
            }
            Kind::Union(_) if !branches.is_empty() => self.union(id, &branches)?,
            Kind::Array(item) => self.array(*item)?,
            Kind::Map(item) => LogicalType::string_keyed_map(self.data_type(*item)?),
            _ if is_standard => standard_type(node, self.mapping),
            _ => plain_type(node, self.mapping)
                .ok_or_else(|| InvalidPayload::new(format!("a DECIMAL's scale is at most {DIGITS_MAX}")))?,
        };
        self.enclosing.pop();
        Ok(data_type)
    }

    fn is_text(&self, id: NodeId) -> bool {
        let Some(&parent) = self.enclosing.last() else { return false };
        let node = &self.schema[id];
        // A STRUCT needs a field, but a branch without fields must differ from the others.
        let is_empty = matches!(&node.kind, Kind::Record(record) if record.fields.is_empty())
            && (self.mapping.conventions == Conventions::Standard
                || matches!(self.schema[parent].kind, Kind::Union(_)));
        let is_nested = is_complex(node) || matches!(node.kind, Kind::Union(_));
        is_empty || (is_nested && self.enclosing.len() >= self.text_depth) || (is_complex(node) && self.recurs(id))
    }

    /// Whether a type is an enclosing record, or a collection that can hold one.
    fn recurs(&self, id: NodeId) -> bool {
        match &self.schema[id].kind {
            Kind::Array(item) | Kind::Map(item) => self.schema.branches(item).iter().any(|&branch| self.recurs(branch)),
            _ => self.enclosing.contains(&id),
        }
    }

    fn array(&mut self, item: NodeId) -> Result<LogicalType, InvalidPayload> {
        let schema = self.schema;
        if let Some((key, value)) = map_entry(&schema[item]).filter(|_| is_marked_as_entry(&schema[item])) {
            let key = match self.data_type(key)? {
                LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_) => None,
                LogicalType::Bytes | LogicalType::Binary(_) => None,
                key if self.mapping.conventions == Conventions::Standard => Some(key),
                LogicalType::String | LogicalType::Integer | LogicalType::BigInt => Some(LogicalType::String),
                _ => None,
            };
            if let Some(key) = key {
                return Ok(LogicalType::Map(Box::new(key), Box::new(self.data_type(value)?)));
            }
        }
        Ok(LogicalType::Array(Box::new(self.data_type(item)?)))
    }

    fn union(&mut self, id: NodeId, branches: &[(usize, NodeId)]) -> Result<LogicalType, InvalidPayload> {
        let (schema, mapping) = (self.schema, self.mapping);
        // The reader takes a column of a payload for a field, if there is one. ksqlDB's are in upper case.
        let ignores_case = mapping.ignores_case || (mapping.resolves && mapping.conventions == Conventions::Ksql);
        let is_payload = id == schema.root() && !mapping.is_unwrapped;
        let field_names =
            is_payload.then(|| NameIndex::of_branch_fields(schema, id, Mapping { ignores_case, ..mapping }));
        let mut counts = HashMap::<&str, usize>::new();
        branches.iter().for_each(|&(_, id)| *counts.entry(branch_name(&schema[id])).or_default() += 1);
        let (mut fields, mut names) = (Vec::new(), HashSet::new());
        for &(_, branch) in branches {
            let is_field = |name: &str| field_names.as_ref().is_some_and(|it| it.find(name).is_some());
            let name = match branch_name(&schema[branch]) {
                name if mapping.resolves && (counts[name] > 1 || is_field(name)) => {
                    qualified_branch_name(&schema[branch])
                }
                name => name.to_owned(),
            };
            if is_field(&name) {
                let reason =
                    format!("{} is both a branch of the union and a field of one of its records", shorten(&name));
                return Err(InvalidPayload::new(reason));
            }
            if !names.insert(name.clone()) {
                return Err(InvalidPayload::new(format!("two branches of the union are named {name}")));
            }
            fields.push((name, branch));
        }
        self.fields(fields)
    }

    fn fields(&mut self, fields: Vec<(String, NodeId)>) -> Result<LogicalType, InvalidPayload> {
        let field = |(name, id): (String, NodeId)| {
            self.size += name.len() / 256;
            let first = self.nanos.len();
            let data_type = self.data_type(id).map_err(|error| error.in_field(&shorten(&name)))?;
            self.nanos[first..].iter_mut().for_each(|path| *path = format!(".{}{path}", shorten(&name)));
            Ok((name, data_type))
        };
        fields.into_iter().map(field).collect::<Result<_, _>>().map(LogicalType::Struct)
    }
}

/// Whether Connect wrote this record as the entry of a map.
fn is_marked_as_entry(item: &Node) -> bool {
    item.properties.get("connect.internal.type").is_some_and(|it| it == "MapEntry")
        || item.kind.name().is_some_and(|name| name.full() == "io.confluent.connect.avro.MapEntry")
}

/// The type of a scalar in ksqlDB and Flink.
fn plain_type(node: &Node, mapping: Mapping) -> Option<LogicalType> {
    // ksqlDB leaves units finer than a millisecond as numbers, and does not know Debezium's types.
    let is_ksql = mapping.conventions == Conventions::Ksql;
    let has_micros = mapping.resolves && !is_ksql;
    Some(match (Meaning::of(node, Mapping { resolves: has_micros, ..mapping }), &node.kind) {
        // Connect's default precision is 64. A value that needs over 38 digits fails when read.
        (Meaning::Decimal(precision, scale), _) => LogicalType::Decimal(
            precision.max(scale).clamp(1, DIGITS_MAX.into()) as u8,
            u8::try_from(scale).ok().filter(|&scale| scale <= DIGITS_MAX)?,
        ),
        (Meaning::Date, _) => LogicalType::Date,
        (Meaning::Time(2..), _) if has_micros => LogicalType::TimeMicros,
        (Meaning::Timestamp(2..), _) if has_micros => LogicalType::TimestampMicros,
        (Meaning::Time(units), _) if units == 1 || !is_ksql => LogicalType::Time,
        (Meaning::Timestamp(units), _) if units == 1 || !is_ksql => LogicalType::Timestamp,
        (Meaning::Duration(1), _) if mapping.conventions == Conventions::Standard => LogicalType::Interval,
        (Meaning::Duration(_), _) if mapping.conventions == Conventions::Standard => LogicalType::IntervalMicros,
        (_, Kind::Boolean) => LogicalType::Boolean,
        (_, Kind::Int) => LogicalType::Integer,
        (_, Kind::Long) => LogicalType::BigInt,
        (_, Kind::Float | Kind::Double) => LogicalType::Double,
        (_, Kind::Bytes | Kind::Fixed(_)) => LogicalType::Bytes,
        // Strings, enums, and fields that are always null.
        _ => LogicalType::String,
    })
}

fn standard_type(node: &Node, mapping: Mapping) -> LogicalType {
    let plain = plain_type(node, mapping).unwrap_or(LogicalType::String);
    let attribute = |name: &str| node.properties.get(name).and_then(|it| it.as_str()).unwrap_or_default();
    if let Ok(named) = attribute(SQL_TYPE).parse::<LogicalType>()
        && named.data_type() == plain.data_type()
    {
        return named;
    }
    let is_local = matches!(node.logical_type, Some(avro::LogicalType::LocalTimestamp(_)));
    let is_wide = matches!(Meaning::of(node, mapping), Meaning::Decimal(digits, _) if digits > usize::from(DIGITS_MAX));
    match (plain, &node.kind, semantic(node)) {
        _ if node.logical_type == Some(avro::LogicalType::Uuid) => LogicalType::Uuid,
        // Too few digits would be left before the point.
        (LogicalType::Decimal(_, scale), ..) if is_wide && scale > WIDE_SCALE => LogicalType::String,
        (LogicalType::Timestamp, ..) if is_local => LogicalType::LocalTimestamp,
        (LogicalType::TimestampMicros, ..) if is_local => LogicalType::LocalTimestampMicros,
        (LogicalType::Integer, ..) if attribute("connect.type") == "int8" => LogicalType::TinyInt,
        (LogicalType::Integer, ..) if attribute("connect.type") == "int16" => LogicalType::SmallInt,
        (LogicalType::Bytes, Kind::Fixed(fixed), _) if fixed.size > 0 => LogicalType::Binary(fixed.size as u32),
        (_, Kind::Float, _) => LogicalType::Float,
        (_, Kind::String, Some(Semantic::Uuid)) => LogicalType::Uuid,
        (_, Kind::String, Some(Semantic::Json)) => LogicalType::Json,
        (_, Kind::String, Some(semantic)) => semantic.data_type().into(),
        (plain, ..) => plain,
    }
}

/// The paths, such as `$.span.start`, of the inferred times that count nanoseconds.
pub(crate) fn nanosecond_fields(schema: &Schema, mapping: Mapping) -> Vec<String> {
    let has_nanos = schema.nodes().iter().any(|node| counts_nanos(node, mapping));
    has_nanos
        .then(|| run(schema, mapping).ok())
        .flatten()
        .map_or_else(Vec::new, |(_, nanos)| nanos.iter().map(|it| format!("${it}")).collect())
}

fn counts_nanos(node: &Node, mapping: Mapping) -> bool {
    matches!(
        Meaning::of(node, mapping),
        Meaning::Time(1_001..) | Meaning::Timestamp(1_001..) | Meaning::Duration(1_001..)
    )
}
