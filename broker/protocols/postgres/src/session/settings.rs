//! The values of PostgreSQL's parameters and of Leat's settings in a session. They are immutable
//! and shared, so a transaction that changes none copies none.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use leat_planner::compile::{ClientInfo, RECORD_CACHE_SETTING, ResultType, SETTINGS};
use leat_sql::prepared::Connection;
use leat_sql_runtime::account::Reservation;
use leat_values::SqlState;
use leat_values::logical::LogicalType;
use leat_values::value::Value;
use pgwire::messages::startup::ParameterStatus;

use super::Session;
use super::command::Assignment;
use super::error::{Error, Result};
use super::limits::Memory;
use super::parameters::{self, Domain, PARAMETERS, REPORTED, Severity, parse_timeout};
use super::response::Column;
use super::rows::Rows;
use crate::encoding::Style;
use crate::socket::Socket;

const SETTINGS_BYTES_MAX: usize = 256 << 10;

/// They last for one transaction, and start as the parameters with the prefix `default_`.
const TRANSACTION_MODES: [&str; 3] = ["transaction_isolation", "transaction_read_only", "transaction_deferrable"];

type Map = BTreeMap<String, String>;

pub(super) struct Values {
    parameters: Map,
    /// Leat's settings and variables.
    properties: Map,
    pub(super) style: Style,
    pub(super) statement_timeout: Option<Duration>,
    pub(super) idle_in_transaction_timeout: Option<Duration>,
    pub(super) idle_session_timeout: Option<Duration>,
    /// `None` for `auto`.
    pub(super) partial_fetch: Option<bool>,
    pub(super) min_severity: Severity,
    pub(super) is_read_only: bool,
    _memory: Reservation,
}

impl Values {
    fn new(parameters: Map, properties: Map, memory: &Memory) -> Result<Rc<Values>> {
        let entry_bytes = |(name, value): (&String, &String)| name.len() + value.len() + 2 * size_of::<String>();
        let bytes: usize = parameters.iter().chain(&properties).map(entry_bytes).sum();
        if bytes > SETTINGS_BYTES_MAX {
            let message = format!("the settings of a session can have at most {SETTINGS_BYTES_MAX} bytes");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Rc::new(Values {
            style: Style::from_parameters(&parameters)?,
            statement_timeout: parse_timeout(&parameters["statement_timeout"]),
            idle_in_transaction_timeout: parse_timeout(&parameters["idle_in_transaction_session_timeout"]),
            idle_session_timeout: parse_timeout(&parameters["idle_session_timeout"]),
            partial_fetch: parameters.get("partial_fetch").filter(|it| *it != "auto").map(|it| it == "on"),
            min_severity: Severity::of_level(&parameters["client_min_messages"]),
            is_read_only: parameters["transaction_read_only"] == "on",
            // Only savepoints accumulate these, and they check the limit.
            _memory: memory.charge(bytes),
            parameters,
            properties,
        }))
    }

    /// The style in which no digits are lost.
    pub(super) fn exact_style(&self) -> Result<Style> {
        Ok(Style::from_parameters(&[("timezone".to_owned(), self.parameters["timezone"].clone())].into())?)
    }

    fn get(&self, name: &str) -> Option<&String> {
        self.parameters.get(name).or_else(|| self.properties.get(name))
    }

    fn with(self: &Rc<Self>, name: &str, value: Option<&String>, memory: &Memory) -> Result<Rc<Values>> {
        if self.get(name) == value {
            return Ok(self.clone());
        }
        let (mut parameters, mut properties) = (self.parameters.clone(), self.properties.clone());
        let map = if is_property(name) { &mut properties } else { &mut parameters };
        match value {
            Some(value) => map.insert(name.to_owned(), value.clone()),
            None => map.remove(name),
        };
        Values::new(parameters, properties, memory)
    }

    fn publish(&self, connection: &Connection, initial: &Values) {
        let mut parameters = initial.parameters.clone();
        parameters.extend(self.parameters.clone());
        connection.set_settings(self.properties.clone());
        let client = connection.client();
        connection.set_client(ClientInfo { parameters, ..ClientInfo::clone(&client) });
    }
}

#[derive(Clone)]
pub(super) struct Snapshot {
    current: Rc<Values>,
    /// Lacks the changes of `SET LOCAL`.
    after_commit: Rc<Values>,
}

impl Snapshot {
    fn of(values: &Rc<Values>) -> Snapshot {
        Snapshot { current: values.clone(), after_commit: values.clone() }
    }
}

pub(super) struct Settings {
    /// What `RESET` restores.
    initial: Rc<Values>,
    state: Snapshot,
    reported: Option<Rc<Values>>,
}

impl Settings {
    pub(super) async fn at_startup(
        connection: &Connection,
        memory: &Memory,
        startup: &Map,
        connections_max: u32,
        has_tls: bool,
    ) -> Result<Settings> {
        let mut defaults: Map =
            PARAMETERS.iter().map(|(name, value, _)| (name.to_ascii_lowercase(), (*value).to_owned())).collect();
        defaults.insert("session_authorization".to_owned(), connection.client().user.clone());
        defaults.insert("max_connections".to_owned(), connections_max.to_string());
        defaults.insert("ssl".to_owned(), if has_tls { "on" } else { "off" }.to_owned());
        let initial = Values::new(defaults, connection.settings(), memory)?;
        initial.publish(connection, &initial);
        let mut settings = Settings { state: Snapshot::of(&initial), initial, reported: None };
        let options = parse_options(startup.get("options").map_or("", String::as_str))?;
        for (name, value) in options.iter().chain(startup) {
            if !["user", "database", "options"].contains(&name.as_str()) {
                settings.set(connection, memory, &(name.to_ascii_lowercase(), Some(value.clone())), false).await?;
            }
        }
        settings.commit(connection);
        Ok(Settings { initial: settings.state.current.clone(), ..settings })
    }

    pub(super) fn current(&self) -> &Values {
        &self.state.current
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        self.state.clone()
    }

    pub(super) fn restore(&mut self, connection: &Connection, state: Snapshot) {
        if !Rc::ptr_eq(&self.state.current, &state.current) {
            state.current.publish(connection, &self.initial);
        }
        self.state = state;
    }

    pub(super) fn commit(&mut self, connection: &Connection) {
        self.restore(connection, Snapshot::of(&self.state.after_commit));
    }

    pub(super) fn transaction_modes(&self) -> [Assignment; 3] {
        TRANSACTION_MODES.map(|name| (name.to_owned(), self.current().get(name).cloned()))
    }

    async fn set(
        &mut self,
        connection: &Connection,
        memory: &Memory,
        (name, value): &Assignment,
        is_local: bool,
    ) -> Result<()> {
        let name = name.strip_prefix("ksql.streams.").unwrap_or(name);
        let value = value.as_ref().or(self.initial.get(name));
        let value = match is_property(name) {
            true => normalize_property(connection, name, value).await?,
            false => Some(parameters::normalize(name, value.map_or("", String::as_str), &connection.client().user)?),
        };
        // Once it has been set, a parameter of the application exists even after a rollback.
        if !is_property(name) && self.initial.get(name).is_none() {
            self.initial = self.initial.with(name, Some(&String::new()), memory)?;
        }
        self.assign(connection, memory, (name, value.as_ref()), is_local || TRANSACTION_MODES.contains(&name))
    }

    fn assign(
        &mut self,
        connection: &Connection,
        memory: &Memory,
        (name, value): (&str, Option<&String>),
        is_local: bool,
    ) -> Result<()> {
        let mut state = Snapshot { current: self.state.current.with(name, value, memory)?, ..self.snapshot() };
        if !is_local {
            let mode = name.strip_prefix("default_").filter(|mode| TRANSACTION_MODES.contains(mode));
            for name in std::iter::once(name).chain(mode) {
                state.after_commit = state.after_commit.with(name, value, memory)?;
            }
        }
        self.restore(connection, state);
        Ok(())
    }

    /// Takes over what a statement such as `DEFINE` has changed in the connection.
    pub(super) fn adopt(&mut self, connection: &Connection, memory: &Memory) -> Result<()> {
        let (old, new) = (self.state.current.clone(), connection.settings());
        old.publish(connection, &self.initial);
        let mut changed = old.properties.keys().chain(new.keys()).filter(|name| old.get(name) != new.get(*name));
        changed.try_for_each(|name| self.assign(connection, memory, (name.as_str(), new.get(name)), false))
    }

    /// Sends the reported parameters that the client does not know yet.
    pub(super) fn report(&mut self, socket: &mut Socket) {
        let known = self.reported.replace(self.state.current.clone());
        if known.as_ref().is_some_and(|known| Rc::ptr_eq(known, &self.state.current)) {
            return;
        }
        for name in REPORTED {
            let key = name.to_ascii_lowercase();
            let value = &self.current().parameters[&key];
            if known.as_ref().is_none_or(|known| known.parameters[&key] != *value) {
                socket.send(ParameterStatus::new(name.to_owned(), value.clone()));
            }
        }
    }

    pub(super) fn show(&self, name: Option<&str>) -> Result<Rows> {
        let get = |name: &str| self.current().get(&name.to_ascii_lowercase()).map(String::as_str);
        let describe = |(name, _, domain): &(&str, &str, Domain)| {
            let description = match domain {
                Domain::Ignored => "Has no effect.",
                Domain::ReadOnly => "Cannot be changed.",
                _ => "",
            };
            [*name, get(name).unwrap_or_default(), description].map(Value::string).to_vec()
        };
        let rows = match name {
            None => PARAMETERS.iter().map(describe).collect(),
            Some(name) => {
                let exists = self.initial.get(name).is_some() || SETTINGS.iter().any(|(other, _)| *other == name);
                let value = get(name).or(exists.then_some(""));
                [vec![Value::string(value.ok_or_else(|| parameters::unrecognized(name))?)]].into()
            }
        };
        Ok(Rows::constant(show_columns(name), rows))
    }
}

impl Session<'_> {
    pub(super) async fn set(&mut self, assignments: &[Assignment], is_local: bool) -> Result<()> {
        for assignment in assignments {
            Box::pin(self.settings.set(&self.connection, &self.memory, assignment, is_local)).await?;
            if let (name, Some(value)) = assignment
                && parameters::is_repeatable_read(name, value)
            {
                let message = "the isolation level is READ COMMITTED instead: each statement sees the current data";
                self.notify(Severity::Warning, SqlState::WARNING, message);
            }
        }
        Ok(())
    }

    pub(super) async fn reset_all(&mut self) -> Result<()> {
        let (modes, initial) = (self.settings.transaction_modes(), Snapshot::of(&self.settings.initial));
        self.settings.restore(&self.connection, initial);
        self.set(&modes, true).await
    }
}

pub(super) fn show_columns(name: Option<&str>) -> Rc<[Column]> {
    let names = match name {
        Some(name) => vec![parameters::find(name).map_or(name, |(spelling, _)| spelling)],
        None => vec!["name", "setting", "description"],
    };
    names.into_iter().map(|name| (name.to_owned(), ResultType::from(LogicalType::String))).collect()
}

/// The first part of the name decides, so that a misspelled setting of Leat is refused instead of
/// becoming a parameter of the application.
fn is_property(name: &str) -> bool {
    // In release 0.4.0, an application could use this one's prefix.
    let has_prefix = |other: &str| other != RECORD_CACHE_SETTING && other.split('.').next() == name.split('.').next();
    name.starts_with("${") || SETTINGS.iter().any(|(other, _)| *other == name || has_prefix(other))
}

/// Lets Leat's own statement validate a setting, and leaves the connection as it was.
async fn normalize_property(connection: &Connection, name: &str, value: Option<&String>) -> Result<Option<String>> {
    let quote = |text: &str| format!("'{}'", text.replace('\'', "''"));
    let text = match value {
        Some(value) => format!("SET {} = {}", quote(name), quote(value)),
        None => format!("UNSET {}", quote(name)),
    };
    let before = connection.settings();
    let mut execution = connection.execute(&connection.prepare(&text, &[]).await?, Vec::new());
    while execution.next().await?.is_some() {}
    let value = connection.settings().remove(name);
    connection.set_settings(before);
    Ok(value)
}

/// Parses `-c name=value` and `--name=value`. A backslash escapes the next character.
fn parse_options(text: &str) -> Result<Map> {
    let (mut words, mut word, mut chars) = (Vec::new(), String::new(), text.chars());
    while let Some(char) = chars.next() {
        match char {
            '\\' => word.extend(chars.next()),
            _ if char.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(char),
        }
    }
    words.push(word);
    let (mut words, mut options) = (words.iter().map(String::as_str).filter(|word| !word.is_empty()), Map::new());
    while let Some(word) = words.next() {
        let option = if word == "-c" { words.next() } else { word.strip_prefix("-c").or(word.strip_prefix("--")) };
        let (name, value) = option.and_then(|option| option.split_once('=')).ok_or_else(|| {
            Error::new(SqlState::SYNTAX_ERROR, format!("invalid startup option \"{word}\": expected -c name=value"))
        })?;
        options.insert(if is_property(name) { name.to_owned() } else { name.replace('-', "_") }, value.to_owned());
    }
    Ok(options)
}
