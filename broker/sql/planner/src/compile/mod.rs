//! Compiles statements to actions: resolves names, checks types, and prunes unused columns.
//!
//! The result depends only on the statement, the catalog and the session's settings.

mod aggregate;
mod aliases;
mod assert;
mod bind;
mod call;
mod catalog;
mod chain;
mod coerce;
mod coercion;
mod column_namer;
mod connector;
mod constraint;
mod context;
mod conventions;
mod corrections;
mod dependent_keys;
pub mod edition;
mod fields;
mod grouped;
mod insert;
mod insert_select;
mod json;
mod ksql_defaults;
mod lambda;
pub mod legacy;
mod logical;
mod named_window;
mod nested;
mod number;
mod operators_table;
mod output;
mod over;
mod overload;
mod parameters;
mod postgresql;
mod pull;
mod quantifier;
mod query;
mod request;
mod resolution;
mod result_encoder;
mod result_type;
mod row_comparison;
mod rule_table;
mod schemas;
mod scope;
mod session;
mod similar;
mod sink_input;
mod source;
mod statement;
mod strict;
pub mod system;
mod temporal;
mod time;
mod to_sql;
mod typer;
mod user_function;
mod view;
mod wildcard;
mod windowed_source;

pub use aggregate::AGGREGATE_FUNCTIONS as AGGREGATES;
pub use aliases::{ALIAS_PREFIX, Aliases};
pub use assert::RowAssertion;
pub(crate) use call::is_listed_function;
pub use catalog::{
    Bound, COUNTS_COLUMNS, COUNTS_SUFFIX, Catalog, Definition, DefinitionColumn, Dialect, SourceKind, is_hidden_column,
};
pub use coercion::{Coercion, LENIENT_OPTION, encoding_settings, keeps_original_text, nested_lenient_name};
pub use connector::{ConnectorDefinition, TABLE_OPTIONS};
pub use constraint::Constraint;
pub use context::StatementTime;
pub use corrections::Corrections;
pub use insert::{InsertError, NewRecords};
pub use leat_plan::JOINED_SUFFIX;
pub use legacy::types::{RELEASED_TYPES_SETTING, needs_released_types};
pub use legacy::{IncompatiblePlan, version_2};
pub use logical::{TYPE_ORIGIN_SETTING, TypeOrigin};
pub use operators_table::{OPERATORS_COLUMNS, OPERATORS_SUFFIX, operator_rows};
pub use request::{Request, compile_request};
pub use resolution::{Resolution, ResolutionError};
pub use result_encoder::ResultEncoder;
pub use result_type::ResultType;
pub use rule_table::{BareDecimal, ColumnNames, RuleTable};
pub use schemas::{
    AbsentColumns, Candidate, ChangelogInference, ColumnInference, READER_SETTING_PREFIX, RESOLVES_SETTING,
    RecordTypes, RegisteredSchema, SCHEMA_ID_SETTINGS, SCHEMA_SETTING_PREFIX, SchemaNeed, SchemaSample,
    SubjectVersions, Subjects, absent_columns, absent_event_time, absent_properties, declared_readers, format_name,
    schema_needs, source_readers,
};
pub use session::{
    AllowedValues, DIALECT_SETTING, DialectRules, JOIN_ORDER_SETTING, MATERIALIZED_SETTING, QUERY_SETTINGS,
    RECORD_CACHE_SETTING, SETTINGS, Session, TYPE_PREFIX, ZONE_SETTING, is_secret_setting, types_of,
};
pub use sink_input::SinkInput;
pub use statement::compile;
pub use system::{ClientInfo, CursorInfo, ParameterChange, StatementInfo};
pub use user_function::{FUNCTION_PREFIX, FunctionAction, UserFunction, UserFunctions};
pub use view::View;

use crate::notice::Notice;
use crate::sql::{Assert, ConnectorStatement, ObjectKind, Print, Show};
use leat_plan::graph::{FatalRows, Graph, Node, NodeKind, SortKey};
use leat_plan::{Field, PhysicalPlan, Source, TimestampFormat};
use leat_values::expr::Expr;
use leat_values::logical::LogicalType;
use leat_values::value::{Type, Value};
use std::sync::Arc;

/// A compiled statement.
#[derive(Debug, Clone, PartialEq)]
pub struct Compiled {
    /// The action to run.
    pub action: Action,
    /// Notices for the user, one sentence each, such as the start position or options that have no
    /// effect.
    pub notices: Vec<Notice>,
}

/// What a statement does.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Add a stream or table over a topic to the catalog.
    Define {
        /// The stream or table to add.
        definition: Definition,
        /// The stream or table already exists and is left unchanged (`IF NOT EXISTS`), so the
        /// action is a no-op.
        already_exists: bool,
        /// The definition replaces an existing one (`OR REPLACE`).
        replaces: bool,
    },
    /// Add a view to the catalog. Its readers inline its query, so it has neither a pipeline nor a
    /// topic yet. With [`MATERIALIZED_SETTING`], the same statement compiles to [`Action::Create`].
    DefineView {
        /// The view, with the topic that it would have. [`Definition::view`] is set.
        definition: Definition,
        /// The name already exists and is left unchanged (`IF NOT EXISTS`), so the action is a
        /// no-op.
        already_exists: bool,
        /// The view replaces an existing definition (`OR REPLACE`).
        replaces: bool,
    },
    /// Run a pipeline and add its output to the catalog.
    Create {
        /// The plan to run.
        plan: PhysicalPlan,
        /// The stream or table that the pipeline writes.
        definition: Definition,
        /// The output already exists and is left unchanged (`IF NOT EXISTS`), so the action is a
        /// no-op.
        already_exists: bool,
        /// The pipeline replaces an existing one (`OR REPLACE`).
        replaces: bool,
        /// `START FROM` was given.
        has_start_position: bool,
        /// For a join with `GROUP BY` or `OVER`: the pipeline that joins and feeds `plan`, and the
        /// definition of its output.
        upstream_join: Option<Box<(PhysicalPlan, Definition)>>,
    },
    /// Run a pipeline that writes to an existing stream.
    Insert {
        /// The plan to run.
        plan: PhysicalPlan,
        /// The name of the target stream.
        into: String,
        /// For a connector's table: its written columns, with the types that their values have before they are assigned.
        selected: Vec<(String, leat_values::logical::LogicalType)>,
    },
    /// Write records to a topic.
    InsertValues {
        /// The topic.
        topic: String,
        /// Number of partitions, if the topic has to be created.
        partitions: Option<i32>,
        /// The records.
        records: Box<NewRecords>,
    },
    /// A query that runs as a graph, whose results are sent to the client.
    Query(Box<GraphQuery>),
    /// A pull query: served from a table's state.
    Pull(Box<Pull>),
    /// `SELECT expr, ...` without a source: one row.
    Row {
        /// The name and type of each column.
        columns: Vec<(String, ResultType)>,
        /// Their values.
        values: Vec<Value>,
    },
    /// Change a session setting.
    Set {
        /// Its name.
        name: String,
        /// Its value; `None` restores the default.
        value: Option<String>,
    },
    /// Define a named type (`CREATE TYPE`).
    DefineType {
        /// Its name, in upper case.
        name: String,
        /// The type.
        data_type: LogicalType,
        /// A type of this name already exists and is left unchanged (`IF NOT EXISTS`).
        already_exists: bool,
    },
    /// Create, drop or show a user-defined function.
    Function(FunctionAction),
    /// Accept `CREATE INDEX`, which has no effect.
    IgnoreIndex,
    /// Drop a named type.
    DropType {
        /// Its name, in upper case.
        name: String,
        /// The type does not exist, which `IF EXISTS` allows.
        is_missing: bool,
    },
    /// Assert that a topic, stream or table exists, or does not exist.
    Assert(Box<Assert>),
    /// Assert that a stream or table contains a row.
    AssertRow(Box<RowAssertion>),
    /// Print the raw records of a topic.
    Print(Print),
    /// List all objects of one kind, such as streams, tables or pipelines.
    Show(Show),
    /// Show the statement that created a stream, table or pipeline.
    ShowCreate(String),
    /// Wait until a materialized view has caught up.
    Refresh(String),
    /// List all streams or tables, and describe each.
    DescribeAll(Show),
    /// Describe a function.
    DescribeFunction(String),
    /// Describe a stream, table or pipeline.
    Describe {
        /// Its name, spelled as in the catalog if the catalog has it.
        name: String,
        /// Include the state of the running pipeline (`EXTENDED`).
        extended: bool,
    },
    /// Explain how a statement would run.
    Explain(Box<Compiled>),
    /// Explain how the existing pipeline with this name runs.
    ExplainName(String),
    /// Pause a pipeline (`None`: all of them): it processes no log entries until it is resumed.
    Pause(Option<String>),
    /// Resume a paused pipeline (`None`: all of them).
    Resume(Option<String>),
    /// Resumes a pipeline although a restore has lost some of its records or results.
    AcceptLoss(String),
    /// Show or change a connection or a connector.
    Connector(Box<ConnectorStatement>),
    /// Upgrade a pipeline to the latest semantics version.
    Upgrade(String),
    /// Terminate a pipeline (`None`: all of them) and retain its output.
    Terminate(Option<String>),
    /// Drop a stream, table or pipeline.
    Drop {
        /// The kind of object to drop.
        kind: ObjectKind,
        /// Its name.
        name: String,
        /// The object does not exist, which `IF EXISTS` allows.
        is_missing: bool,
        /// Also delete its topic.
        delete_topic: bool,
    },
    /// Commit a watermark to each partition of a topic.
    Advance {
        /// The stream's name.
        stream: String,
        /// Its topic.
        topic: String,
        /// The new watermark, in milliseconds since the Unix epoch.
        to_ms: i64,
    },
    /// Save a pipeline's state as a named savepoint.
    Savepoint {
        /// The pipeline.
        pipeline: String,
        /// The savepoint's name.
        name: String,
    },
    /// Drop a savepoint.
    DropSavepoint {
        /// Its name.
        name: String,
        /// It is not an error if the savepoint does not exist.
        if_exists: bool,
    },
}

impl Action {
    /// What the pipelines or the graph query of the action read.
    pub fn sources(&self) -> Vec<&Source> {
        match self {
            Action::Create { plan, upstream_join, .. } => {
                upstream_join.iter().flat_map(|join| join.0.sources()).chain(plan.sources()).collect()
            }
            Action::Insert { plan, .. } => plan.sources().collect(),
            Action::Query(query) => query.graph.sources().collect(),
            _ => Vec::new(),
        }
    }

    /// The graph that the action runs or explains.
    pub fn graph(&self) -> Option<&Graph> {
        match self {
            Action::Create { plan, .. } | Action::Insert { plan, .. } => plan.graph().map(Arc::as_ref),
            Action::Query(query) => Some(&query.graph),
            Action::Explain(compiled) => compiled.action.graph(),
            _ => None,
        }
    }
}

/// A query whose graph ends in a `Collect` node.
#[derive(Debug, Clone, PartialEq)]
pub struct GraphQuery {
    /// The physical graph.
    pub graph: Graph,
    /// The result columns: the first columns of the `Collect` node. Columns to sort by may follow.
    pub columns: Vec<(String, Type)>,
    /// Their types for the client.
    pub result_types: Vec<ResultType>,
    /// Maximum number of rows, after which the query ends.
    pub limit: Option<u64>,
    /// The query reads to the current end of its sources, and returns the final rows.
    pub is_bounded: bool,
    /// Whether the client sees retractions. If not, it sees each new row and no deletion.
    pub shows_retractions: bool,
    /// `ORDER BY` over the result columns, for a client that keeps the current rows.
    pub client_order: Vec<SortKey>,
    /// How timestamps are represented in the rows; `None` if as in a pull query.
    pub timestamps: Option<TimestampFormat>,
    /// `EXPLAIN ANALYZE`: the client gets the measured plan instead of the rows.
    pub is_analyzed: bool,
    /// Which dropped rows fail the query.
    pub fatal_rows: FatalRows,
}

impl GraphQuery {
    /// Whether the query ends by itself. The table of a join does not keep it running.
    pub fn ends(&self) -> bool {
        let is_endless = |(id, node): (usize, &Node)| matches!(&node.kind, NodeKind::Scan(scan) if !scan.source.bounded && !self.graph.feeds_table(id));
        self.is_bounded
            || (self.graph.sources().any(|source| source.bounded)
                && !self.graph.nodes.iter().enumerate().any(is_endless))
    }
}

/// A record that `INSERT INTO ... VALUES` writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRecord {
    /// Its key.
    pub key: Option<Vec<u8>>,
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// Its timestamp, if `ROWTIME` was given.
    pub timestamp: Option<i64>,
}

/// A result column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultColumn {
    /// Its name.
    pub name: String,
    /// Its type.
    pub data_type: Type,
    /// Its position in the result record.
    pub position: ResultPosition,
}

/// The position of a column in a result record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResultPosition {
    /// Index into the key's fields.
    Key(usize),
    /// Index into the value's fields.
    Value(usize),
}

/// A pull query on a table's state. Its rows have the table's columns in the order of
/// [`Definition::columns`].
#[derive(Debug, Clone, PartialEq)]
pub struct Pull {
    /// The table.
    pub table: Definition,
    /// Equality constraints on key columns, as column index and value.
    pub key: Vec<(usize, Value)>,
    /// The earliest window start, in milliseconds.
    pub start_from: Option<i64>,
    /// Exclusive upper bound of the window start, in milliseconds.
    pub start_before: Option<i64>,
    /// The complete predicate, including the conditions in `key`, `start_from` and `start_before`.
    /// Only rows for which it is true are returned.
    pub filter: Option<Expr>,
    /// The result columns.
    pub columns: Vec<Field>,
    /// Their types for the client.
    pub result_types: Vec<ResultType>,
    /// Maximum number of rows.
    pub limit: Option<u64>,
    /// The rules by which records are read.
    pub rules: DialectRules,
    /// The minimum offsets that the table's state must have processed, as pairs of partition and
    /// offset.
    pub min_offsets: Vec<(i32, i64)>,
    /// A row is rejected, like an unreadable one, if one of its columns fails.
    pub skips_errors: bool,
    /// Which rejected rows fail the query.
    pub fatal_rows: FatalRows,
}

#[cfg(test)]
mod tests;
