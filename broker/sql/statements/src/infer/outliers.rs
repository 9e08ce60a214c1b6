//! Columns with a few values of another type. A statement that computes with one gets its usual type,
//! and rejects those few records. Any other reads it as text, and so loses no record.

use std::collections::BTreeSet;

use leat_planner::compile::typed_names;
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{Statement, StatementKind, has_word, quote_identifier};
use leat_values::expr::shorten;

use super::absent_columns::list;
use super::sample::Schema;
use super::usage::has_wildcard;

/// Chooses the types of such columns, and warns of those that the statement reads as text.
pub(super) fn settle(schema: &mut Schema, topic: &str, statement: &Statement) -> Option<Notice> {
    let (mut typed, mut texts) = (None, BTreeSet::new());
    schema.profile.forget_outliers(|name, time| {
        let is_typed = typed.get_or_insert_with(|| typed_names(statement)).contains(name, time);
        texts.extend((!is_typed).then(|| name.to_owned()));
        is_typed
    });
    // Most topics have no outliers.
    typed?;
    schema.values = schema.profile.schema();
    let text = statement.text.to_lowercase();
    let lists_columns = matches!(
        statement.kind,
        StatementKind::Define(_) | StatementKind::Describe { .. } | StatementKind::ShowCreate { .. }
    );
    texts.retain(|name| lists_columns || has_wildcard(&text) || has_word(&text, name));
    texts.first()?;
    let message = format!(
        "in topic {topic}, a few values of {} have another type than the rest, so all are read and ordered as \
         STRING here. TRY_CAST converts the rest, and CREATE STREAM can declare the type.",
        list(texts.iter().map(|name| quote_identifier(&shorten(name))))
    );
    Some(Notice::warning(Code::InferredColumns, message))
}
