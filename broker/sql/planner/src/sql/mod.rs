//! Parses SQL into statements.
//!
//! This module extracts the streaming clauses from the tokens, and `sqlparser` parses the rest of a
//! `SELECT`. Tokens keep their positions, so errors point into the original text.

mod alter;
mod assert;
mod connector;
mod create;
mod create_table;
mod cursor;
mod depth;
mod dialect;
mod error;
mod flat;
mod frame_exclusion;
mod from;
mod function;
mod group_window;
mod hint;
mod insert;
mod join;
mod json;
mod limit;
mod match_recognize;
mod names;
mod nested;
mod operators;
mod parameters;
mod predicates;
mod query;
mod rename;
mod render;
mod row_pattern;
mod schema;
mod script;
mod secrets;
mod select;
mod show;
mod statement;
mod synonyms;
mod temporary;
mod types;
mod values;
mod variables;
pub(crate) mod walk;
mod window;

pub use alter::{add_columns, as_replacement};
pub use connector::ConnectorStatement;
pub use create::COLUMNS_MAX;
pub(crate) use create::connector_with_query;
pub(crate) use dialect::{balanced_tree, plain_call};
pub(crate) use error::ErrorKind;
pub use error::{Error, nearest};
pub use flat::JoinClause;
pub(crate) use frame_exclusion::take_exclusion;
pub(crate) use from::{TABLE_FUNCTION, cross_join};
pub(crate) use function::called_names;
pub use function::{FunctionStatement, FunctionSyntax};
pub use hint::{Hint, HintKind};
pub use match_recognize::MatchClause;
pub(crate) use match_recognize::SkipClause;
pub use names::has_word;
pub(crate) use parameters::parameter_index;
pub use parameters::{Binding, Parameters};
pub use query::{
    AsOf, CommonTable, FromClause, Join, NamedShapes, Query, SetOperation, SetOperator, TableKind, TableReference,
    WindowClause, Within,
};
pub use rename::with_renamed;
pub(crate) use render::with_columns;
pub use render::{column_text, options_text, quote_identifier, split_query, with_options, with_physical_columns};
pub(crate) use row_pattern::variable_name;
pub use schema::Schema;
pub(crate) use schema::relation_name;
pub(crate) use script::view_query;
pub use script::{parse, parse_prepared, parse_with, with_start_from};
pub use secrets::{REDACTED, is_secret, redact};
pub(crate) use select::{interval_months, interval_ms, to_identifier};
pub use statement::{
    Assert, AssertRow, AssertTarget, ColumnDef, ColumnOrigin, CreateAs, Define, Identifier, ObjectKind, Print, Setting,
    Show, Statement, StatementKind, Types,
};
pub(crate) use types::parse_type_name;
pub use types::{TypeName, parse_logical_type, parse_type};
pub use variables::expand;

#[cfg(test)]
mod tests;
