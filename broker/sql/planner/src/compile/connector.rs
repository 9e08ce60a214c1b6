//! Tables with a connector. Each is an ordinary table over a topic of its own, unless it is a sink with an
//! [input](super::sink_input). Compiling one needs neither its connection nor a secret.

use leat_connector_descriptors::{ALL, Descriptor, Role, choices};
use leat_plan::ColumnOrigin;
use leat_values::SqlState;
use leat_values::logical::LogicalType;
use serde::{Deserialize, Serialize};

use super::context::CompileContext;
use super::insert::resolve_source;
use super::schemas::is_flink_format_option;
use super::source::Options;
use super::{Action, Catalog, Definition, Dialect, Session, SinkInput};
use crate::notice::{Code, Notice};
use crate::sql::{self, ConnectorStatement, Define, Error, Setting, StatementKind};

/// The connectors without a driver.
const KAFKA_CONNECTORS: [&str; 2] = ["kafka", "upsert-kafka"];

/// The options of all tables with a connector that are not for its driver.
pub const TABLE_OPTIONS: [&str; 11] = [
    "connector",
    "dialect",
    "format",
    "value.format",
    "partitions",
    "replicas",
    "retention_ms",
    "idle",
    "future",
    "history",
    "scan.watermark.idle-timeout",
];

/// `None` for a table over a Kafka topic. Fails for an unknown connector.
fn descriptor(settings: &[Setting]) -> Result<Option<&'static Descriptor>, Error> {
    let Some(Setting { value, value_location, .. }) = Options(settings).find("connector") else { return Ok(None) };
    let names = || KAFKA_CONNECTORS.into_iter().chain(ALL.iter().map(|it| it.name));
    if names().any(|name| name == value) {
        return Ok(Descriptor::find(value));
    }
    let error = Error::unsupported(*value_location, format!("there is no connector '{value}'"));
    Err(error.expected(alternative(&value.to_ascii_lowercase())).suggest(value, names()))
}

/// What to use instead of an unknown connector.
fn alternative(name: &str) -> String {
    let similar = ALL.iter().filter(|it| it.keywords.iter().any(|keyword| name.starts_with(keyword)));
    let usages = Vec::from_iter(similar.map(|it| it.usage()));
    match name {
        _ if !usages.is_empty() => usages.join(", or "),
        _ if name.ends_with("-cdc") => {
            "'kafka' with 'format' = 'debezium-json', and Debezium to write the topic".to_owned()
        }
        "print" | "blackhole" => "a SELECT with EMIT CHANGES, which prints its rows".to_owned(),
        "datagen" | "faker" => "'kafka', and INSERT INTO or a producer to write the rows".to_owned(),
        _ => format!(
            "'kafka', 'upsert-kafka', {}. For another system, use a 'kafka' table and run that system's plugin in \
             Kafka Connect",
            choices()
        ),
    }
}

/// What moves the records of a table's topic from or to another system.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ConnectorDefinition {
    pub kind: &'static Descriptor,
    /// The name after `USING CONNECTION`.
    pub connection: Option<String>,
    /// What a sink reads instead of a topic of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<Box<SinkInput>>,
}

fn is_driver_option(name: &str) -> bool {
    !(TABLE_OPTIONS.contains(&name) || is_format_option(name))
}

fn is_format_option(name: &str) -> bool {
    name.starts_with("json.") || name.starts_with("csv.") || is_flink_format_option(name)
}

impl Define {
    /// Its connector, if that has a driver.
    pub fn connector_kind(&self) -> Option<&'static Descriptor> {
        descriptor(&self.settings).ok().flatten()
    }

    /// The options that the planner neither uses nor checks.
    pub fn driver_options(&self) -> impl Iterator<Item = &Setting> {
        self.settings.iter().filter(|setting| is_driver_option(&setting.name))
    }
}

impl Definition {
    /// The indexes of the columns that its records store.
    pub(super) fn physical_indexes(&self) -> Vec<usize> {
        let is_stored = |index: &usize| {
            let column = &self.columns[*index];
            column.computed.is_none() && matches!(column.origin, ColumnOrigin::Key(_) | ColumnOrigin::Value(_))
        };
        (0..self.columns.len()).filter(is_stored).collect()
    }

    /// The columns that its records store, and the primary key as indexes of those.
    pub fn physical_columns(&self) -> (Vec<(String, LogicalType)>, Vec<usize>) {
        let stored = self.physical_indexes();
        let key = self.key_columns().iter().filter_map(|key| stored.iter().position(|it| it == key)).collect();
        let columns = stored.iter().map(|&index| &self.columns[index]);
        (columns.map(|it| (it.name.clone(), it.logical_type.clone())).collect(), key)
    }

    /// Its connector, if it has one.
    pub fn connector_kind(&self) -> Option<&'static Descriptor> {
        self.connector.as_ref().map(|connector| connector.kind)
    }

    /// What it reads, if it is a sink without a topic of its own.
    pub fn sink_input(&self) -> Option<&SinkInput> {
        self.connector.as_ref()?.input.as_deref()
    }

    /// What its connector moves, if it has one.
    pub fn connector_role(&self) -> Option<Role> {
        self.connector_kind().map(|kind| kind.role)
    }
}

impl ConnectorDefinition {
    pub(super) fn of(define: &Define, session: &Session) -> Result<Option<ConnectorDefinition>, Error> {
        match (descriptor(&define.settings)?, &define.connection) {
            (None, None) => Ok(None),
            (None, Some(name)) => Err(Error::at(name.at, "a table over a Kafka topic uses no connection")
                .expected(format!("'connector' = {} in WITH", choices()))),
            (Some(kind), connection) => {
                session.corrections().require_extended_syntax("a connector", define.name.at)?;
                let connection = connection.as_ref().map(|it| it.text.clone());
                Ok(Some(ConnectorDefinition { kind, connection, input: None }))
            }
        }
    }

    /// The dialect of queries over the table.
    pub(super) fn dialect(&self, define: &Define) -> Result<Dialect, Error> {
        match Options(&define.settings).find("dialect") {
            None => Ok(Dialect::from_name(self.kind.dialect).unwrap_or(Dialect::Standard)),
            Some(setting) => Dialect::from_name(&setting.value).filter(|it| *it != Dialect::Ksql).ok_or_else(|| {
                Error::at(setting.value_location, format!("a connector cannot have the dialect '{}'", setting.value))
                    .expected("'standard', 'postgresql' or 'flink'")
            }),
        }
    }

    /// The options with which Flink would declare the table's topic.
    pub(super) fn topic_settings(&self, define: &Define, session: &Session) -> Result<Vec<Setting>, Error> {
        let inline_key = define.columns.iter().find(|it| it.origin == sql::ColumnOrigin::Key).map(|it| &it.name);
        let key = define.primary_key.first().or(inline_key);
        if let Some(key) = key.filter(|_| self.kind.role == Role::MessageSource) {
            let error = Error::at(key.at, "the messages of a queue are a stream, which has no primary key");
            return Err(error.expected("columns without PRIMARY KEY"));
        }
        let format = if self.kind.role == Role::TableSource { "debezium-json" } else { "json" };
        let mut settings = define.settings.clone();
        settings.retain(|it| !is_driver_option(&it.name) && it.name != "connector" && it.name != "dialect");
        settings.iter().try_for_each(|setting| self.check_option(setting, format))?;
        let topic = session.name(&define.name);
        let is_upsert = key.is_some() && !self.kind.is_source();
        let defaults = [
            ("connector", Some(if is_upsert { "upsert-kafka" } else { "kafka" })),
            ("topic", Some(topic.as_str())),
            ("format", Some(format)),
            ("key.format", key.map(|_| "json")),
            ("json.timestamp-format.standard", Some("ISO-8601")),
            ("partitions", (self.kind.role != Role::TableSink).then_some("1")),
        ];
        for (name, value) in defaults {
            if let Some(value) = value.filter(|_| Options(&settings).find(name).is_none()) {
                let at = define.name.at;
                settings.push(Setting { name: name.to_owned(), value: value.to_owned(), at, value_location: at });
            }
        }
        Ok(settings)
    }

    fn check_option(&self, Setting { name, value, at, .. }: &Setting, format: &str) -> Result<(), Error> {
        let is_format = name == "format" || name == "value.format";
        let reason = match self.kind.role {
            _ if self.kind.is_source() && name == "partitions" && value != "1" => {
                "one partition keeps its order".to_owned()
            }
            Role::TableSource if name == "retention_ms" => "its topic must keep all rows".to_owned(),
            Role::MessageSource if is_format && value.to_ascii_lowercase().starts_with("debezium") => {
                "the messages of a queue are a stream".to_owned()
            }
            Role::MessageSource => return Ok(()),
            _ if is_format_option(name) || (is_format && !value.eq_ignore_ascii_case(format)) => {
                format!("its format is always {format}, with ISO 8601 timestamps")
            }
            _ => return Ok(()),
        };
        let message = format!("the connector '{}' cannot have this '{name}': {reason}", self.kind.name);
        Err(Error::unsupported(*at, message).expected("the statement without the option"))
    }
}

/// Refuses a connector in `CREATE ... AS` and a sink without rows, and adds a notice if a query reads a sink.
pub(super) fn check_query(
    kind: &StatementKind,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<(), Error> {
    if !matches!(kind, StatementKind::Describe { .. } | StatementKind::ShowCreate { .. }) {
        kind.source_names().into_iter().try_for_each(|name| super::sink_input::check_has_rows(name, catalog))?;
    }
    let query = match kind {
        // Earlier releases ignored the option.
        StatementKind::CreateAs(create)
            if session.corrections().refuses_connector_results && descriptor(&create.settings)?.is_some() =>
        {
            return Err(sql::connector_with_query(&create.name));
        }
        StatementKind::CreateAs(create) => &create.query,
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => query,
        _ => return Ok(()),
    };
    for table in query.source_names().into_iter().filter_map(|name| catalog.find(name)) {
        let Some(sink) = table.connector_kind().filter(|kind| !kind.is_source()) else { continue };
        let source = ALL.iter().find(|it| it.is_source() && it.system == sink.system);
        let remedy = source.map_or_else(String::new, |it| format!(" Use 'connector' = {}.", it.usage()));
        context.note(Notice::warning(
            Code::Semantics,
            format!(
                "{} is a sink, so this reads the rows that were inserted in Leat, not those in the other \
                 system.{remedy}",
                table.name
            ),
        ));
    }
    Ok(())
}

pub(super) fn compile(statement: &ConnectorStatement, catalog: &Catalog) -> Result<Action, Error> {
    let mut statement = statement.clone();
    if let ConnectorStatement::AlterTable { name, .. }
    | ConnectorStatement::Pause(name)
    | ConnectorStatement::Resume { name, .. } = &mut statement
    {
        let table = resolve_source(name, catalog)?;
        if table.connector.is_none() {
            let error = Error::of(SqlState::WRONG_OBJECT_TYPE, name.at, format!("'{}' has no connector", table.name));
            return Err(error.expected("a table that SHOW CONNECTORS lists"));
        }
        name.text.clone_from(&table.name);
    }
    if let ConnectorStatement::AlterTable { name, set, reset } = &statement
        && let Some(option) = set.iter().map(|it| &it.name).chain(reset).find(|it| !is_driver_option(it))
    {
        let error = Error::unsupported(name.at, format!("the option '{option}' cannot be changed"));
        return Err(error.expected("DROP TABLE, and CREATE TABLE with the new value"));
    }
    Ok(Action::Connector(Box::new(statement)))
}
