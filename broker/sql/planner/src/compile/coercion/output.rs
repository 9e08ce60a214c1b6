//! Coercions at the end of a statement: to the types that a pipeline's subject already has, and to
//! those in which integers have always been written and shown.

use leat_plan::Field;
use leat_values::logical::LogicalType;
use leat_values::value::Type;

use super::outliers::{is_nested, of_nested};
use super::value::{Scalar, coercion_of, convert, is_empty_record};
use super::{Coercion, Conversion};
use crate::compile::catalog::Definition;
use crate::compile::logical::Hint;
use crate::compile::logical::lineage::Lineage;
use crate::compile::schemas::Part;
use crate::compile::scope::TypedExpr;
use crate::compile::{Session, TypeOrigin};
use crate::notice::{Code, Notice};

/// For the key and the value of a pipeline: a struct of the fields that its subject had before.
pub(in crate::compile) const REGISTERED_TYPES_SETTINGS: [&str; 2] = ["schema.types.key", "schema.types.value"];

/// Converts the fields of a pipeline's records.
pub(in crate::compile) struct OutputTypes<'a> {
    pub(in crate::compile) lineage: Lineage,
    pub(in crate::compile) sources: Vec<&'a Definition>,
    pub(in crate::compile) session: &'a Session,
    pub(in crate::compile) has_kafka_key: bool,
}

impl OutputTypes<'_> {
    fn registered(&self, part: Part) -> Vec<(String, Type)> {
        let text = self.session.get(REGISTERED_TYPES_SETTINGS[part as usize]).unwrap_or_default();
        if let Ok(Type::Struct(fields)) = text.parse::<LogicalType>().map(|it| it.data_type()) {
            fields
        } else {
            Vec::new()
        }
    }

    /// The positions of the values that are records without fields, and that the subject lacks.
    pub(in crate::compile) fn omitted(&self, value: &[Field]) -> Vec<usize> {
        let names = Vec::from_iter(self.registered(Part::Value).into_iter().map(|(name, _)| name));
        if names.is_empty() { Vec::new() } else { empty_records(value, &self.lineage, &names) }
    }

    /// Returns notices about the conversions.
    pub(in crate::compile) fn apply(&self, key: &mut [Field], value: &mut [Field]) -> Vec<Notice> {
        // A key has other bytes with another width, and the readers of an output widen only loaded types.
        let has_integer = |it: &Field| LogicalType::from(&it.data_type).contains(&|it| *it == LogicalType::Integer);
        let widens = key.iter().any(has_integer) || self.sources.iter().any(|it| it.type_origin > TypeOrigin::Header);
        let sums_to_decimal =
            self.sources.iter().take(1).any(|it| self.session.rules(it.dialect).has_postgres_aggregates);
        let mut notices = Vec::new();
        for (part, fields) in [(Part::Key, key), (Part::Value, value)] {
            let (registered, is_kafka_key) = (self.registered(part), part == Part::Key && self.has_kafka_key);
            let applies = |it: &Scalar<'_>| match it.coercion.conversion {
                _ if it.target.is_some() => it.suits_target(),
                Conversion::Widen => widens,
                Conversion::Signed if it.hint.is_unsigned() => it.coercion.is_preferred && is_kafka_key,
                Conversion::Signed => {
                    it.coercion.is_preferred || (it.hint.coercion() == Some(it.coercion) && !sums_to_decimal)
                }
                _ => false,
            };
            for field in fields {
                let (own, hint) =
                    (TypedExpr::new(field.expr.clone(), field.data_type.clone()), self.lineage.expr(&field.expr));
                let target = registered.iter().find(|it| it.0.eq_ignore_ascii_case(&field.name)).map(|it| &it.1);
                let Some(converted) = convert(&own, &hint, target, &applies) else { continue };
                if is_kafka_key && hint.is_unsigned() {
                    notices.push(SIGNED_KEY);
                } else if target.is_some() && converted.expr != own.expr {
                    let message = format!(
                        "'{}' is written as a {}, which its subject has. A new topic would keep its type.",
                        field.name,
                        leat_values::expr::shorten(&converted.data_type.to_string())
                    );
                    notices.push(Notice::new(Code::Compatibility, message));
                }
                (field.expr, field.data_type) = (converted.expr, converted.data_type);
            }
        }
        notices
    }
}

pub(in crate::compile) const SIGNED_KEY: Notice = Notice::constant(
    Code::RejectedRows,
    "the key format KAFKA has only signed integers, so rows with a key from 2^63 on are rejected. WITH \
     (key_format='JSON') keeps them.",
)
.labeled();

/// The positions of the values that are records without fields, and have none of these names.
pub(in crate::compile) fn empty_records(value: &[Field], lineage: &Lineage, names: &[String]) -> Vec<usize> {
    let is_omitted = |it: &Field| {
        is_empty_record(&lineage.expr(&it.expr)) && !names.iter().any(|name| name.eq_ignore_ascii_case(&it.name))
    };
    (0..value.len()).filter(|&index| is_omitted(&value[index])).collect()
}

/// The type that a client is shown: an integer for a decimal that stands for one.
pub(in crate::compile) fn shown_type(field: &Field, hint: &Hint) -> Option<Type> {
    let value = TypedExpr::new(field.expr.clone(), field.data_type.clone());
    Some(convert(&value, hint, None, &|it| it.coercion.conversion == Conversion::Signed)?.data_type)
}

/// The coercions that the readers of an output inherit, for a value at this depth of a column.
pub(in crate::compile) fn inherited(hint: &Hint, data_type: &Type, depth: usize) -> Vec<Option<Coercion>> {
    match data_type {
        _ if let Some(coercion) = hint.coercion().filter(|it| it.conversion == Conversion::Original)
            && is_nested(data_type) =>
        {
            of_nested(data_type, &coercion.weakened(), depth)
        }
        Type::Array(item) | Type::Map(_, item) => inherited(&hint.element(), item, depth + 1),
        Type::Struct(fields) => {
            fields.iter().enumerate().flat_map(|(index, it)| inherited(&hint.field(index), &it.1, depth + 1)).collect()
        }
        Type::Double if let Some(it) = hint.coercion().filter(|it| it.conversion == Conversion::Float) => {
            vec![Some(it.clone())]
        }
        scalar => {
            let coercion = coercion_of(hint, scalar).map(|(it, _)| match it.conversion {
                // A cast counts the same unit as in the pipeline's query.
                Conversion::Count(_) => Coercion { is_copied: true, ..it },
                _ => it.weakened(),
            });
            vec![coercion.filter(|it| {
                matches!(
                    it.conversion,
                    Conversion::Count(_)
                        | Conversion::Time(_)
                        | Conversion::Text
                        | Conversion::Original
                        | Conversion::Field { to: Type::String, .. }
                )
            })]
        }
    }
}
