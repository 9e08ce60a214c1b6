//! Names that are qualified by a schema. A cluster is one database, which has any name.

use super::cursor::{Cursor, is_word};
use super::{Error, Identifier};
use leat_values::SqlState;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use std::collections::BTreeSet;

/// A namespace of relations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Schema {
    /// `pg_catalog`.
    Catalog,
    /// `public`: all topics, streams, tables and views.
    Public,
    /// `information_schema`.
    Information,
}

impl Schema {
    pub(crate) const ALL: [Schema; 3] = [Schema::Catalog, Schema::Public, Schema::Information];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Schema::Catalog => "pg_catalog",
            Schema::Public => "public",
            Schema::Information => "information_schema",
        }
    }

    pub(crate) fn of(name: &Identifier) -> Option<Schema> {
        Schema::ALL.into_iter().find(|schema| name.matches(schema.name()))
    }
}

impl Identifier {
    /// Whether its schema is another than `public`.
    pub fn has_system_schema(&self) -> bool {
        self.schema.is_some_and(|schema| schema != Schema::Public)
    }
}

/// Converts the parts of `[[database.]schema.]name`.
pub(crate) fn relation_name(parts: &[Identifier], at: Location) -> Result<Identifier, Error> {
    match parts {
        [name] => Ok(name.clone()),
        [schema, name] | [_, schema, name] if Schema::of(schema).is_some() => {
            Ok(Identifier { schema: Schema::of(schema), ..name.clone() })
        }
        _ => {
            let name = parts.iter().map(|part| part.text.as_str()).collect::<Vec<_>>().join(".");
            let error =
                Error::of(SqlState::UNDEFINED_TABLE, at, format!("the qualified name '{name}' has an unknown schema"));
            Err(error.expected("the schema public, or a name in quotes"))
        }
    }
}

impl Cursor<'_> {
    /// Consumes the name of a relation in the schema `public`.
    pub(super) fn expect_relation_name(&mut self, expected: &str) -> Result<Identifier, Error> {
        let (at, mut parts) = (self.location(), vec![self.expect_identifier(expected)?]);
        while self.consume_token(&Token::Period) {
            parts.push(self.expect_identifier(expected)?);
        }
        let name = relation_name(&parts, at).map_err(|error| error.with_state(SqlState::INVALID_SCHEMA_NAME))?;
        if name.has_system_schema() {
            return Err(Error::of(SqlState::INSUFFICIENT_PRIVILEGE, at, "only SELECT can use the system catalog"));
        }
        Ok(name)
    }
}

/// Shortens `[database.]schema.table.column` to `table.column`, if the statement reads that table by
/// that name. Otherwise, `public` can be a struct.
pub(super) fn remove_schemas_of_columns(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let token = |index: usize| tokens.get(index).map_or(&Token::EOF, |it| &it.token);
    let is_prefix = |index: usize| matches!((token(index), token(index + 1)), (Token::Word(_), Token::Period));
    let is_schema = |index: usize| {
        is_prefix(index)
            && matches!(token(index), Token::Word(word) if Schema::ALL.iter().any(|it| word.value.eq_ignore_ascii_case(it.name())))
    };
    // The number of tokens before the table, in the name that starts at an index.
    let prefix_length = |index: usize| match is_prefix(index) {
        true if is_schema(index + 2) => 4,
        true if is_schema(index) => 2,
        _ => 0,
    };
    let table_of = |index: usize| -> String {
        let words = (index..=index + prefix_length(index)).step_by(2).map(token);
        words.map(|word| word.to_string().trim_matches('"').to_lowercase() + ".").collect()
    };
    // `None` where FROM starts no list of tables, as in EXTRACT.
    let (mut tables, mut is_in_from, mut outer) = (BTreeSet::new(), Some(false), Vec::new());
    for index in 0..tokens.len() {
        match token(index) {
            Token::LParen => {
                outer.push(is_in_from);
                let is_join = index > 0 && can_precede_table(token(index - 1));
                is_in_from = is_in_from.filter(|is_in_from| *is_in_from && is_join);
            }
            Token::RParen => is_in_from = outer.pop().flatten(),
            word if is_word(word, "SELECT") => is_in_from = Some(false),
            word if is_word(word, "BY") => is_in_from = None,
            word if is_word(word, "FROM") && (index == 0 || !is_word(token(index - 1), "DISTINCT")) => {
                is_in_from = is_in_from.map(|_| true);
            }
            _ => {}
        }
        if is_in_from == Some(true) && can_precede_table(token(index)) && prefix_length(index + 1) > 0 {
            tables.insert(table_of(index + 1));
        }
    }
    if tables.is_empty() {
        return tokens;
    }
    let (mut kept, mut index) = (Vec::new(), 0);
    while index < tokens.len() {
        if is_prefix(index + prefix_length(index))
            && (index == 0 || *token(index - 1) != Token::Period)
            && tables.contains(&table_of(index))
        {
            index += prefix_length(index);
        }
        kept.push(tokens[index].clone());
        index += 1;
    }
    kept
}

fn can_precede_table(token: &Token) -> bool {
    matches!(token, Token::Comma | Token::LParen) || is_word(token, "FROM") || is_word(token, "JOIN")
}
