//! Which field of a message a column stands for. Inference, readers and writers all decide it here.

use leat_plan::{Conventions, Mapping};
use leat_schema::protobuf::{Field, Kind, Label, Message, Types, WellKnown};
use leat_values::value::Type;

use super::annotation;

#[derive(Debug, Clone, Copy)]
pub(super) enum Member<'a> {
    Field(&'a Field),
    /// A struct of the fields of the oneof with this index, of which one is not null.
    Oneof(usize),
}

/// The members of a message, or of one of its oneofs, with their names.
pub(super) fn list(message: &Message, oneof: Option<usize>, mapping: Mapping) -> Vec<(String, Member<'_>)> {
    let is_flat = mapping.conventions == Conventions::Flink;
    let oneofs = message.oneofs.iter().enumerate().filter(|_| !is_flat && oneof.is_none());
    let fields = message.fields.iter().filter(|field| is_flat || field.oneof == oneof);
    (oneofs.map(|(index, name)| (format!("{name}_{index}"), Member::Oneof(index))))
        .chain(fields.map(|field| (column_name(field, mapping).to_owned(), Member::Field(field))))
        .collect()
}

/// The names by which columns find the members of a message.
pub(in crate::schema) fn column_names(message: &Message, mapping: Mapping) -> Vec<String> {
    let in_oneofs = message.fields.iter().filter(|field| field.oneof.is_some()).map(|field| field.name.clone());
    list(message, None, mapping).into_iter().map(|(name, _)| name).chain(in_oneofs).collect()
}

fn column_name(field: &Field, mapping: Mapping) -> &str {
    field.parameter(annotation::NAME).filter(|_| mapping.resolves).unwrap_or(&field.name)
}

/// The member for a column. A field of a oneof is also found directly in its message, where ksqlDB
/// would silently read null.
pub(super) fn find<'a>(message: &'a Message, oneof: Option<usize>, name: &str, mapping: Mapping) -> Option<Member<'a>> {
    let search = |matches: &dyn Fn(&str) -> bool| {
        let fields = || message.fields.iter().filter(|it| oneof.is_none() || it.oneof == oneof);
        let field =
            fields().find(|it| matches(column_name(it, mapping))).or_else(|| fields().find(|it| matches(&it.name)));
        field.map(Member::Field).or_else(|| {
            let mut oneofs = message.oneofs.iter().enumerate();
            let index = oneofs.position(|(index, name)| matches(&format!("{name}_{index}")));
            index.filter(|_| oneof.is_none()).map(Member::Oneof)
        })
    };
    // The index in the name of a oneof changes when another is declared before it.
    let moved_oneof = || {
        let stem = name.trim_end_matches(|char: char| char.is_ascii_digit()).strip_suffix('_')?;
        let index = message.oneofs.iter().position(|other| other.eq_ignore_ascii_case(stem));
        index.filter(|_| mapping.resolves && oneof.is_none()).map(Member::Oneof)
    };
    search(&|other| other == name)
        .or_else(|| search(&|other| mapping.ignores_case && other.eq_ignore_ascii_case(name)))
        .or_else(moved_oneof)
}

/// The only field of a message that stands for the value of that field.
pub(super) fn wrapped_field(message: &Message, mapping: Mapping) -> Option<&Field> {
    let [field] = &message.fields[..] else { return None };
    let is_marked = field.label == Label::Repeated && field.parameter(annotation::WRAPPED).is_some();
    (message.well_known == Some(WellKnown::Wrapper) || mapping.resolves && is_marked).then_some(field)
}

/// The entry of a field that is a map. Connect writes maps as lists of plain messages, so it goes
/// by the names.
pub(super) fn map_entry<'a>(types: &'a Types, field: &Field) -> Option<&'a Message> {
    let entry = types.message_of(field).filter(|_| field.label == Label::Repeated)?;
    let is_entry = matches!(&entry.fields[..], [key, value] if entry.full_name.ends_with("Entry")
        && key.name == "key" && value.name == "value" && key.label != Label::Repeated
        && unwrapped_kind(types, key).is_map_key());
    (entry.is_map_entry || is_entry).then_some(entry)
}

/// The type of a field, or of the value in it if that is a wrapper.
pub(super) fn unwrapped_kind(types: &Types, field: &Field) -> Kind {
    match types.message_of(field) {
        Some(wrapper) if wrapper.well_known == Some(WellKnown::Wrapper) => wrapper.fields[0].kind,
        _ => field.kind,
    }
}

/// Whether every key of this field is a key of that SQL type. Keys of all types are stored as text.
pub(super) fn holds_key(types: &Types, field: &Field, key: &Type, mapping: Mapping) -> bool {
    let kind = unwrapped_kind(types, field);
    match key {
        Type::String => true,
        _ if kind == Kind::String => {
            mapping.resolves && annotation::logical_type(field).is_some_and(|it| it.data_type() == *key)
        }
        Type::Boolean => kind == Kind::Bool,
        Type::Integer => matches!(kind, Kind::Int32 | Kind::Sint32 | Kind::Sfixed32),
        Type::BigInt => kind.is_integer() && !matches!(kind, Kind::Uint64 | Kind::Fixed64),
        _ => false,
    }
}

/// Whether a column of this type can stand for a message with that meaning.
pub(super) fn is_logical(meaning: WellKnown, data_type: &Type, mapping: Mapping) -> bool {
    (mapping.resolves && meaning == WellKnown::Duration && matches!(data_type, Type::Interval | Type::IntervalMicros))
        || matches!(
            (meaning, data_type),
            (WellKnown::Timestamp, Type::Timestamp | Type::TimestampMicros | Type::BigInt)
                | (WellKnown::Date, Type::Date | Type::Integer | Type::BigInt)
                | (WellKnown::TimeOfDay, Type::Time | Type::TimeMicros | Type::Integer | Type::BigInt)
                | (WellKnown::Decimal, Type::Decimal(..))
        )
}

pub(super) fn mismatch(types: &Types, field: &Field, data_type: &Type) -> String {
    let label = if field.label == Label::Repeated { "repeated " } else { "" };
    format!("the schema has {label}{}, which does not match {data_type}", types.name_of(field.kind))
}
