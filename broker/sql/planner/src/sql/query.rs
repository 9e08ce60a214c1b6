//! The syntax tree of a query.

use super::{Error, Hint, Identifier, MatchClause};
use leat_plan::graph::JoinKind;
use leat_plan::{Emit, StartPosition, Window};
use sqlparser::ast::{self, Expr, OrderByExpr, Select};
use sqlparser::tokenizer::Location;
use std::sync::Arc;

/// A `SELECT` with its streaming clauses. A set operation is a `SELECT *` from its result.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// `WITH`.
    pub with: Vec<CommonTable>,
    /// The clauses of standard SQL, without `FROM`. A subquery in an expression is a placeholder;
    /// see [`Query::subquery`].
    pub select: Box<Select>,
    /// `FROM`; none for `SELECT 1 + 1`.
    pub from: Option<FromClause>,
    /// The queries in parentheses.
    pub subqueries: Vec<Arc<Query>>,
    /// `WINDOW TUMBLING (...)`, or a window in `GROUP BY`.
    pub window: Option<WindowClause>,
    /// `PARTITION BY`.
    pub partition_by: Vec<Expr>,
    /// `EMIT ...`.
    pub emit: Option<(Emit, Location)>,
    /// At least one function call has an `OVER` clause.
    pub has_over: bool,
    /// `GRACE PERIOD` within an `OVER` or `WINDOW name AS (...)`.
    pub grace_ms: Option<i64>,
    /// `ORDER BY`.
    pub order_by: Vec<OrderByExpr>,
    /// `OFFSET n`.
    pub offset: u64,
    /// `LIMIT n`.
    pub limit: Option<u64>,
    /// `FETCH FIRST n ROWS ONLY`.
    pub fetch: Option<u64>,
    /// `WITH TIES` in place of `ONLY`.
    pub with_ties: bool,
    /// `START FROM ...`.
    pub start: Option<StartPosition>,
    /// `AT LEAST OFFSET partition:offset, ...`: the offsets that a pull query's table must have
    /// processed.
    pub min_offsets: Vec<(i32, i64)>,
    /// The hints that do not follow the name of a table.
    pub hints: Vec<Hint>,
    /// A clause that has no meaning in Leat. Semantics versions 1 and 2 ignore it, so it is not a
    /// syntax error.
    pub unsupported_clause: Option<&'static str>,
    /// Syntax of this query that the editions before release 0.4.0 lack.
    pub extended_form: Option<&'static str>,
    /// Its location in the script.
    pub at: Location,
}

impl Query {
    /// The query that a placeholder in an expression stands for.
    pub fn subquery(&self, placeholder: &ast::Query) -> Option<&Arc<Query>> {
        self.subqueries.get(placeholder_index(placeholder)?)
    }
}

/// The `n` of the placeholder `(SELECT n)`.
pub(super) fn placeholder_index(placeholder: &ast::Query) -> Option<usize> {
    placeholder.body.as_select()?.projection.first()?.to_string().parse().ok()
}

/// `name [(columns)] AS (query)` in `WITH`.
#[derive(Debug, Clone, PartialEq)]
pub struct CommonTable {
    /// Its name.
    pub name: Identifier,
    /// The names of its columns; empty for those of the query.
    pub columns: Vec<Identifier>,
    /// Its query.
    pub query: Arc<Query>,
    /// It is in `WITH RECURSIVE`, and reads itself.
    pub is_recursive: bool,
}

impl CommonTable {
    pub(crate) fn is_named(&self, name: &Identifier) -> bool {
        name.schema.is_none() && name.matches(&self.name.text)
    }
}

/// Tables, joined from left to right.
#[derive(Debug, Clone, PartialEq)]
pub struct FromClause {
    /// The leftmost table.
    pub first: TableReference,
    /// The other tables. A comma is an inner join without a condition.
    pub joins: Vec<Join>,
}

/// A table in `FROM`.
#[derive(Debug, Clone, PartialEq)]
pub struct TableReference {
    /// Where its rows come from.
    pub kind: TableKind,
    /// `AS alias`.
    pub alias: Option<Identifier>,
    /// `AS alias (columns)`.
    pub columns: Vec<Identifier>,
    /// Its location in the script.
    pub at: Location,
}

/// Where the rows of a table in `FROM` come from.
#[derive(Debug, Clone, PartialEq)]
pub enum TableKind {
    /// A stream, table, view or common table, and the hints after it.
    Named(Identifier, Vec<Hint>),
    /// `(SELECT ...)`.
    Subquery(Arc<Query>),
    /// `LATERAL (SELECT ...)`.
    Lateral(Arc<Query>),
    /// `TABLE(TUMBLE(TABLE input, ...))`.
    Window(Box<TableReference>, Box<WindowClause>),
    /// `input MATCH_RECOGNIZE (...)`.
    MatchRecognize(Box<TableReference>, Arc<MatchClause>),
    /// `UNNEST(arrays)`.
    Unnest {
        /// The arrays, which are zipped.
        arrays: Vec<Expr>,
        /// `WITH ORDINALITY`.
        with_ordinality: bool,
    },
    /// The constant rows of `VALUES`.
    Values(Vec<Vec<Expr>>),
    /// `GENERATE_SERIES(arguments)`. With other than constants, it is an `Unnest` of one call.
    Series {
        /// The start, the stop, and optionally the step.
        arguments: Vec<Expr>,
        /// `WITH ORDINALITY`.
        with_ordinality: bool,
    },
    /// `(a JOIN b ON ...)`.
    Nested(Box<FromClause>),
    /// A query, and the operations that are applied to it from left to right.
    SetOperations(Arc<Query>, Vec<SetOperation>),
}

/// `UNION`, `INTERSECT` or `EXCEPT` with its right operand.
#[derive(Debug, Clone, PartialEq)]
pub struct SetOperation {
    /// The operator.
    pub operator: SetOperator,
    /// The right operand.
    pub query: Arc<Query>,
}

/// An operator between two queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetOperator {
    /// `UNION ALL`.
    UnionAll,
    /// `UNION`.
    Union,
    /// `INTERSECT`.
    Intersect,
    /// `EXCEPT`.
    Except,
    /// `INTERSECT ALL`.
    IntersectAll,
    /// `EXCEPT ALL`.
    ExceptAll,
}

/// `JOIN table ...`.
#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    /// Inner, left, right or full.
    pub kind: JoinKind,
    /// The right side.
    pub table: TableReference,
    /// `ON`.
    pub on: Option<Box<Expr>>,
    /// `USING (columns)`. For `NATURAL`, the one name `*`.
    pub using: Vec<Identifier>,
    /// The duration of `WAIT`, in milliseconds.
    pub wait_ms: Option<i64>,
    /// `FOR SYSTEM_TIME AS OF time [RETENTION duration]`.
    pub as_of: Option<AsOf>,
    /// `WITHIN duration [GRACE PERIOD duration]`.
    pub within: Option<Within>,
}

/// `FOR SYSTEM_TIME AS OF time [RETENTION duration]`.
#[derive(Debug, Clone, PartialEq)]
pub struct AsOf {
    /// The stream's event time or processing time.
    pub time: Box<Expr>,
    /// How long superseded versions of table rows are retained, in milliseconds.
    pub version_retention_ms: i64,
}

/// `WITHIN (before, after) [GRACE PERIOD duration]`; one duration stands for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Within {
    /// How much earlier than the left row the right row may be.
    pub before_ms: i64,
    /// How much later than the left row the right row may be.
    pub after_ms: i64,
    /// `GRACE PERIOD`.
    pub grace_ms: Option<i64>,
}

/// How rows are assigned to windows.
#[derive(Debug, Clone, PartialEq)]
pub struct WindowClause {
    /// The window type and size.
    pub shape: Window,
    /// Takes the place of `shape` if a window function has named arguments.
    pub named_shapes: Option<Box<NamedShapes>>,
    /// A window function has RisingWave's form: it lacks `TABLE` or `DESCRIPTOR`, or has `INTERVAL '10 minutes'`.
    pub has_plain_arguments: bool,
    /// The event-time column that Flink's `DESCRIPTOR(column)` names.
    pub descriptor: Option<Identifier>,
    /// The table that qualifies that column, as in `GROUP BY SESSION(b.t, ...)`.
    pub qualifier: Option<Identifier>,
    /// `PARTITION BY` of a session window.
    pub partition_by: Vec<Identifier>,
    /// `GRACE PERIOD`.
    pub grace_ms: Option<i64>,
    /// The window's RETENTION, in milliseconds.
    pub retention_ms: Option<i64>,
    /// Its location in the script.
    pub at: Location,
}

/// The two meanings of a window function with named arguments. At least one is valid.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedShapes {
    /// From semantics version 3 on.
    pub by_name: Result<Window, Error>,
    /// Versions 1 and 2 ignore the names.
    pub by_position: Result<Window, Error>,
    /// Whether an argument has the name of a parameter at another position.
    pub has_misplaced_name: bool,
}
