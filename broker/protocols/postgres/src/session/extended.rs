//! The messages of the extended query protocol.

use leat_values::SqlState;
use leat_values::postgres::PgType;
use leat_values::value::Value;
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
};

use super::Session;
use super::command::{self, Command};
use super::error::{Error, Result};
use super::portal::State;
use super::response::{Formats, describe_rows};
use crate::encoding::{Format, decode};

impl Session<'_> {
    pub(super) async fn parse(&mut self, message: Parse) -> Result<()> {
        let (name, text) = (message.name.unwrap_or_default(), message.query);
        if name.is_empty() {
            self.statements.remove("");
        }
        let mut ranges = command::split(&text);
        let range = ranges.next();
        if ranges.next().is_some() {
            let error = Error::new(SqlState::SYNTAX_ERROR, "cannot insert multiple commands into a prepared statement");
            return Err(error.with_hint("Send them one at a time."));
        }
        let types = message.type_oids.into_iter().map(declared_type).collect::<Result<Vec<_>>>()?;
        let prepared = self.prepare(&text, range, &types).await?;
        self.add_statement(name, prepared)?;
        self.client.socket.send(ParseComplete::new());
        Ok(())
    }

    pub(super) async fn bind(&mut self, message: Bind) -> Result<()> {
        let prepared = self.load_statement(&message.statement_name.unwrap_or_default()).await?;
        self.transaction.admit(&prepared.command)?;
        let (given, required) = (message.parameters.len(), prepared.parameters.len());
        if given != required {
            let message = format!("the Bind message has {given} parameters, but the statement requires {required}");
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let formats = Formats::new(message.parameter_format_codes, given, "parameters")?;
        let (mut values, mut elements) = (Vec::with_capacity(given), 0);
        for (index, (bytes, pg_type)) in message.parameters.iter().zip(&prepared.parameters).enumerate() {
            if let Some(bytes) = bytes.as_ref().filter(|_| pg_type.element().is_some()) {
                elements += elements_max(bytes, formats.get(index));
                self.memory.check_elements(elements)?;
            }
            let style = &self.settings.current().style;
            let value =
                bytes.as_ref().map_or(Ok(Value::Null), |bytes| decode(bytes, *pg_type, formats.get(index), style));
            values.push(value.map_err(|failure| {
                Error::from(failure).with_hint(format!("Parameter ${} has the type {}.", index + 1, pg_type.sql_name()))
            })?);
        }
        let formats = match self.columns(&prepared) {
            Some(columns) => Formats::new(message.result_column_format_codes, columns.len(), "columns")?,
            None => Formats::default(),
        };
        let name = message.portal_name.unwrap_or_default();
        let portal = self.new_portal(&name, prepared, values, formats)?;
        self.portals.insert(name, portal);
        self.client.socket.send(BindComplete::new());
        Ok(())
    }

    pub(super) fn describe(&mut self, message: Describe) -> Result<()> {
        let name = message.name.unwrap_or_default();
        let (columns, formats) = if is_statement(message.target_type)? {
            let prepared = self.statement(&name)?.clone();
            let types = prepared.parameters.iter().map(|pg_type| pg_type.oid()).collect();
            self.client.socket.send(ParameterDescription::new(types));
            (self.columns(&prepared), Formats::default())
        } else {
            if let Some(portal) = self.portals.get_mut(&name) {
                portal.expects_full_fetches |= matches!(portal.prepared.command, Command::Declare { .. });
            }
            let portal = self.portal(&name)?;
            (portal.columns.clone(), portal.formats.clone())
        };
        describe_rows(self.client.socket, columns.as_deref(), &formats)
    }

    pub(super) async fn execute(&mut self, message: Execute) -> Result<()> {
        let name = message.name.unwrap_or_default();
        self.transaction.admit(&self.portal(&name)?.prepared.command)?;
        let mut portal = self.take_portal(&name)?;
        let limit = u64::try_from(message.max_rows).ok().filter(|rows| *rows > 0).unwrap_or(u64::MAX);
        self.run_portal(&mut portal, limit).await?.send(self.client.socket);
        self.portals.entry(name).or_insert(portal);
        Ok(())
    }

    pub(super) async fn sync(&mut self) -> Result<()> {
        for portal in self.portals.values_mut() {
            portal.expects_full_fetches |= matches!(portal.state, State::Ready(_));
        }
        self.commit_implicit().await
    }

    pub(super) fn close(&mut self, message: Close) -> Result<()> {
        let name = message.name.unwrap_or_default();
        if is_statement(message.target_type)? {
            self.statements.remove(&name);
        } else {
            self.portals.remove(&name);
        }
        self.client.socket.send(CloseComplete::new());
        Ok(())
    }
}

/// The most elements that an array parameter can have.
pub(super) fn elements_max(bytes: &[u8], format: Format) -> usize {
    match format {
        Format::Text => bytes.split(|byte| *byte == b',' || byte.is_ascii_whitespace()).count(),
        Format::Binary => bytes.len() / size_of::<i32>(),
    }
}

/// `None` leaves the type to inference.
fn declared_type(oid: u32) -> Result<Option<PgType>> {
    match PgType::from_oid(oid) {
        None if oid != 0 => {
            Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("the type with OID {oid} does not exist"))
                .with_hint("Send the parameter as text. The table pg_type lists the types."))
        }
        pg_type => Ok(pg_type.filter(|pg_type| *pg_type != PgType::UNKNOWN)),
    }
}

fn is_statement(target: u8) -> Result<bool> {
    match target {
        b'S' | b'P' => Ok(target == b'S'),
        _ => Err(Error::new(
            SqlState::PROTOCOL_VIOLATION,
            format!("the target {target} of Describe or Close is not S or P"),
        )),
    }
}
