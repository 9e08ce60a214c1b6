//! What is known about a statement before it runs.

use std::borrow::Cow;
use std::sync::Arc;

use leat_planner::compile::ResultType;
use leat_planner::sql::{self, Binding, ObjectKind, Parameters, StatementKind};
use leat_sql_runtime::Pipelines;
use leat_values::SqlState;
use leat_values::postgres::PgType;
use leat_values::value::Value;

use super::Columns;
use super::lookup::PlanCache;
use crate::Failure;

/// What a statement means for a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It only reads, and ends.
    Query,
    /// It waits for new records.
    Continuous,
    /// `INSERT INTO ... VALUES`, whose rows are written by a commit.
    Insert,
    Setting,
    /// It changes something at once.
    Change,
}

impl Kind {
    /// Only its plan shows that a `SELECT` is continuous.
    pub(super) fn of(statement: &StatementKind) -> Kind {
        match statement {
            StatementKind::InsertValues { .. } => Kind::Insert,
            StatementKind::Print(_) => Kind::Continuous,
            StatementKind::Set { .. } | StatementKind::Unset(_) | StatementKind::Variable { .. } => Kind::Setting,
            _ if crate::read_only::only_reads(statement) => Kind::Query,
            _ => Kind::Change,
        }
    }
}

/// A prepared statement.
#[derive(Debug)]
pub struct Statement {
    /// Never empty. Only a statement set has several.
    pub(super) parsed: Vec<sql::Statement>,
    pub(super) parameters: Vec<PgType>,
    pub(super) columns: Option<Columns>,
    pub(super) kind: Kind,
    /// The first column is `op`, because the query can retract rows.
    pub(super) has_op: bool,
    /// It needs the cursors and prepared statements of its `ClientInfo`.
    pub lists_session_objects: bool,
    pub(super) is_pull: bool,
    pub(super) lookup: PlanCache,
    /// The topics that it read when it was prepared.
    pub(super) topics: Vec<String>,
}

impl Statement {
    pub fn parameters(&self) -> &[PgType] {
        &self.parameters
    }

    /// `None` if it returns no rows.
    pub fn columns(&self) -> Option<&[(String, ResultType)]> {
        self.columns.as_deref()
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn text(&self) -> &str {
        &self.parsed[0].script
    }

    pub fn has_limit(&self) -> bool {
        match &self.parsed[0].kind {
            StatementKind::Select(query) => query.order_by.is_empty() && query.limit.or(query.fetch).is_some(),
            StatementKind::Print(print) => print.limit.is_some(),
            _ => false,
        }
    }

    /// An estimate of its size.
    pub fn memory_bytes(&self) -> usize {
        let columns = self.columns().unwrap_or_default();
        let names: usize = columns.iter().map(|(name, _)| name.len()).sum();
        let syntax = crate::script_memory::estimate_bytes(self.text().as_bytes()) as usize;
        syntax + size_of_val(columns) + names + 3 * size_of_val(self.parameters())
    }

    /// Whether it is a change that deletes only derived rows, and that a `DROP` or `CREATE` can reverse.
    pub fn is_reversible(&self) -> bool {
        match &self.parsed[0].kind {
            StatementKind::Define(define) => !define.or_replace,
            StatementKind::CreateAs(create) => !create.or_replace || create.is_view || create.is_materialized_view,
            StatementKind::CreateIndex { .. } | StatementKind::CreateType { .. } | StatementKind::Rename { .. } => true,
            StatementKind::Drop { kind: ObjectKind::View | ObjectKind::MaterializedView, delete_topic, .. } => {
                !delete_topic
            }
            _ => false,
        }
    }

    /// If it creates a materialized view, the statement that waits until that is filled.
    pub fn refresh_text(&self) -> Option<String> {
        let StatementKind::CreateAs(create) = &self.parsed[0].kind else { return None };
        let name = if create.name.quoted { sql::quote_identifier(&create.name.text) } else { create.name.text.clone() };
        create.is_materialized_view.then(|| format!("REFRESH MATERIALIZED VIEW public.{name}"))
    }

    /// PostgreSQL's command tag, without a count of rows.
    pub fn tag(&self) -> &'static str {
        use StatementKind as Is;
        match &self.parsed[0].kind {
            Is::Select(_) if self.parsed[0].analyzed_query().is_some() => "EXPLAIN",
            Is::Explain(_) | Is::ExplainName(_) => "EXPLAIN",
            Is::Select(_) | Is::Print(_) => "SELECT",
            Is::Show(_)
            | Is::ShowCreate { .. }
            | Is::Describe { .. }
            | Is::DescribeAll(_)
            | Is::DescribeFunction(_) => "SHOW",
            Is::InsertValues { .. } => "INSERT",
            Is::InsertSelect { .. } => "CREATE PIPELINE",
            Is::Define(it) if it.kind == ObjectKind::Stream && !it.owns_topic => "CREATE STREAM",
            Is::CreateAs(it) if it.kind == ObjectKind::Stream => "CREATE STREAM",
            Is::CreateAs(it) if it.is_materialized_view => "CREATE MATERIALIZED VIEW",
            Is::CreateAs(it) if it.is_view => "CREATE VIEW",
            Is::Define(_) | Is::CreateAs(_) => "CREATE TABLE",
            Is::CreateIndex { .. } => "CREATE INDEX",
            Is::CreateType { .. } => "CREATE TYPE",
            Is::Connector(it) if it.is_read_only() => "SHOW",
            Is::Connector(it) => it.tag(),
            Is::Function(it) => it.tag(),
            Is::AddColumns { .. } => "ALTER TABLE",
            Is::Rename { .. } => "ALTER VIEW",
            Is::Refresh(_) => "REFRESH MATERIALIZED VIEW",
            Is::Drop { kind: ObjectKind::Stream, .. } => "DROP STREAM",
            Is::Drop { kind: ObjectKind::Table, .. } => "DROP TABLE",
            Is::Drop { kind: ObjectKind::View, .. } => "DROP VIEW",
            Is::Drop { kind: ObjectKind::MaterializedView, .. } => "DROP MATERIALIZED VIEW",
            Is::Drop { kind: ObjectKind::Pipeline, .. } => "DROP PIPELINE",
            Is::DropType { .. } => "DROP TYPE",
            Is::DropSavepoint { .. } => "DROP SAVEPOINT",
            Is::Set { .. } | Is::Variable { .. } => "SET",
            Is::Unset(_) => "RESET",
            Is::Assert(_) | Is::AssertRow(_) => "ASSERT",
            Is::Pause(_) => "PAUSE",
            Is::Resume(_) | Is::AcceptLoss(_) => "RESUME",
            Is::Upgrade(_) => "UPGRADE",
            Is::Terminate(_) => "TERMINATE",
            Is::Advance { .. } => "ADVANCE",
            Is::Savepoint { .. } => "SAVEPOINT",
        }
    }

    /// The syntax tree with these values for its parameters.
    pub(super) fn bind(&self, pipelines: &Pipelines, values: Vec<Value>) -> Result<Cow<'_, [sql::Statement]>, Failure> {
        if values.len() != self.parameters.len() {
            let message =
                format!("the statement has {} parameters, but {} values", self.parameters.len(), values.len());
            return Err(Failure::of_state(SqlState::UNDEFINED_PARAMETER, message));
        }
        if values.is_empty() {
            return Ok(Cow::Borrowed(&self.parsed));
        }
        let parameters = self.typed_parameters(Binding::Values(values.into()));
        if !self.parsed[0].parameters.row_counts.is_empty() {
            let catalog = pipelines.catalog(&pipelines.server.image());
            return Ok(sql::parse_prepared(self.text(), catalog.definitions.types(), parameters)?.into());
        }
        Ok(vec![sql::Statement { parameters: Arc::new(parameters), ..self.parsed[0].clone() }].into())
    }

    /// The syntax tree for one plan that serves all values with these numbers of rows.
    pub(super) fn generic(&self, pipelines: &Pipelines, values: &[Value]) -> Option<sql::Statement> {
        let parsed = self.bind(pipelines, values.to_vec()).ok()?.into_owned().pop()?;
        Some(sql::Statement { parameters: Arc::new(self.typed_parameters(Binding::Generic)), ..parsed })
    }

    fn typed_parameters(&self, binding: Binding) -> Parameters {
        Parameters::new(self.parameters.iter().copied().map(Some).collect(), binding)
    }
}
