//! Generates names for result columns that have no alias.

use super::rule_table::ColumnNames;
use super::scope::Scope;
use super::session::{DialectRules, Session};
use crate::sql::walk::function_name;
use sqlparser::ast;
use std::collections::{BTreeMap, BTreeSet};

/// Generates column names following the dialect's conventions.
pub(super) struct ColumnNamer {
    rules: DialectRules,
    /// The source's column names, each split into a stem and a numeric suffix.
    source_names: BTreeSet<(String, u64)>,
    /// The next numeric suffix to try for each stem.
    next_suffix: BTreeMap<String, u64>,
}

/// ksqlDB's name stem for a value that is not a field.
const KSQL_COLUMN_STEM: &str = "KSQL_COL";

impl ColumnNamer {
    pub(super) fn new(scopes: &[&Scope]) -> Option<ColumnNamer> {
        let rules = scopes.first()?.rules;
        let columns = scopes.iter().flat_map(|scope| scope.declared_columns());
        let source_names =
            columns.map(|(_, (name, _))| split_suffix(name)).map(|(name, number)| (name.to_owned(), number)).collect();
        Some(ColumnNamer { rules, source_names, next_suffix: BTreeMap::new() })
    }

    /// Generates a name for the result column at `position`. `field` is the field's name if the
    /// column selects a struct field, and `None` if it is a computed value.
    pub(super) fn name(
        &mut self,
        position: usize,
        field: Option<String>,
        expr: &ast::Expr,
        session: &Session,
    ) -> String {
        if self.rules.column_names == ColumnNames::Counter {
            return self.next_unique_name(field.as_deref().map_or(KSQL_COLUMN_STEM, |field| split_suffix(field).0));
        }
        if self.rules.column_names == ColumnNames::Function && field.is_none() {
            let name = function_name(expr).map_or_else(|| format!("col_{position}"), |name| name.to_lowercase());
            return session.generated_name(&self.next_unique_name(&name));
        }
        field.unwrap_or_else(|| match self.rules.corrections.has_dialect_names {
            true => format!("EXPR${position}"),
            false => session.generated_name(&format!("col_{position}")),
        })
    }

    fn next_unique_name(&mut self, stem: &str) -> String {
        let suffix = self.next_suffix.entry(stem.to_owned()).or_default();
        while self.source_names.contains(&(stem.to_owned(), *suffix)) {
            *suffix += 1;
        }
        *suffix += 1;
        if *suffix == 1 && stem != KSQL_COLUMN_STEM { stem.to_owned() } else { format!("{stem}_{}", *suffix - 1) }
    }
}

/// Splits a name into its stem and the number after its last underscore, or 0 if there is none.
fn split_suffix(name: &str) -> (&str, u64) {
    let stem_and_suffix = name.rsplit_once('_').and_then(|(name, number)| Some((name, number.parse().ok()?)));
    stem_and_suffix.unwrap_or((name, 0))
}

/// A name with this stem whose suffix is beyond those of the scope's columns.
pub(super) fn unused_name(stem: &str, scope: &Scope) -> String {
    let names = scope.declared_columns().map(|(_, (name, _))| split_suffix(name));
    let last_suffix = names.filter(|(other, _)| other.eq_ignore_ascii_case(stem)).map(|(_, suffix)| suffix).max();
    last_suffix.map_or_else(|| stem.to_owned(), |suffix| format!("{stem}_{}", suffix.saturating_add(1)))
}
