//! Sampled columns with a few values of another type. They keep the type of the rest where they can be
//! lenient, and are otherwise strings, so that no record is lost.

use std::collections::BTreeMap;

use leat_planner::compile::{Corrections, Definition, Dialect, keeps_original_text};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{has_word, quote_identifier};
use leat_values::expr::shorten;
use leat_values::logical::LogicalType;

use super::Context;
use super::absent_columns::list;
use super::sample::Schema;
use super::usage::Usage;

/// The columns with outliers, each with whether it is lenient.
pub(super) struct Outliers(BTreeMap<String, bool>);

impl Outliers {
    /// Gives the fields that can be lenient the type of nearly all their values.
    pub(super) fn retype(
        cx: Context<'_>,
        source: &Definition,
        schema: &Schema,
        fields: &mut [(String, LogicalType)],
    ) -> Outliers {
        let can_be_lenient = Corrections::of(cx.settings).coerces_inferred_columns && source.can_be_lenient();
        let columns = schema.profile.usual_types().into_iter().filter_map(|(name, usual)| {
            let (_, own) = fields.iter_mut().find(|field| field.0 == name)?;
            let is_lenient = can_be_lenient && !name.contains(';') && restore(own, &usual, source.dialect);
            Some((name, is_lenient))
        });
        Outliers(columns.collect())
    }

    pub(super) fn is_lenient(&self, name: &str) -> bool {
        self.0.get(name) == Some(&true)
    }

    /// Names those that a statement uses.
    pub(super) fn warnings(&self, topic: &str, usage: &Usage) -> Vec<Notice> {
        let is_used = |name: &str| match usage {
            Usage::Query { text, has_wildcard: false } => has_word(text, name),
            _ => true,
        };
        let warning = |(is_lenient, effect): (bool, &str)| {
            let names =
                Vec::from_iter(self.0.keys().filter(|name| self.is_lenient(name) == is_lenient && is_used(name)));
            names.first()?;
            let names = list(names.iter().map(|name| quote_identifier(&shorten(name))));
            let message =
                format!("in topic {topic}, a few values of {names} have another type than the rest, {effect}");
            Some(Notice::warning(Code::InferredColumns, message))
        };
        let effects = [
            (true, "and are null unless they are used as text. To keep them, CAST the column to STRING."),
            (false, "so all are read as STRING. Use TRY_CAST, or declare the type."),
        ];
        effects.into_iter().filter_map(warning).collect()
    }
}

/// Gives the scalars that outliers have made strings their usual type. Returns whether there are any.
fn restore(own: &mut LogicalType, usual: &LogicalType, dialect: Dialect) -> bool {
    match (own, usual) {
        (LogicalType::Array(own), LogicalType::Array(usual))
        | (LogicalType::Map(_, own), LogicalType::Map(_, usual)) => restore(own, usual, dialect),
        (LogicalType::Struct(own), LogicalType::Struct(usual)) => {
            own.iter_mut().zip(usual).fold(false, |any, (own, usual)| any | restore(&mut own.1, &usual.1, dialect))
        }
        (own @ LogicalType::String, _) if keeps_original_text(&usual.data_type()) => {
            *own = match usual {
                // A scalar has one coercion, so this one could not also widen.
                LogicalType::Integer => LogicalType::BigInt,
                _ if dialect == Dialect::Ksql => usual.data_type().in_millis().into(),
                _ => usual.clone(),
            };
            true
        }
        _ => false,
    }
}
