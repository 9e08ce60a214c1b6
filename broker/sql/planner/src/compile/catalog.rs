//! The streams and tables that statements have defined.

use super::schemas::Part;
use super::system::{SystemCatalog, is_system_name};
use super::{OPERATORS_COLUMNS, OPERATORS_SUFFIX, View};
use crate::optimize::Statistics;
use crate::sql::{Identifier, StatementKind, Types};
use leat_plan::{Format, RecordSchemas, StartPosition, TimestampFormat, Unwrapped};
use leat_values::expr::Expr;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::Type;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The SQL dialect whose rules a statement follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dialect {
    /// ksqlDB.
    Ksql,
    /// Flink SQL: sources defined with `'connector'`.
    Flink,
    /// Standard SQL, for topics without a declaration.
    Standard,
    /// The standard dialect with PostgreSQL's functions, operators and casts.
    Postgres,
}

impl Dialect {
    /// The name in `SET 'dialect'` and in the option `dialect`.
    pub fn name(self) -> &'static str {
        match self {
            Dialect::Ksql => "ksql",
            Dialect::Flink => "flink",
            Dialect::Standard => "standard",
            Dialect::Postgres => "postgresql",
        }
    }

    /// The dialect with this name, in any case.
    pub fn from_name(name: &str) -> Option<Dialect> {
        match name.to_lowercase().as_str() {
            "ksql" | "ksqldb" => Some(Dialect::Ksql),
            "flink" => Some(Dialect::Flink),
            "standard" => Some(Dialect::Standard),
            "postgresql" | "postgres" => Some(Dialect::Postgres),
            _ => None,
        }
    }

    /// Whether sources are declared, and their records read, as in the standard dialect.
    pub fn is_standard(self) -> bool {
        matches!(self, Dialect::Standard | Dialect::Postgres)
    }
}

/// Whether a definition is a stream or a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceKind {
    /// Every record is a row.
    Stream,
    /// A record is the latest row for its key.
    Table,
}

/// Where reading of a source stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bound {
    /// Unbounded.
    None,
    /// Reading stops at the log end offset that the partition had when reading started.
    Latest,
}

/// Starts the names of the key columns that the planner adds to a table.
pub(super) const HIDDEN_KEY_PREFIX: &str = "_leat_key_";

/// Whether `*` omits a column. Only the name decides, so that this holds for every definition over
/// the table's topic.
pub fn is_hidden_column(name: &str) -> bool {
    name.get(..HIDDEN_KEY_PREFIX.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(HIDDEN_KEY_PREFIX))
}

/// A stream or table: a topic with columns. It is stored as part of a [`Resolution`](super::Resolution).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    /// Its name, as written, or qualified by its owner.
    pub name: String,
    /// For a qualified name: the name as written, by which only its owner can refer to it.
    pub alias: Option<String>,
    /// Stream or table.
    pub kind: SourceKind,
    /// The dialect of queries over it.
    pub dialect: Dialect,
    /// Its topic.
    pub topic: String,
    /// Number of partitions to create the topic with, if specified.
    pub partitions: Option<i32>,
    /// Replication factor to create the topic with, if specified.
    pub replicas: Option<i16>,
    /// `retention.ms` to create the topic with, if specified.
    pub retention_ms: Option<i64>,
    /// The format of record keys.
    pub key_format: Format,
    /// The format of record values.
    pub value_format: Format,
    /// Whether the key or the value is serialized as a bare value instead of a record with one
    /// field.
    pub unwrapped: Unwrapped,
    /// The schemas of its formats.
    pub schemas: RecordSchemas,
    /// Its columns, in the order of `*`, with any hidden ones. Excludes pseudo columns such as `ROWTIME`.
    pub columns: Vec<DefinitionColumn>,
    /// The expression that computes a row's event time. Its input is [`Definition::columns`]
    /// followed by the pseudo columns. `None` means the record's timestamp.
    pub event_time: Option<Expr>,
    /// The index of the column that `WATERMARK FOR` names.
    pub time_column: Option<usize>,
    /// Maximum out-of-orderness in milliseconds.
    pub out_of_orderness_ms: i64,
    /// A partition becomes idle after this many milliseconds without data; `None` means never.
    pub idle_timeout_ms: Option<i64>,
    /// An option has chosen that, even if it equals the default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_idle_option: bool,
    /// A row more than this many milliseconds ahead of the wall clock is rejected; `None` means no
    /// limit.
    pub max_future_ms: Option<i64>,
    /// How timestamps are serialized in text formats.
    pub timestamps: TimestampFormat,
    /// A value field that fails to parse becomes null instead of rejecting the record
    /// (`json.ignore-parse-errors`).
    pub ignore_parse_errors: bool,
    /// The start position, if the definition specifies one.
    pub start: Option<StartPosition>,
    /// Where reading stops.
    pub bound: Bound,
    /// The record key contains window bounds.
    pub windowed: bool,
    /// The window is in the binary form of Kafka Streams (`window_type`).
    pub key_window: Option<leat_plan::KeyWindow>,
    /// A pipeline maintains its state, so pull queries can read it.
    pub materialized: bool,
    /// It is the table of a `CREATE MATERIALIZED VIEW`.
    pub is_materialized_view: bool,
    /// It has a connector or no `WITH`, so its topic is created and dropped with it.
    pub owns_topic: bool,
    /// What writes or reads its topic for another system.
    pub connector: Option<super::ConnectorDefinition>,
    /// Its values also contain the key columns (Flink's `'value.fields-include' = 'ALL'`).
    pub key_in_value: bool,
    /// The event time is the log append time (`PROCTIME()`): the record's timestamp, but never
    /// earlier than that of the preceding records.
    pub append_time: bool,
    /// The indexes of the columns that are declared as `PROCTIME()`.
    pub proctime_columns: Vec<usize>,
    /// A pipeline of rules version 3 writes the topic, and provides the watermark of its readers.
    pub watermark_from_writer: bool,
    /// `history='unordered'`: no record that exists when a reader starts is late.
    pub unordered_history: bool,
    /// Where the types of its columns come from.
    pub type_origin: super::TypeOrigin,
    /// What its declaration demands of values beyond their types.
    pub constraints: Vec<super::Constraint>,
    /// The query of a view. Statements of rules version 3 inline it instead of reading the topic.
    #[serde(skip)]
    pub view: Option<Arc<View>>,
}

impl Definition {
    /// A table without a topic.
    pub(super) fn virtual_table(name: String, columns: Vec<DefinitionColumn>) -> Definition {
        Definition {
            name,
            kind: SourceKind::Table,
            dialect: Dialect::Ksql,
            topic: String::new(),
            partitions: None,
            replicas: None,
            retention_ms: None,
            key_format: Format::None,
            value_format: Format::None,
            unwrapped: Unwrapped::default(),
            schemas: RecordSchemas::default(),
            columns,
            event_time: None,
            time_column: None,
            out_of_orderness_ms: 0,
            idle_timeout_ms: None,
            has_idle_option: false,
            max_future_ms: None,
            timestamps: TimestampFormat::Number,
            ignore_parse_errors: false,
            start: None,
            bound: Bound::None,
            windowed: false,
            key_window: None,
            materialized: true,
            is_materialized_view: false,
            owns_topic: false,
            connector: None,
            key_in_value: false,
            append_time: false,
            proctime_columns: Vec::new(),
            watermark_from_writer: false,
            unordered_history: false,
            type_origin: super::TypeOrigin::Statement,
            constraints: Vec::new(),
            view: None,
            alias: None,
        }
    }

    /// Whether this is one of a pipeline's virtual tables of row counters, which have no topic.
    pub fn is_pipeline_stats_table(&self) -> bool {
        (self.name.ends_with(COUNTS_SUFFIX) || self.name.ends_with(OPERATORS_SUFFIX)) && self.topic.is_empty()
    }

    /// Whether `ROWTIME` is the event time. In the standard dialect the time column may be inferred,
    /// so `ROWTIME` stays the record's timestamp.
    pub(super) fn has_event_rowtime(&self) -> bool {
        !self.dialect.is_standard() || self.event_time.is_none()
    }

    /// The indexes of the key columns, in the order in which the key has them.
    pub(super) fn key_columns(&self) -> Vec<usize> {
        let position = |index: usize| match self.columns[index].origin {
            leat_plan::ColumnOrigin::Key(position) => Some(position),
            _ => None,
        };
        let mut keys: Vec<usize> = (0..self.columns.len()).filter(|&index| position(index).is_some()).collect();
        keys.sort_by_key(|&index| position(index));
        keys
    }

    /// The key columns, as expressions over [`Definition::columns`].
    pub(super) fn key_fields(&self) -> Vec<leat_plan::Field> {
        let keys = self.key_columns().into_iter().map(|index| (index, &self.columns[index]));
        let field = |(index, column): (usize, &DefinitionColumn)| leat_plan::Field {
            name: column.name.clone(),
            data_type: column.data_type.clone(),
            expr: Expr::Column(index),
        };
        keys.map(field).collect()
    }

    /// Whether this is a pipeline's windowed table. The final result of each window and key never
    /// changes, so the final results can be read as a stream.
    pub(super) fn has_final_results(&self) -> bool {
        let marks_final_results = self.key_window.is_none_or(|window| window.has_final_results);
        self.kind == SourceKind::Table && self.windowed && self.materialized && marks_final_results
    }

    /// Whether this materialized view deletes the topic of the one that it replaces, whose records its
    /// readers could not decode.
    pub fn recreates_topic_of(&self, old: &Definition) -> bool {
        self.is_materialized_view
            && old.is_materialized_view
            && self.topic == old.topic
            && (self.columns_without_coercions() != old.columns_without_coercions()
                || (self.value_format, self.timestamps) != (old.value_format, old.timestamps))
    }

    /// The columns, as far as they decide how records are read and written.
    pub fn columns_without_coercions(&self) -> Vec<DefinitionColumn> {
        self.columns.iter().map(|column| DefinitionColumn { coercions: Vec::new(), ..column.clone() }).collect()
    }

    /// Whether a format has a schema or an envelope.
    pub fn has_schemas(&self) -> bool {
        self.key_format.schema_format().or(self.value_format.schema_format()).is_some() || self.is_changelog()
    }

    /// Whether each record is a change event of Debezium, and not the latest row of its key.
    pub fn is_changelog(&self) -> bool {
        self.schemas.envelope.is_some()
    }

    /// Whether its values are change events, even if they are read as upserts.
    pub fn has_change_events(&self) -> bool {
        self.is_changelog() || self.schemas.has_native_events
    }

    /// The schemas that its readers need.
    pub fn schemas_for_readers(&self) -> RecordSchemas {
        super::schemas::for_readers(&self.schemas, [self.key_format, self.value_format])
    }

    /// Whether a column matches a field whose name differs in case. A pipeline may write its columns
    /// with a registered schema that spells them differently.
    pub(super) fn ignores_field_case(&self) -> bool {
        self.dialect == Dialect::Ksql || self.key_format.schema_format().or(self.value_format.schema_format()).is_some()
    }

    /// The indexes of the columns in a key, without its window, or in a value.
    pub(super) fn payload_columns(&self, part: Part) -> Vec<usize> {
        if part == Part::Key {
            let keys = self.key_columns().into_iter();
            return keys.take(self.key_window.map_or(usize::MAX, |window| window.key_columns)).collect();
        }
        let is_in_value = |column: &DefinitionColumn| match column.origin {
            leat_plan::ColumnOrigin::Key(_) => self.key_in_value && (self.has_schemas() || self.connector.is_some()),
            leat_plan::ColumnOrigin::Value(position) => position != usize::MAX,
            _ => false,
        };
        (0..self.columns.len()).filter(|&index| is_in_value(&self.columns[index])).collect()
    }

    /// Like [`Definition::payload_fields`], with logical types unless they are in an envelope.
    pub(super) fn logical_fields(&self, part: Part) -> Vec<(String, LogicalType)> {
        if part == Part::Value && self.is_changelog() {
            return leat_values::logical::logical_types(&self.payload_fields(part));
        }
        let columns = self.payload_columns(part).into_iter().map(|index| &self.columns[index]);
        columns.map(|column| (column.name.clone(), column.logical_type.clone())).collect()
    }

    /// The fields of a key, without its window, or of a value.
    pub(super) fn payload_fields(&self, part: Part) -> Vec<(String, Type)> {
        let columns = self.payload_columns(part).into_iter().map(|index| &self.columns[index]);
        let fields = columns.map(|column| (column.name.clone(), column.data_type.clone())).collect();
        if part == Part::Value && self.is_changelog() { leat_plan::Envelope::fields(fields) } else { fields }
    }
}

/// A column of a definition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DefinitionColumn {
    /// Its name, as written.
    pub name: String,
    /// Its type.
    pub data_type: Type,
    /// The type that it is declared with or inherits, which is computed as `data_type`.
    pub logical_type: LogicalType,
    /// The part of the record that the column comes from.
    pub origin: leat_plan::ColumnOrigin,
    /// The expression of a computed column (`name AS expression`), which is used instead of
    /// `origin`.
    pub computed: Option<Expr>,
    /// Expressions see its bytes as strings. Only in the copy that one statement is compiled with.
    #[serde(skip)]
    pub is_read_as_text: bool,
    /// Empty, or an entry for each scalar of its type, except for the keys of maps. Those of an inferred
    /// source are only in the copy that one statement is compiled with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coercions: Vec<Option<super::Coercion>>,
    /// `json`, `real` or `varchar`, with its length, if the column or its elements were declared as that.
    pub pg_type: Option<(PgType, Option<i64>)>,
    /// The digits after the second to which `INSERT` rounds a time, if its type has more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_digits: Option<u32>,
}

impl DefinitionColumn {
    /// The type that the column has in an expression.
    pub fn exact_type(&self) -> LogicalType {
        self.logical_type
            .map_scalars(&|it| self.pg_type.map_or_else(|| it.clone(), |(pg_type, length)| pg_type.exactly(length)))
    }

    /// A column that is read from the record.
    pub(super) fn new(name: String, logical_type: LogicalType, origin: leat_plan::ColumnOrigin) -> DefinitionColumn {
        DefinitionColumn {
            name,
            data_type: logical_type.data_type(),
            logical_type,
            origin,
            computed: None,
            is_read_as_text: false,
            coercions: Vec::new(),
            pg_type: None,
            time_digits: None,
        }
    }
}

/// All streams and tables, by name.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    definitions: BTreeMap<String, Definition>,
    /// The virtual tables of each pipeline, keyed by the pipeline's name followed by
    /// [`COUNTS_SUFFIX`] or [`OPERATORS_SUFFIX`].
    counts_tables: BTreeMap<String, Definition>,
    /// Names of streams and tables left behind by terminated pipelines.
    orphaned: BTreeSet<String>,
    /// Names of stored statements that no longer compile. They define nothing, but can be dropped.
    unusable: BTreeSet<String>,
    /// Sources from before feature level 5, with the microseconds that their statements declare.
    precise: BTreeMap<String, Definition>,
    types: Types,
    /// The current version of each user-defined function.
    pub functions: super::UserFunctions,
    /// Only in the copy of one client or statement. They take precedence over all other names.
    pub aliases: super::Aliases,
    /// Only in the copy that one statement is compiled with.
    statistics: Statistics,
    /// Likewise: the streams that are inferred for that statement. See [`Catalog::mark_undeclared`].
    undeclared: BTreeMap<String, bool>,
    /// Likewise, and only if that statement needs it.
    system: Option<Arc<SystemCatalog>>,
}

/// Suffix appended to a pipeline's name to name its counts table, a virtual table of its row
/// counters per stage and partition.
pub const COUNTS_SUFFIX: &str = "$counts";

/// The columns of a counts table. A column is null for a stage that does not have that counter.
pub const COUNTS_COLUMNS: [&str; 12] = [
    "stage",
    "partition",
    "rows",
    "applied",
    "late",
    "filtered",
    "rejected",
    "assigned",
    "window_late",
    "aggregated",
    "closed",
    "failed",
];

impl Catalog {
    /// An empty catalog.
    pub fn new() -> Catalog {
        Catalog::default()
    }

    /// Adds a definition, replacing any with the same name.
    pub fn put(&mut self, definition: Definition) {
        self.orphaned.remove(&definition.name);
        self.precise.remove(&definition.name);
        self.definitions.insert(definition.name.clone(), definition);
    }

    /// Takes what an older declaration compiles to from feature level 5. If that only adds microseconds
    /// to its columns, new statements read it so, while the older ones keep their plans.
    pub fn put_precise(&mut self, new: &Definition) {
        let Some(old) = self.get(&new.name).filter(|old| old.columns.len() == new.columns.len()) else { return };
        let types = || old.columns.iter().zip(&new.columns).map(|(old, new)| (&old.data_type, &new.data_type));
        if types().any(|(old, new)| old != new) && types().all(|(old, new)| *old == without_micros(new)) {
            let precise =
                Definition { columns: new.columns.clone(), event_time: new.event_time.clone(), ..old.clone() };
            self.precise.insert(new.name.clone(), precise);
        }
    }

    /// Whether statements from before feature level 5 drop microseconds that this column declares.
    pub fn gains_precision(&self, source: &str, column: &str) -> bool {
        let mut columns = self.precise.get(source).into_iter().flat_map(|it| &it.columns);
        columns.any(|it| it.name == column && it.data_type != without_micros(&it.data_type))
    }

    /// The catalog for a new statement, if it names a source of [`Catalog::put_precise`].
    pub(super) fn with_declared_precision(&self, kind: &StatementKind) -> Option<Catalog> {
        self.precise.first_key_value()?;
        let mut names = kind.source_names().into_iter().chain(kind.insert_target());
        names.any(|name| self.precise.keys().any(|it| name.matches(it))).then(|| {
            let mut catalog = self.clone();
            // An older view reads milliseconds, and its times must still equal those of its sources.
            let views = kind.source_names().into_iter().filter_map(|name| self.find(name)?.view.as_deref());
            for input in views.flat_map(View::inputs) {
                if input.columns.iter().all(|it| it.data_type == without_micros(&it.data_type)) {
                    catalog.precise.remove(&input.name);
                }
            }
            // Older pipelines and brokers reject a time that is no longer an integer.
            let has_kafka_time = |target: &Definition| {
                [(Part::Key, target.key_format), (Part::Value, target.value_format)].into_iter().any(
                    |(part, format)| {
                        format == Format::Kafka
                            && target.logical_fields(part).iter().any(|it| it.1.data_type().is_timestamp())
                    },
                )
            };
            if let Some(target) = kind.insert_target().and_then(|name| self.find(name))
                && (target.dialect == Dialect::Ksql || has_kafka_time(target))
            {
                catalog.precise.remove(&target.name);
            }
            catalog.definitions.append(&mut catalog.precise);
            catalog
        })
    }

    /// The catalog for a statement, unless this one has the same aliases.
    pub(super) fn with_aliases(&self, aliases: super::Aliases) -> Option<Catalog> {
        (aliases != self.aliases).then(|| Catalog { aliases, ..self.clone() })
    }

    /// Adds the virtual tables of a pipeline.
    pub fn put_counts(&mut self, pipeline: &str) {
        self.put_virtual_table(format!("{pipeline}{COUNTS_SUFFIX}"), &COUNTS_COLUMNS);
        self.put_virtual_table(format!("{pipeline}{OPERATORS_SUFFIX}"), &OPERATORS_COLUMNS);
    }

    fn put_virtual_table(&mut self, name: String, columns: &[&str]) {
        let column = |(index, name): (usize, &&str)| {
            let logical_type =
                if ["stage", "operator"].contains(name) { LogicalType::String } else { LogicalType::BigInt };
            DefinitionColumn::new((*name).to_owned(), logical_type, leat_plan::ColumnOrigin::Value(index))
        };
        let definition = Definition::virtual_table(name, columns.iter().enumerate().map(column).collect());
        self.counts_tables.insert(definition.name.clone(), definition);
    }

    /// Marks a definition as left behind by a terminated pipeline, so that a new one can reuse its
    /// name.
    pub fn mark_orphaned(&mut self, name: &str) {
        self.orphaned.insert(name.to_owned());
    }

    /// Notes that the statement with this name no longer compiles.
    pub fn mark_unusable(&mut self, name: &str) {
        self.unusable.insert(name.to_owned());
    }

    /// Whether there is something to drop.
    pub(super) fn has_statement(&self, name: &Identifier) -> bool {
        self.find(name).is_some() || self.unusable.iter().any(|it| name.matches(it))
    }

    /// Whether a definition was left behind by a terminated pipeline.
    pub fn is_orphaned(&self, name: &str) -> bool {
        self.orphaned.contains(name)
    }

    /// Sets what the optimizer knows about the topics.
    pub fn set_statistics(&mut self, statistics: Statistics) {
        self.statistics = statistics;
    }

    /// Notes that a stream is inferred for the statement, so that nobody has chosen its types. They can widen
    /// unless a stored statement reads the topic with them.
    pub fn mark_undeclared(&mut self, name: &str, can_widen: bool) {
        self.undeclared.insert(name.to_owned(), can_widen);
    }

    /// `None` for a declared stream.
    pub(super) fn can_widen(&self, name: &str) -> Option<bool> {
        self.undeclared.get(name).copied()
    }

    pub(super) fn statistics(&self) -> &Statistics {
        &self.statistics
    }

    /// Lets a statement use `pg_catalog` and `information_schema`.
    pub fn set_system(&mut self, system: SystemCatalog) {
        self.system = Some(Arc::new(system.with_routines(&self.functions)));
    }

    /// A plan that was compiled with this snapshot is valid only once.
    pub fn system(&self) -> Option<&Arc<SystemCatalog>> {
        self.system.as_ref()
    }

    /// Whether a name refers to the system catalog, and so to no definition or topic.
    pub fn is_system_name(&self, name: &Identifier) -> bool {
        name.has_system_schema() || (self.system.is_some() && is_system_name(name))
    }

    /// The named types defined by `CREATE TYPE`.
    pub fn types(&self) -> &Types {
        &self.types
    }

    /// Registers a named type. `name` must be in upper case.
    pub fn put_type(&mut self, name: String, data_type: LogicalType) {
        self.types.insert(name, data_type);
    }

    /// Removes a definition by its exact name.
    pub fn remove(&mut self, name: &str) -> Option<Definition> {
        self.orphaned.remove(name);
        self.unusable.remove(name);
        self.precise.remove(name);
        self.counts_tables.remove(&format!("{name}{COUNTS_SUFFIX}"));
        self.counts_tables.remove(&format!("{name}{OPERATORS_SUFFIX}"));
        self.definitions.remove(name)
    }

    /// Looks up a definition by its exact name.
    pub fn get(&self, name: &str) -> Option<&Definition> {
        self.definitions.get(name)
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Definition> {
        self.definitions.get_mut(name)
    }

    /// Resolves an identifier to a definition: an exact match, or else a case-insensitive one if
    /// the identifier is unquoted.
    pub fn find(&self, name: &Identifier) -> Option<&Definition> {
        if self.is_system_name(name) {
            return None;
        }
        if let Some(qualified) = self.aliases.resolve(name) {
            return self.get(&qualified);
        }
        let all_definitions = || self.definitions.values().chain(self.counts_tables.values());
        self.get(&name.text).or_else(|| all_definitions().find(|other| name.matches(&other.name)))
    }

    /// All definitions, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Definition> {
        self.definitions.values()
    }
}

fn without_micros(data_type: &Type) -> Type {
    match data_type {
        Type::Array(item) => Type::Array(without_micros(item).into()),
        Type::Map(key, value) => Type::Map(without_micros(key).into(), without_micros(value).into()),
        Type::Struct(fields) => {
            Type::Struct(fields.iter().map(|(name, it)| (name.clone(), without_micros(it))).collect())
        }
        scalar => scalar.in_millis(),
    }
}
