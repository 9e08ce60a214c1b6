//! Sampled columns with a few values of another type. They are strings, so that no record is lost.

use leat_planner::compile::Corrections;
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{has_word, quote_identifier};
use leat_values::expr::shorten;
use serde_json::Value as Json;

use super::Context;
use super::absent_columns::list;
use super::sample::Schema;
use super::usage::Usage;

/// The setting is stored in the metadata.
const SETTING_BYTES_MAX: usize = 64 << 10;

/// The value of [`leat_planner::compile::USUAL_TYPES_SETTING`], if a stream gets one.
pub(super) fn setting(cx: Context<'_>, schema: &Schema) -> Option<String> {
    let types = schema.profile.usual_types();
    types.first().filter(|_| Corrections::of(cx.settings).coerces_inferred_columns)?;
    let object: Json = types.into_iter().map(|(name, usual)| (name, usual.to_string())).collect();
    Some(object.to_string()).filter(|text| text.len() <= SETTING_BYTES_MAX)
}

/// Names those that a statement uses. With `converts`, their stream has the [`setting`].
pub(super) fn warning(schema: &Schema, topic: &str, usage: &Usage, converts: bool) -> Option<Notice> {
    let mut types = schema.profile.usual_types();
    if let Usage::Query { text, has_wildcard: false } = usage {
        types.retain(|(name, _)| has_word(text, name));
    }
    types.first()?;
    let effect = if converts { " Those few count as null where they are converted implicitly." } else { "" };
    let message = format!(
        "in topic {topic}, a few values of {} have another type than the rest, so all are returned and sorted as \
         STRING.{effect} Use TRY_CAST, or declare the type with CREATE STREAM.",
        list(types.iter().map(|(name, _)| quote_identifier(&shorten(name))))
    );
    Some(Notice::warning(Code::InferredColumns, message))
}
