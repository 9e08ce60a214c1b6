//! The statements of connections. Credentials are checked only through a table that uses them.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_connector_api::{Dialer, Driver, Error, Options};
use leat_metadata::acl::Operation;
use leat_metadata::record::ConnectionDropped;
use leat_metadata::{Connection, Connector, ConnectorState, ErrorKind, Image, Kind, SealedOptions};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Setting};
use leat_protocol::Uuid;
use leat_sql_runtime::{Catalog, Pipelines, connectors};
use leat_values::SqlState;
use serde_json::json;

use super::conflict;
use super::options::{OptionChange, redacted};
use crate::authorization::SqlAuthorizer;
use crate::stored::commit;
use crate::{Event, EventSender, Failure, ScriptError};

pub(super) const LIST_COLUMNS: [&str; 3] = ["connection", "options", "tables"];
pub(super) const DESCRIBE_COLUMNS: [&str; 2] = ["option", "value"];

const NAME_BYTES_MAX: usize = 200;

pub(super) async fn create(
    pipelines: &Pipelines,
    name: &str,
    if_not_exists: bool,
    settings: &[Setting],
    out: &EventSender,
) -> Result<(), ScriptError> {
    if pipelines.server.image().connection(name).is_some() {
        if if_not_exists {
            return out.send(Event::Done(format!("Connection {name} already exists."))).await;
        }
        let message = format!("connection {name} already exists: change it with ALTER CONNECTION");
        return Err(Failure::new(ErrorKind::AlreadyExists, message).into());
    }
    // The name is a part of ACLs, in which `*` has a meaning.
    let is_valid = |char: char| char.is_alphanumeric() || "._-".contains(char);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_valid) {
        let message = format!("the name of a connection has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-'");
        return Err(Failure::new(ErrorKind::Invalid, message).into());
    }
    let change = OptionChange::new(SealedOptions::default(), settings, &[], &option_keys(pipelines))?;
    if change.address().is_none() {
        return Err(Failure::new(ErrorKind::Invalid, "the option 'url' is missing; add it to WITH").into());
    }
    let (id, options) = (Uuid::new_v4().as_bytes().to_vec(), change.apply(pipelines).await?);
    store(pipelines, Connection { id, name: name.to_owned(), options, version: 0 }, out).await?;
    out.send(Event::Done(format!("Connection {name} is created."))).await
}

pub(super) async fn alter(
    pipelines: &Pipelines,
    name: &str,
    set: &[Setting],
    reset: &[String],
    out: &EventSender,
) -> Result<(), ScriptError> {
    let image = pipelines.server.image();
    let old = require(&image, name)?;
    let change = OptionChange::new(old.options.clone(), set, reset, &option_keys(pipelines))?;
    for user @ Connector { name: table, options, .. } in users(&image, &old) {
        change.check_keeps_position(pipelines, user)?;
        if let Some((address, secret)) = change.address().zip(options.secrets.keys().next()) {
            let message = format!(
                "changing '{address}' would send the '{secret}' of {table} elsewhere: PAUSE {table}, and remove that \
                 with ALTER TABLE ... RESET first"
            );
            return Err(conflict(message).into());
        }
    }
    store(pipelines, Connection { options: change.apply(pipelines).await?, ..Connection::clone(&old) }, out).await?;
    // Only a warning, since the other system may get the new password afterwards.
    let user = users(&image, &old).min_by_key(|it| it.state() != ConnectorState::Running);
    if let Some(user) = user
        && let Some(error) = super::table::check(pipelines, user).await
    {
        let warning = Notice::warning(
            Code::ConnectorState,
            format!("connection {name} is stored, but {} cannot use it now: {error}.", user.name),
        );
        out.send_notices(vec![warning]).await?;
    }
    let failed = users(&image, &old).filter(|it| it.state() == ConnectorState::Failed);
    out.send_notices(
        failed
            .map(|it| {
                Notice::new(
                    Code::ConnectorState,
                    format!("Connector {0} has failed: RESUME {0} starts it again.", it.name),
                )
            })
            .collect(),
    )
    .await?;
    out.send(Event::Done(format!("Connection {name} is altered."))).await
}

pub(super) async fn drop(
    pipelines: &Pipelines,
    name: &str,
    if_exists: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let image = pipelines.server.image();
    if if_exists && image.connection(name).is_none() {
        return out.send(Event::Done(format!("Connection {name} does not exist."))).await;
    }
    let connection = require(&image, name)?;
    if let Some(user) = users(&image, &connection).next() {
        let message = format!("table {} uses connection {name}; drop it first", user.name);
        return Err(conflict(message).with_state(SqlState::DEPENDENT_OBJECTS_STILL_EXIST).into());
    }
    commit(&pipelines.server, Kind::ConnectionDropped(ConnectionDropped { id: connection.id.clone() }).into()).await?;
    out.send(Event::Done(format!("Connection {name} is dropped."))).await
}

pub(super) async fn list(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let image = authorizer.server.image();
    let rows = image.connections().filter(|it| is_visible(authorizer, &it.name)).map(|connection| {
        let tables = users(&image, connection).map(|it| it.name.as_str());
        let mut tables = Vec::from_iter(tables.filter(|table| catalog.has_connector(table)));
        tables.sort_unstable();
        vec![json!(connection.name), json!(sql::options_text(redacted(&connection.options))), json!(tables.join(", "))]
    });
    out.send_table(&LIST_COLUMNS, rows).await
}

pub(super) async fn show_create(
    authorizer: &SqlAuthorizer<'_>,
    name: &str,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let options = sql::options_text(redacted(&require_visible(authorizer, name)?.options));
    let text = format!("CREATE CONNECTION {} WITH ({options});", sql::quote_identifier(name));
    out.send_table(&["statement"], [vec![json!(text)]]).await
}

pub(super) async fn describe(authorizer: &SqlAuthorizer<'_>, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    let connection = require_visible(authorizer, name)?;
    let rows = redacted(&connection.options).map(|(key, value)| vec![json!(key), json!(value)]);
    out.send_table(&DESCRIBE_COLUMNS, rows).await
}

pub(super) fn require(image: &Image, name: &str) -> Result<Arc<Connection>, Failure> {
    image.connection(name).cloned().ok_or_else(|| unknown(name))
}

fn require_visible(authorizer: &SqlAuthorizer<'_>, name: &str) -> Result<Arc<Connection>, Failure> {
    if is_visible(authorizer, name) { require(&authorizer.server.image(), name) } else { Err(unknown(name)) }
}

fn is_visible(authorizer: &SqlAuthorizer<'_>, name: &str) -> bool {
    authorizer.with_auth_context(|auth| {
        [Operation::Read, Operation::Write].into_iter().any(|it| auth.require_connection(it, name).is_ok())
    })
}

fn unknown(name: &str) -> Failure {
    Failure::new(ErrorKind::NotFound, format!("there is no connection '{name}'; see SHOW CONNECTIONS"))
}

fn users<'a>(image: &'a Image, connection: &'a Connection) -> impl Iterator<Item = &'a Connector> {
    image.live_connectors().filter(|it| it.connection_id == connection.id).map(Arc::as_ref)
}

/// The options of all drivers, and Flink's `type`, which has no effect.
fn option_keys(pipelines: &Pipelines) -> Vec<&'static str> {
    let mut keys = BTreeSet::from(["type"]);
    for driver in pipelines.connectors.drivers() {
        keys.extend(driver.option_keys());
    }
    keys.into_iter().collect()
}

async fn store(pipelines: &Pipelines, connection: Connection, out: &EventSender) -> Result<(), ScriptError> {
    let warning = check_address(pipelines, &connection).await?;
    commit(&pipelines.server, Kind::ConnectionStored(connection).into()).await?;
    out.send_notices(Vec::from_iter(warning)).await
}

/// Fails for an invalid address, and warns of the first host that is not allowed or cannot be resolved.
async fn check_address(pipelines: &Pipelines, connection: &Connection) -> Result<Option<Notice>, ScriptError> {
    // Secrets whose key is lost can be set again one at a time.
    let Ok(options) = connectors::unseal(pipelines, &connection.options).await else { return Ok(None) };
    let scrub = |error: Error| connectors::scrub(&options, &error.to_string());
    let invalid = |message: String| Failure::new(ErrorKind::Invalid, message);
    let driver = driver_for(pipelines.connectors.drivers(), &options).map_err(invalid)?;
    let dialer = Dialer::new(&pipelines.server.config());
    for (host, port) in driver.addresses(&options).map_err(|error| invalid(scrub(error)))? {
        if let Err(error) = dialer.check(&host, port).await {
            return Ok(Some(Notice::warning(
                Code::ConnectorState,
                format!("connection {}: {}.", connection.name, scrub(error)),
            )));
        }
    }
    Ok(None)
}

/// A driver that can use the address: by the scheme of its URL, or else one that takes its other kind of address.
fn driver_for<'a>(drivers: &'a [Arc<dyn Driver>], options: &Options) -> Result<&'a Arc<dyn Driver>, String> {
    let scheme = options.get("url").map(|url| url.trim().split_once(':').unwrap_or_default().0.to_ascii_lowercase());
    let found = drivers.iter().find(|driver| match &scheme {
        Some(scheme) => driver.url_schemes().contains(&scheme.as_str()),
        None => driver.option_keys().contains(&if options.get("uri").is_some() { "uri" } else { "hostname" }),
    });
    found.ok_or_else(|| {
        let schemes = BTreeSet::from_iter(drivers.iter().flat_map(|driver| driver.url_schemes()).copied());
        format!(
            "the option 'url' must start with one of the schemes {}; for other systems, use Kafka Connect",
            Vec::from_iter(schemes).join(", ")
        )
    })
}
