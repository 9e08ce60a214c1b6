//! The syntax tree of statements, before name resolution.

use super::Query;
use leat_values::logical::LogicalType;
use sqlparser::ast::Expr;
use sqlparser::tokenizer::Location;

/// An identifier as written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identifier {
    /// The identifier without quotes.
    pub text: String,
    /// A quoted identifier is matched exactly, any other case-insensitively.
    pub quoted: bool,
    /// The schema that the name of a relation is written with.
    pub schema: Option<super::Schema>,
    /// Its location in the script.
    pub at: Location,
}

impl Identifier {
    /// Whether this identifier refers to `other`.
    pub fn matches(&self, other: &str) -> bool {
        if self.quoted { self.text == other } else { self.text.eq_ignore_ascii_case(other) }
    }
}

/// A statement.
#[derive(Debug, Clone, PartialEq)]
pub struct Statement {
    /// The kind of statement, with its parts.
    pub kind: StatementKind,
    /// Its SQL text, without the semicolon.
    pub text: String,
    /// The whole script that it was parsed from; errors point into it.
    pub script: std::sync::Arc<str>,
    /// Its location in the script.
    pub at: Location,
    /// The number of statements, starting with this one, that are executed atomically
    /// (`EXECUTE STATEMENT SET`).
    pub statement_set_len: usize,
    /// The parameters of a prepared statement.
    pub parameters: std::sync::Arc<super::Parameters>,
}

impl Statement {
    /// The query of `EXPLAIN ANALYZE`. That statement is a [`StatementKind::Select`], because it runs
    /// the query, with the same permissions and limits.
    pub fn analyzed_query(&self) -> Option<&Query> {
        let StatementKind::Select(query) = &self.kind else { return None };
        self.text.get(.."EXPLAIN".len()).filter(|word| word.eq_ignore_ascii_case("EXPLAIN"))?;
        Some(query)
    }

    /// The statement that this one explains, or else this one.
    pub fn without_explain(&self) -> &Statement {
        if let StatementKind::Explain(statement) = &self.kind { statement.without_explain() } else { self }
    }
}

/// The named types defined by `CREATE TYPE`, by upper-case name.
pub type Types = std::collections::BTreeMap<String, LogicalType>;

/// The syntactic kind of a statement.
#[derive(Debug, Clone, PartialEq)]
pub enum StatementKind {
    /// `CREATE STREAM | TABLE name (columns) WITH (...)`.
    Define(Box<Define>),
    /// `CREATE STREAM | TABLE name [WITH (...)] AS SELECT ...`.
    CreateAs(Box<CreateAs>),
    /// `INSERT INTO name [(columns)] SELECT ...`.
    InsertSelect {
        /// The target stream or table.
        into: Identifier,
        /// The column list; empty for all columns.
        columns: Vec<Identifier>,
        /// The query that produces the rows.
        query: Box<Query>,
    },
    /// `INSERT INTO name [(columns)] VALUES (...), ...`.
    InsertValues {
        /// The target stream or table.
        into: Identifier,
        /// The column list; empty for all columns.
        columns: Vec<Identifier>,
        /// The rows.
        rows: Vec<Vec<Expr>>,
    },
    /// `SELECT ...`.
    Select(Box<Query>),
    /// `SET 'name' = 'value'`.
    Set {
        /// The setting.
        name: Identifier,
        /// Its value.
        value: String,
    },
    /// `UNSET 'name'`, `RESET 'name'`.
    Unset(Identifier),
    /// `DEFINE name = 'value'`, and `UNDEFINE name` without a value.
    Variable {
        /// Its name.
        name: String,
        /// Its value.
        value: Option<String>,
    },
    /// `CREATE TYPE [IF NOT EXISTS] name AS type`.
    CreateType {
        /// Its name.
        name: Identifier,
        /// The type that it stands for.
        data_type: super::TypeName,
        /// `IF NOT EXISTS`: an existing one is left unchanged.
        if_not_exists: bool,
    },
    /// `CREATE INDEX [[IF NOT EXISTS] name] ON table (columns)`.
    CreateIndex {
        /// The indexed relation.
        table: Identifier,
        /// The indexed columns.
        columns: Vec<Identifier>,
    },
    /// `DROP TYPE [IF EXISTS] name`.
    DropType {
        /// Its name.
        name: Identifier,
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `ASSERT TOPIC ...`, `ASSERT STREAM ...`.
    Assert(Assert),
    /// `ASSERT [NULL] VALUES ...`.
    AssertRow(AssertRow),
    /// `PRINT topic ...`.
    Print(Print),
    /// `SHOW | LIST ...`.
    Show(Show),
    /// `SHOW CREATE TABLE name`.
    ShowCreate {
        /// A stream, table, view or pipeline.
        name: Identifier,
        /// Only this form shows a topic without a declaration. Clients use the others to test
        /// whether a name is defined.
        is_stream: bool,
    },
    /// `SHOW STREAMS | TABLES EXTENDED`: also describes each of them.
    DescribeAll(Show),
    /// `CREATE`, `DROP` or `SHOW CREATE FUNCTION`.
    Function(super::FunctionStatement),
    /// `DESCRIBE FUNCTION name`.
    DescribeFunction(Identifier),
    /// `DESCRIBE name [EXTENDED]`.
    Describe {
        /// A stream, table or pipeline.
        name: Identifier,
        /// `EXTENDED`.
        extended: bool,
    },
    /// `EXPLAIN statement`.
    Explain(Box<Statement>),
    /// `EXPLAIN name`.
    ExplainName(Identifier),
    /// `PAUSE name | ALL`.
    Pause(Option<Identifier>),
    /// `RESUME name | ALL`.
    Resume(Option<Identifier>),
    /// `RESUME name FORCE`.
    AcceptLoss(Identifier),
    /// `ALTER STREAM | TABLE name ADD COLUMN ...`.
    AddColumns {
        /// The stream or table.
        name: Identifier,
        /// The text of each column's definition.
        columns: Vec<String>,
    },
    /// A statement about a connection or a connector.
    Connector(Box<super::ConnectorStatement>),
    /// `UPGRADE name`.
    Upgrade(Identifier),
    /// `DROP STREAM | TABLE | PIPELINE [IF EXISTS] name [DELETE TOPIC]`.
    Drop {
        /// The kind of object to drop.
        kind: ObjectKind,
        /// Its name.
        name: Identifier,
        /// `IF EXISTS`.
        if_exists: bool,
        /// Also delete its topic.
        delete_topic: bool,
        /// `CASCADE`: also drop the views that read it.
        cascades: bool,
    },
    /// `ALTER VIEW name RENAME TO new_name`.
    Rename {
        /// The view.
        name: Identifier,
        /// Its new name.
        to: Identifier,
    },
    /// `REFRESH MATERIALIZED VIEW name`, which waits until the view has caught up.
    Refresh(Identifier),
    /// `DROP SAVEPOINT [IF EXISTS] 'name'`.
    DropSavepoint {
        /// Its name.
        name: String,
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `TERMINATE name | ALL`.
    Terminate(Option<Identifier>),
    /// `ADVANCE stream TO TIMESTAMP '...'`.
    Advance {
        /// The stream.
        stream: Identifier,
        /// The new watermark, in milliseconds since the Unix epoch.
        to_ms: i64,
    },
    /// `SAVEPOINT pipeline 'savepoint'`.
    Savepoint {
        /// The pipeline.
        pipeline: Identifier,
        /// The savepoint's name.
        name: String,
    },
}

/// The kind of object that a name refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectKind {
    /// A stream.
    Stream,
    /// A table.
    Table,
    /// A pipeline.
    Pipeline,
    /// A table of `CREATE MATERIALIZED VIEW`; only in `DROP`.
    MaterializedView,
    /// Any view; only in `DROP`.
    View,
}

/// What `SHOW` lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Show {
    /// Streams.
    Streams,
    /// Tables.
    Tables,
    /// What `CREATE VIEW` has created.
    Views,
    /// What `CREATE MATERIALIZED VIEW` has created.
    MaterializedViews,
    /// Pipelines (also `JOBS`).
    Pipelines,
    /// Pipelines, and the queries of clients.
    Queries,
    /// Savepoints.
    Savepoints,
    /// Topics.
    Topics,
    /// Settings of the session (`PROPERTIES`).
    Settings,
    /// Variables of the session.
    Variables,
    /// Named types defined by `CREATE TYPE`.
    Types,
    /// Functions.
    Functions,
    /// User-defined functions.
    UserFunctions,
}

/// `PRINT topic [FROM BEGINNING] [INTERVAL n] [LIMIT n]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Print {
    /// The topic.
    pub topic: String,
    /// Start at the first record instead of at the end.
    pub from_beginning: bool,
    /// Only every nth record is shown.
    pub interval: u64,
    /// Maximum number of records.
    pub limit: Option<u64>,
}

/// `ASSERT [NOT EXISTS] TOPIC | STREAM | TABLE name [(columns)] [WITH (...)] [TIMEOUT duration]`.
#[derive(Debug, Clone, PartialEq)]
pub struct Assert {
    /// `NOT EXISTS`.
    pub negated: bool,
    /// The kind of object to check.
    pub kind: AssertTarget,
    /// Its name.
    pub name: String,
    /// Columns that it must have.
    pub columns: Vec<ColumnDef>,
    /// Options that it must have.
    pub settings: Vec<Setting>,
    /// How long to wait for the assertion to hold, in milliseconds.
    pub timeout_ms: Option<i64>,
}

/// The kind of object that `ASSERT` checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssertTarget {
    /// A topic.
    Topic,
    /// A stream.
    Stream,
    /// A table.
    Table,
}

/// `ASSERT VALUES name [(columns)] VALUES (...) [TIMEOUT duration]`, `ASSERT NULL VALUES name
/// [(columns)] KEY (...) [TIMEOUT duration]`.
#[derive(Debug, Clone, PartialEq)]
pub struct AssertRow {
    /// The stream or table that must contain the row.
    pub source: Identifier,
    /// The column list; empty for all columns.
    pub columns: Vec<Identifier>,
    /// Their values.
    pub values: Vec<Expr>,
    /// The row must not exist (`NULL VALUES`).
    pub expect_absent: bool,
    /// How long to wait for the assertion to hold, in milliseconds.
    pub timeout_ms: Option<i64>,
}

/// `'name' = 'value'` in `WITH (...)`.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// Its name, in lower case.
    pub name: String,
    /// Its value, without quotes.
    pub value: String,
    /// The location of the name.
    pub at: Location,
    /// The location of the value.
    pub value_location: Location,
}

impl std::fmt::Debug for Setting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&super::options_text([(self.name.as_str(), self.value.as_str())]))
    }
}

/// `CREATE STREAM | TABLE name (columns) WITH (...)`: declares a stream or table over a topic.
#[derive(Debug, Clone, PartialEq)]
pub struct Define {
    /// It was written without `WITH`, so its topic is created and dropped with it.
    pub owns_topic: bool,
    /// Its name.
    pub name: Identifier,
    /// Stream or table, as written.
    pub kind: ObjectKind,
    /// `IF NOT EXISTS`: an existing one is left unchanged.
    pub if_not_exists: bool,
    /// `OR REPLACE`: an existing one is replaced.
    pub or_replace: bool,
    /// Its columns.
    pub columns: Vec<ColumnDef>,
    /// The columns of `PRIMARY KEY (...)`.
    pub primary_key: Vec<Identifier>,
    /// `WATERMARK FOR column AS expression`.
    pub watermark: Option<(Identifier, Expr)>,
    /// `FROM name`: what a sink reads instead of a topic of its own.
    pub input: Option<Identifier>,
    /// `USING CONNECTION name`.
    pub connection: Option<Identifier>,
    /// `WITH (...)`.
    pub settings: Vec<Setting>,
}

/// A column of a [`Define`].
#[derive(Debug, Clone, PartialEq)]
pub struct ColumnDef {
    /// Its name.
    pub name: Identifier,
    /// Its type.
    pub data_type: super::TypeName,
    /// Where its value comes from.
    pub origin: ColumnOrigin,
    /// It is declared as `NOT NULL`, which is not enforced.
    pub is_not_null: bool,
}

/// Where the value of a declared column comes from.
#[derive(Debug, Clone, PartialEq)]
pub enum ColumnOrigin {
    /// In the record's value.
    Value,
    /// In the record's key (`KEY`, `PRIMARY KEY`).
    Key,
    /// In a header (`HEADER('name')`).
    Header(String),
    /// All headers (`HEADERS`).
    Headers,
    /// The record's metadata (`METADATA FROM 'timestamp'`).
    Metadata(String),
    /// Computed from other columns (`name AS expression`).
    Computed(Box<Expr>),
}

/// `CREATE ... AS SELECT`.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateAs {
    /// The output's name.
    pub name: Identifier,
    /// Stream or table.
    pub kind: ObjectKind,
    /// `CREATE VIEW` without `WITH`.
    pub is_view: bool,
    /// `CREATE MATERIALIZED VIEW`, which creates a table.
    pub is_materialized_view: bool,
    /// The options of a sink that is created from its query. It compiles like a view, which gives the sink
    /// its columns and its key, and is executed as two statements.
    pub sink_settings: Option<Vec<Setting>>,
    /// `TEMPORARY`. It is stored all the same.
    pub is_temporary: bool,
    /// The names that a view gives its columns; empty for those of the query.
    pub columns: Vec<Identifier>,
    /// `IF NOT EXISTS`: an existing one is left unchanged.
    pub if_not_exists: bool,
    /// `OR REPLACE`: an existing one is replaced.
    pub or_replace: bool,
    /// `WITH (...)`.
    pub settings: Vec<Setting>,
    /// The query that produces the output's rows.
    pub query: Box<Query>,
}
