//! User-defined functions: expressions that their callers inline.
//!
//! A call is resolved in the settings of its statement, never in the catalog. Those are stored with
//! the statement, which therefore keeps its meaning when a function is replaced or dropped.

mod conversion;
mod expansion;
mod inline;
mod statement;

pub(super) use expansion::{Expansion, enter};
pub(super) use inline::compile_call;
pub use statement::FunctionAction;
pub(super) use statement::compile;

use super::{Catalog, Dialect, DialectRules, Session, postgresql, types_of};
use crate::compile::context::CompileContext;
use crate::compile::typer::ConstantResolver;
use crate::sql::{self, FunctionStatement, FunctionSyntax, Statement, StatementKind};
use leat_values::postgres::PgType;
use sqlparser::ast::DataType;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The prefix of the settings that hold the functions of a statement. `SET` does not accept them.
pub const FUNCTION_PREFIX: &str = "function.";

type Settings = BTreeMap<String, String>;

/// A function, with the settings that give its text its meaning.
#[derive(Debug, Clone, PartialEq)]
pub struct UserFunction {
    syntax: FunctionSyntax,
    settings: Settings,
}

impl UserFunction {
    /// Restores a function from its [text](Self::text) and [settings](Self::settings). `None` for
    /// any other statement.
    pub fn restore(text: &str, settings: Settings) -> Option<UserFunction> {
        match sql::parse_with(text, &types_of(&settings)).ok()?.pop()?.kind {
            StatementKind::Function(FunctionStatement::Create { function, .. }) => {
                Some(UserFunction { syntax: *function, settings })
            }
            _ => None,
        }
    }

    /// The name as it was written.
    pub fn name(&self) -> &str {
        &self.syntax.name.text
    }

    /// Such as `half(x INT) RETURNS DOUBLE`.
    pub fn signature(&self) -> &str {
        &self.syntax.signature
    }

    /// The statement that created it.
    pub fn text(&self) -> &str {
        &self.syntax.text
    }

    pub fn settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }

    /// The rules of its body, whatever those of the caller are.
    pub fn rules(&self) -> DialectRules {
        Session::from_settings(self.settings.clone()).rules(Dialect::Standard)
    }

    /// Whether a statement with these settings has this version of the function; `None` if it has none.
    pub fn is_current_in(&self, settings: &BTreeMap<String, String>) -> Option<bool> {
        let (own, other) = (&self.syntax, UserFunction::decode(settings.get(&self.setting_name())?)?);
        Some(
            (&own.signature, own.is_strict, &own.body, &self.settings)
                == (&other.syntax.signature, other.syntax.is_strict, &other.syntax.body, &other.settings),
        )
    }

    pub(super) fn is_strict(&self) -> bool {
        self.syntax.is_strict
    }

    pub(super) fn body_text(&self) -> &str {
        &self.syntax.body_text
    }

    /// The parameters as PostgreSQL's clients see them.
    pub(super) fn pg_parameters(&self) -> impl Iterator<Item = (Option<String>, PgType)> {
        self.syntax.parameters.iter().map(|(name, data_type)| {
            (
                sql::parameter_index(&name.text).is_none().then(|| name.text.to_ascii_lowercase()),
                self.pg_type(data_type),
            )
        })
    }

    pub(super) fn pg_result(&self) -> PgType {
        self.pg_type(&self.syntax.result)
    }

    fn pg_type(&self, to: &DataType) -> PgType {
        let context = &CompileContext::default();
        let rules = self.rules();
        let null =
            conversion::Conversion { to, rules, origin: &ConstantResolver(rules, context), at: self.syntax.name.at }
                .null();
        null.map_or(PgType::UNKNOWN, |null| postgresql::pg_type(&null, &ConstantResolver(rules, context)))
    }

    fn key(&self) -> String {
        self.name().to_uppercase()
    }

    fn setting_name(&self) -> String {
        format!("{FUNCTION_PREFIX}{}", self.key())
    }

    fn encode(&self) -> String {
        serde_json::json!([self.text(), self.settings]).to_string()
    }

    fn decode(setting: &str) -> Option<UserFunction> {
        let (text, settings): (String, Settings) = serde_json::from_str(setting).ok()?;
        UserFunction::restore(&text, settings)
    }
}

/// Functions by name, in any case.
#[derive(Debug, Clone, Default)]
pub struct UserFunctions(BTreeMap<String, Arc<UserFunction>>);

impl UserFunctions {
    pub fn get(&self, name: &str) -> Option<&Arc<UserFunction>> {
        self.0.get(&name.to_uppercase())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<UserFunction>> {
        self.0.values()
    }

    pub fn put(&mut self, function: Arc<UserFunction>) {
        self.0.insert(function.key(), function);
    }

    /// Makes the change of a statement.
    pub fn apply(&mut self, action: &FunctionAction) {
        match action {
            FunctionAction::Create { function, .. } => self.put(function.clone()),
            FunctionAction::Drop(function) => _ = self.0.remove(&function.key()),
            FunctionAction::ShowCreate(_) | FunctionAction::Skip(_) => {}
        }
    }

    /// The settings for the functions that a statement calls, directly or through others.
    pub fn settings_for(&self, statement: &Statement) -> BTreeMap<String, String> {
        let mut settings = Settings::new();
        if self.0.is_empty() || matches!(statement.without_explain().kind, StatementKind::Function(_)) {
            return settings;
        }
        let mut pending = Vec::from_iter(sql::called_names(&statement.text));
        while let Some(name) = pending.pop() {
            if let Some(function) = self.get(&name).filter(|it| !settings.contains_key(&it.setting_name())) {
                settings.insert(function.setting_name(), function.encode());
                pending.extend(function.syntax.calls.iter().cloned());
            }
        }
        settings
    }

    /// The functions that call one directly.
    fn callers(&self, callee: &UserFunction) -> Vec<&Arc<UserFunction>> {
        let key = callee.key();
        self.iter().filter(|it| it.syntax.calls.contains(&key) && it.key() != key).collect()
    }
}

impl Session {
    /// The session of one statement, with the functions that it calls.
    pub fn with_functions(&self, statement: &Statement, catalog: &Catalog) -> Session {
        let mut session = self.clone();
        catalog
            .functions
            .settings_for(statement)
            .iter()
            .for_each(|(name, value)| session.set(name, Some(value.as_str())));
        session
    }
}
