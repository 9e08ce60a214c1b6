//! Writes the inferred columns and primary key into the declaration of a table in Debezium's formats.

use leat_formats::schema::infer;
use leat_plan::{Conventions, SchemaFormat};
use leat_values::logical::LogicalType;

use super::{Fields, Part, Subjects};
use crate::compile::catalog::Definition;
use crate::compile::session::Session;
use crate::compile::source::{Options, without_columns};
use crate::notice::{Code, Notice};
use crate::sql::{self, ColumnOrigin, Error, Statement, StatementKind, column_text, quote_identifier};

/// The text of a statement with its columns, and notices about them.
type Declaration = (String, Vec<Notice>);

/// The declaration of a changelog that has at most metadata columns and computed ones.
#[derive(Debug)]
pub struct ChangelogInference<'a> {
    statement: &'a Statement,
    define: &'a sql::Define,
    /// Without columns.
    pub definition: Definition,
}

impl<'a> ChangelogInference<'a> {
    /// `None` for any other statement, and in an edition without changelog tables.
    pub fn of(statement: &'a Statement, session: &Session) -> Option<ChangelogInference<'a>> {
        let StatementKind::Define(define) = &statement.kind else { return None };
        let (definition, ..) = without_columns(define, session).ok()?;
        let has_columns = define.columns.iter().any(|it| matches!(it.origin, ColumnOrigin::Key | ColumnOrigin::Value));
        let applies = definition.is_changelog()
            && definition.connector.is_none()
            && !has_columns
            && session.corrections().has_changelog_tables;
        applies.then_some(ChangelogInference { statement, define, definition })
    }

    /// Declares these columns. `key` has the fields of the records' keys.
    ///
    /// # Errors
    /// The statement has no options.
    pub fn declare(&self, fields: &[(String, LogicalType)], key: &[String]) -> Result<Declaration, Error> {
        let name = &self.definition.name;
        let mut columns: Vec<String> = fields.iter().map(|(name, it)| column_text(name, it)).collect();
        let mut notices = Vec::new();
        if self.define.primary_key.is_empty() {
            // A transformation can add fields to the key, without which it is not unique.
            let is_column = |name: &String| fields.iter().any(|field| field.0 == *name);
            let listed = Options(&self.define.settings).get("key.fields");
            if !key.is_empty() && key.iter().all(is_column) && listed.is_none_or(|it| it == key.join(";")) {
                let key = Vec::from_iter(key.iter().map(|name| quote_identifier(name))).join(", ");
                columns.push(format!("PRIMARY KEY ({key}) NOT ENFORCED"));
            } else {
                notices.push(Notice::new(Code::Semantics, format!(
                    "The records' keys give {name} no primary key, so updates and deletions need the whole old row. \
                     Declare a PRIMARY KEY, or set REPLICA IDENTITY FULL in PostgreSQL."
                )));
            }
        }
        Ok((sql::with_columns(&self.statement.text, &[], &columns, &[])?, notices))
    }

    /// `None` unless the subject of the values has an envelope.
    pub(super) fn run<S: Subjects>(&self, subjects: &S) -> Result<Option<Declaration>, S::Error> {
        let Some(format) = self.definition.value_format.schema_format() else { return Ok(None) };
        let format = SchemaFormat { conventions: Conventions::Standard, ..format };
        let subject = |part: Part| part.subject(&self.definition.topic, part.of(&self.definition.schemas));
        let fields = |part: Part| -> Result<Fields, S::Error> {
            let inferred = subjects.latest(&subject(part))?.map(|latest| infer(format, &latest.schema, None));
            Ok(if let Some(Ok(LogicalType::Struct(fields))) = inferred { fields } else { Vec::new() })
        };
        let after = fields(Part::Value)?.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("after"));
        let Some((_, LogicalType::Struct(row))) = after else { return Ok(None) };
        // The author may have no permission for the subject of the keys.
        let key = Vec::from_iter(fields(Part::Key).unwrap_or_default().into_iter().map(|(name, _)| name));
        Ok(Some(self.declare(&row, &key)?))
    }
}
