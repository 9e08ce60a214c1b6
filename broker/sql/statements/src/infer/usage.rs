//! Decides whether a sample is enough for a statement, reads further if it is not, and reports what
//! remains a guess.

use std::collections::BTreeSet;

use leat_formats::infer::{COLUMNS_HEADER, COLUMNS_HEADER_BYTES_MAX, ValueProfile, ValueSchema};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Statement, StatementKind, has_word};
use leat_values::expr::shorten;
use leat_values::value::Type;

use super::Context;
use super::absent_columns::list;
use super::sample::{self, SAMPLE_BYTES, Schema};
use crate::ScriptError;

/// How much of a topic is read for a column that the sample does not show. It takes about a second.
const SCAN_BYTES_MAX: u64 = 128 << 20;

/// A topic of up to this size is read whole, unless a header describes it.
const SMALL_TOPIC_BYTES_MAX: u64 = 16 << 20;

/// Which columns of a topic a statement depends on.
pub(super) enum Usage {
    /// Those that its text, here in lower case, names. The text is searched because a statement may
    /// compile only with the right types. A false match costs only time.
    Query { text: String, has_wildcard: bool, reads_rows: bool },
    /// It lists all of them.
    Description,
    /// It stores all of them.
    Declaration { text: String, has_wildcard: bool },
    /// It names one that the sample lacks.
    UnknownColumn { text: String },
}

impl Usage {
    pub(super) fn of(statement: &Statement) -> Usage {
        let text = statement.text.to_lowercase();
        match statement.kind {
            StatementKind::Describe { .. } | StatementKind::ShowCreate { .. } => Usage::Description,
            StatementKind::Define(ref define) if define.input.is_some() => {
                Usage::Declaration { text, has_wildcard: true }
            }
            // The target of an `INSERT` has no room for further fields.
            StatementKind::Define(_) | StatementKind::InsertSelect { .. } => {
                Usage::Declaration { text, has_wildcard: false }
            }
            StatementKind::CreateAs(_) => Usage::Declaration { has_wildcard: has_wildcard(&text), text },
            _ => {
                let reads_rows = !matches!(statement.kind, StatementKind::InsertValues { .. });
                Usage::Query { has_wildcard: has_wildcard(&text), text, reads_rows }
            }
        }
    }

    /// The schema of a topic, as [`sample::schema_of`] returns it, and notices about its guesses.
    pub(super) async fn schema_of(&self, cx: Context<'_>, topic: &str) -> Result<Option<InferredSchema>, ScriptError> {
        let Some(mut schema) = sample::schema_of(cx, topic, SAMPLE_BYTES).await? else { return Ok(None) };
        if !matches!(schema.values, ValueSchema::Objects(_)) {
            // The column may be one of a rare record type.
            if matches!(self, Usage::UnknownColumn { .. })
                && schema.registered[1].is_framed()
                && !schema.extent.is_whole
            {
                schema = sample::scan(cx, topic, schema, SCAN_BYTES_MAX).await?;
            }
            return Ok(Some(InferredSchema { schema, notices: Vec::new() }));
        }
        let is_small = !schema.profile.is_described() && schema.topic_bytes <= SMALL_TOPIC_BYTES_MAX;
        let mut widened = None;
        if !schema.extent.is_whole && self.needs_scan(&schema) {
            let scanned = sample::scan(cx, topic, schema.clone(), SCAN_BYTES_MAX).await?;
            widened = self.widening_notice(topic, &schema, &scanned).filter(|_| !is_small);
            schema = Schema { rare_times: self.rare_times(&schema, &scanned), ..scanned };
        } else if !schema.extent.is_whole && is_small && !matches!(self, Usage::Query { reads_rows: false, .. }) {
            // The size is an estimate.
            let mut scanned = sample::scan(cx, topic, schema.clone(), 2 * SMALL_TOPIC_BYTES_MAX).await?;
            // A rare field that nobody asks for could turn a struct into a map.
            if !self.expands_unknown_fields(&schema) {
                scanned.profile.restrict_to(&schema.profile);
                (scanned.values, scanned.extent) = (scanned.profile.schema(), schema.extent);
            }
            schema = Schema { rare_times: self.rare_times(&schema, &scanned), ..scanned };
        }
        let notices = self.notices(topic, &schema).into_iter().chain(widened).collect();
        Ok(Some(InferredSchema { notices, schema }))
    }

    /// Whether the statement depends on a column that a partial sample does not show.
    fn needs_scan(&self, schema: &Schema) -> bool {
        let untyped = schema.profile.untyped_fields();
        match self {
            Usage::Query { text, .. } => untyped.iter().any(|field| has_word(text, field)),
            Usage::Description | Usage::Declaration { .. } => !untyped.is_empty(),
            Usage::UnknownColumn { .. } => true,
        }
    }

    /// The fields that are times only outside the sample, and that the statement does not name.
    fn rare_times(&self, sampled: &Schema, scanned: &Schema) -> BTreeSet<String> {
        let times = |schema: &Schema| match &schema.values {
            ValueSchema::Objects(fields) => {
                let times = fields.iter().filter(|(_, it)| it.is_timestamp() || *it == Type::Date);
                times.map(|(name, _)| name.clone()).collect()
            }
            _ => BTreeSet::new(),
        };
        let text = match self {
            Usage::Query { text, .. } | Usage::Declaration { text, .. } | Usage::UnknownColumn { text } => text,
            Usage::Description => "",
        };
        let mut rare = &times(scanned) - &times(sampled);
        rare.retain(|field| !has_name(text, field));
        rare
    }

    /// Whether the statement can use a column. A word in a string is no name.
    pub(super) fn names(&self, column: &str) -> bool {
        match self {
            Usage::Query { text, has_wildcard: false, .. } => column.contains('\'') || has_name(text, column),
            _ => true,
        }
    }

    /// For the columns that have another type than in the statements for which the sample is enough.
    fn widening_notice(&self, topic: &str, sampled: &Schema, scanned: &Schema) -> Option<Notice> {
        let (ValueSchema::Objects(before), ValueSchema::Objects(after)) = (&sampled.values, &scanned.values) else {
            return None;
        };
        // A string is a field without values, or has outliers, which get their own warning.
        let is_scalar = |it: &Type| !matches!(it, Type::String | Type::Array(_) | Type::Map(..) | Type::Struct(_));
        let widened = before
            .iter()
            .zip(after)
            .filter(|((name, old), (_, new))| old != new && is_scalar(old) && is_scalar(new) && self.names(name));
        let widened = list(widened.map(|(_, (name, new))| format!("{} {new}", sql::quote_identifier(&shorten(name)))));
        let message = format!(
            "records outside the sample of topic {topic} need wider types, which other statements may not get: \
             {widened}. CREATE STREAM can declare them."
        );
        (!widened.is_empty()).then(|| Notice::warning(Code::InferredColumns, message))
    }

    /// Whether the statement has a `*`, and no header has listed the fields.
    fn expands_unknown_fields(&self, schema: &Schema) -> bool {
        matches!(self, Usage::Query { has_wildcard: true, .. } | Usage::Declaration { has_wildcard: true, .. })
            && !schema.profile.is_described()
    }

    /// Says where the types that headers declare do not hold for all records.
    fn header_notices(&self, topic: &str, profile: &ValueProfile) -> Vec<Notice> {
        let (mut conflicts, mut notices) = (profile.conflicts(), Vec::new());
        if profile.has_oversized_header {
            notices.push(Notice::new(
                Code::InferredColumns,
                format!(
                    "A {COLUMNS_HEADER} header in topic {topic} exceeds the limit of {} KiB, so its types are \
                     ignored. CREATE STREAM can declare them.",
                    COLUMNS_HEADER_BYTES_MAX >> 10
                ),
            ));
        }
        conflicts.retain(|(name, _)| self.names(name));
        if !conflicts.is_empty() {
            let columns = conflicts.iter().map(|(name, declared)| {
                format!("{} {}", sql::quote_identifier(&shorten(name)), shorten(&declared.to_string()))
            });
            notices.push(Notice::new(
                Code::InferredColumns,
                format!(
                    "Only some records of topic {topic} were written with these types: {}. The others may have \
                     another encoding, unit or precision, and are not converted. DESCRIBE shows how all are read. \
                     Load the files again with `leat load --replace`, or into separate topics.",
                    list(columns)
                ),
            ));
        }
        notices
    }

    fn notices(&self, topic: &str, schema: &Schema) -> Vec<Notice> {
        let (extent, expands) = (schema.extent, self.expands_unknown_fields(schema));
        let mut notices = self.header_notices(topic, &schema.profile);
        // Only later records can contradict a whole topic.
        if extent.is_whole && !matches!(self, Usage::Declaration { .. }) {
            return notices;
        }
        let mut untyped = schema.profile.untyped_fields();
        if let Usage::Query { text, .. } = self {
            untyped.retain(|field| expands || has_word(text, field));
        }
        if !untyped.is_empty() {
            notices.push(Notice::new(
                Code::InferredColumns,
                format!(
                    "These fields have no value in {extent} of topic {topic}, so their values are read as STRING: {}. \
                     CREATE STREAM can declare another type.",
                    list(untyped.iter().map(|field| sql::quote_identifier(&shorten(field))))
                ),
            ));
        }
        let may_lack_fields = match self {
            Usage::UnknownColumn { .. } => true,
            _ => expands && !extent.is_whole && schema.profile.has_varying_fields(),
        };
        if may_lack_fields {
            notices.push(Notice::new(
                Code::InferredColumns,
                format!(
                    "The columns of topic {topic} are the fields in {extent}, and other records may have more. CREATE \
                     STREAM can declare them."
                ),
            ));
        }
        notices
    }
}

/// A schema, with the notices that a statement has to send if it uses it.
pub(super) struct InferredSchema {
    pub(super) schema: Schema,
    pub(super) notices: Vec<Notice>,
}

/// Whether a word occurs outside the strings of a statement. A comment can hide where those are.
fn has_name(text: &str, name: &str) -> bool {
    match text.contains("--") || text.contains("/*") || name.contains('\'') {
        true => has_word(text, name),
        false => text.split('\'').step_by(2).any(|code| has_word(code, name)),
    }
}

/// Whether a `*` stands for columns, unlike that of a product or of `COUNT(*)`.
fn has_wildcard(text: &str) -> bool {
    let precedes_wildcard =
        |before: &str| ["select", "distinct", "all", ",", ".", "->", "*/"].iter().any(|end| before.ends_with(end));
    text.match_indices('*').any(|(at, _)| precedes_wildcard(text[..at].trim_end()))
}
