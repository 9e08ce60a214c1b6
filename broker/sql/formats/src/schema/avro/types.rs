//! The rules by which inference, readers and writers all relate Avro's types to SQL's.

use leat_plan::Mapping;
use leat_schema::InvalidPayload;
use leat_schema::avro::{Field, Kind, LogicalType, Name, Node, NodeId, Schema};
use leat_values::expr::shorten;
use leat_values::expr::time::DAY_MS;
use leat_values::value::Type;

use crate::schema::connect::Semantic;

/// The attribute that names a SQL type for which Avro has no logical type.
pub(super) const SQL_TYPE: &str = "leat.type";

/// The size of a reader or a writer, in types, fields and symbols. A union multiplies the size of
/// its column's type, so nested unions could make it exponential.
const PROGRAM_SIZE_MAX: usize = 200_000;

/// What a number or a sequence of bytes stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    Plain,
    /// The precision and the scale.
    Decimal(usize, usize),
    Date,
    /// The number of units in a millisecond.
    Time(i64),
    /// Like `Time`.
    Timestamp(i64),
    /// Like `Time`.
    Duration(i64),
}

impl Meaning {
    /// By the logical type, or else by the name that Connect or Debezium gives the type.
    pub(super) fn of(node: &Node, mapping: Mapping) -> Meaning {
        match node.logical_type {
            Some(LogicalType::Decimal { precision, scale }) => return Meaning::Decimal(precision, scale),
            Some(LogicalType::Date) => return Meaning::Date,
            Some(LogicalType::Time(unit)) => return Meaning::Time(unit.per_millisecond()),
            Some(LogicalType::Timestamp(unit) | LogicalType::LocalTimestamp(unit)) => {
                return Meaning::Timestamp(unit.per_millisecond());
            }
            _ => {}
        }
        let parameter = |name| node.properties.get("connect.parameters")?.get::<&str>(name)?.as_str()?.parse().ok();
        // Plans from before feature level 5 know only those of Debezium's names that have finer units.
        let name = node.properties.get("connect.name").and_then(|name| name.as_str()).unwrap_or_default();
        let is_known = mapping.resolves || name.starts_with("org.apache.kafka.");
        match (semantic(node), &node.kind) {
            (Some(Semantic::Decimal), Kind::Bytes) => parameter("scale").map_or(Meaning::Plain, |it| {
                Meaning::Decimal(parameter("connect.decimal.precision").unwrap_or(64), it)
            }),
            (Some(Semantic::Date), Kind::Int) if is_known => Meaning::Date,
            (Some(Semantic::Time(1)), Kind::Int) if is_known => Meaning::Time(1),
            (Some(Semantic::Time(units @ 2..)), Kind::Long) => Meaning::Time(units),
            (Some(Semantic::Timestamp(units)), Kind::Long) if is_known || units > 1 => Meaning::Timestamp(units),
            (Some(Semantic::Duration(units)), Kind::Long) if is_known => Meaning::Duration(units),
            (_, Kind::Long) if mapping.resolves => match node.properties.get(SQL_TYPE).and_then(|it| it.as_str()) {
                Some("INTERVAL") => Meaning::Duration(1),
                Some("INTERVAL(6)") => Meaning::Duration(1_000),
                _ => Meaning::Plain,
            },
            _ => Meaning::Plain,
        }
    }

    /// Converts an int or a long to a column; `None` if they are unrelated. A plain number is taken
    /// for milliseconds.
    pub(super) fn ratio(self, data_type: &Type) -> Option<Ratio> {
        let units = match (data_type.in_millis(), self) {
            (Type::Time, Meaning::Time(units))
            | (Type::Timestamp, Meaning::Timestamp(units))
            | (Type::Interval, Meaning::Duration(units)) => units,
            (Type::Interval, Meaning::Time(units)) if data_type.is_micros() => units,
            (Type::Integer | Type::BigInt | Type::Interval, _)
            | (Type::Date, Meaning::Date)
            | (Type::Date | Type::Time | Type::Timestamp, Meaning::Plain) => 1,
            _ => return None,
        };
        Some(Ratio::between(units, if data_type.is_micros() { 1_000 } else { 1 }))
    }

    /// Converts a time to another unit.
    pub(super) fn ratio_to(self, other: Meaning) -> Option<Ratio> {
        match (self, other) {
            (Meaning::Time(from), Meaning::Time(to))
            | (Meaning::Timestamp(from), Meaning::Timestamp(to))
            | (Meaning::Duration(from), Meaning::Duration(to)) => Some(Ratio::between(from, to)),
            (Meaning::Date, Meaning::Timestamp(to)) => Some(Ratio::between(1, DAY_MS * to)),
            _ => None,
        }
    }
}

/// Converts between units, one of which is a multiple of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ratio {
    pub(super) factor: i64,
    pub(super) divisor: i64,
}

impl Ratio {
    pub(super) const ONE: Ratio = Ratio { factor: 1, divisor: 1 };

    /// Both are the number of units in the same span of time.
    fn between(from: i64, to: i64) -> Ratio {
        Ratio { factor: (to / from).max(1), divisor: (from / to).max(1) }
    }

    pub(super) fn inverse(self) -> Ratio {
        Ratio { factor: self.divisor, divisor: self.factor }
    }

    /// Rounds down; `None` on overflow.
    #[inline]
    pub(super) fn apply(self, value: i64) -> Option<i64> {
        if self.divisor == 1 { value.checked_mul(self.factor) } else { Some(value.div_euclid(self.divisor)) }
    }
}

/// The branches of a type that are not null, with their indexes.
pub(super) fn value_branches(schema: &Schema, id: NodeId) -> Vec<(usize, NodeId)> {
    schema.branches(&id).iter().copied().enumerate().filter(|&(_, id)| !is_null(schema, id)).collect()
}

pub(super) fn is_null(schema: &Schema, id: NodeId) -> bool {
    matches!(schema[id].kind, Kind::Null)
}

pub(super) fn is_complex(node: &Node) -> bool {
    matches!(node.kind, Kind::Record(_) | Kind::Array(_) | Kind::Map(_))
}

pub(super) fn fixed_size(node: &Node) -> Option<usize> {
    if let Kind::Fixed(fixed) = &node.kind { Some(fixed.size) } else { None }
}

/// The semantic type of Connect or Debezium, unless there is a logical type.
pub(super) fn semantic(node: &Node) -> Option<Semantic> {
    let name = node.properties.get("connect.name").and_then(|name| name.as_str());
    Semantic::named(name.or(node.kind.name().map(Name::full))?).filter(|_| node.logical_type.is_none())
}

/// Whether this is Debezium's record of a scale and an unscaled value.
pub(super) fn is_variable_decimal(schema: &Schema, node: &Node) -> bool {
    let Kind::Record(record) = &node.kind else { return false };
    let [scale, value] = record.fields.as_slice() else { return false };
    semantic(node) == Some(Semantic::VariableScaleDecimal)
        && matches!((&schema[scale.node].kind, &schema[value.node].kind), (Kind::Int, Kind::Bytes))
}

/// The key and the value, if an array of this type can hold a map.
pub(super) fn map_entry(item: &Node) -> Option<(NodeId, NodeId)> {
    let Kind::Record(record) = &item.kind else { return None };
    match record.fields.as_slice() {
        [key, value] if key.name == "key" && value.name == "value" => Some((key.node, value.node)),
        _ => None,
    }
}

/// What is left of [`PROGRAM_SIZE_MAX`].
#[derive(Clone)]
pub(super) struct Budget(usize);

impl Budget {
    pub(super) fn new() -> Budget {
        Budget(PROGRAM_SIZE_MAX)
    }

    /// Once this has failed, it always does.
    pub(super) fn spend(&mut self, size: usize) -> Result<(), InvalidPayload> {
        self.0 = self.0.saturating_sub(size);
        if self.0 == 0 {
            let reason = format!("the schema expands to more than {PROGRAM_SIZE_MAX} fields: use fewer nested columns");
            return Err(InvalidPayload::new(reason));
        }
        Ok(())
    }

    /// Encodes the default of a field, or else null, and pays for it.
    pub(super) fn encode_missing(&mut self, schema: &Schema, field: &Field) -> Result<Vec<u8>, InvalidPayload> {
        let mut bytes = Vec::new();
        self.spend(1)?;
        let result = schema.encode_missing(field, &mut bytes);
        // Defaults within defaults can expand to many values that take no bytes.
        let is_nested = field.default.as_ref().is_some_and(|it| it.is_object() || it.is_array());
        self.spend(bytes.len() / 64 + if is_nested { 100 } else { 0 })?;
        result.map(|()| bytes)
    }

    /// Pays for a type with its branches, fields or symbols, but not for their types.
    pub(super) fn spend_on(&mut self, node: &Node) -> Result<(), InvalidPayload> {
        let name = |name: &String| 1 + name.len() / 64;
        let field = |field: &Field| name(&field.name) + field.aliases.iter().map(name).sum::<usize>();
        self.spend(match &node.kind {
            Kind::Record(record) => 1 + record.fields.iter().map(field).sum::<usize>(),
            Kind::Enum(enumeration) => 1 + enumeration.symbols.iter().map(name).sum::<usize>(),
            Kind::Union(branches) => 1 + branches.len(),
            _ => 1,
        })
    }
}

/// A SQL type in a message.
pub(super) fn describe(data_type: &Type) -> String {
    shorten(&data_type.to_string())
}
