//! Checks and applies the options of a statement. A stored secret never reaches another address than
//! the one that it was given for, and no error quotes a value.

use leat_connector_api::Options;
use leat_metadata::{Connection, Connector, ErrorKind, SealedOptions};
use leat_planner::sql::{self, REDACTED, Setting};
use leat_sql_runtime::{Pipelines, connectors};

use crate::Failure;

/// The options that choose the user and what it can access.
const ACCOUNT_KEYS: [&str; 5] = ["username", "password", "database-name", "credential", "scope"];

/// Whether an option decides who receives the secrets.
fn is_address(key: &str) -> bool {
    ["url", "uri", "hostname", "port", "oauth2-server-uri", "s3.endpoint"].contains(&key) || key.starts_with("ssl")
}

/// What a statement does to the options `old`, which are empty for a new object.
pub(super) struct OptionChange {
    old: SealedOptions,
    set: Options,
    reset: Vec<String>,
}

impl OptionChange {
    /// `keys` are the valid ones, as in `Driver::option_keys`.
    pub(super) fn new<'a>(
        old: SealedOptions,
        settings: impl IntoIterator<Item = &'a Setting>,
        reset: &[String],
        keys: &[&str],
    ) -> Result<OptionChange, Failure> {
        let mut set = Options::default();
        for Setting { name, value, .. } in settings {
            check_key(name, keys)?;
            if value == REDACTED {
                return Err(invalid(format!("'{REDACTED}' only stands for the secret '{name}': write its value")));
            }
            if old.plain.get(name) != Some(value) {
                set.0.insert(name.clone(), value.clone());
            }
        }
        reset.iter().try_for_each(|key| check_key(key, keys))?;
        let reset = old.keys().filter(|key| reset.contains(key)).cloned().collect();
        let change = OptionChange { old, set, reset };
        let kept = change.old.secrets.keys().filter(|secret| change.keys().all(|key| key != *secret));
        let kept = Vec::from_iter(kept.map(|secret| format!("'{secret}'"))).join(", ");
        if let Some(address) = change.address()
            && !kept.is_empty()
        {
            return Err(invalid(format!("changing '{address}' requires {kept} again, in the same statement")));
        }
        Ok(change)
    }

    /// For a statement that lists all options. A redacted secret keeps its value.
    pub(super) fn replacing(old: SealedOptions, settings: &[&Setting], keys: &[&str]) -> Result<OptionChange, Failure> {
        let reset = Vec::from_iter(old.keys().filter(|key| settings.iter().all(|it| it.name != **key)).cloned());
        let is_set = |it: &&Setting| it.value != REDACTED || !old.secrets.contains_key(&it.name);
        OptionChange::new(old.clone(), settings.iter().copied().filter(is_set), &reset, keys)
    }

    fn keys(&self) -> impl Iterator<Item = &String> {
        self.set.0.keys().chain(&self.reset)
    }

    /// The first changed option that is a part of the address.
    pub(super) fn address(&self) -> Option<&String> {
        self.keys().find(|key| is_address(key))
    }

    /// For the options of an existing table, or of its connection.
    pub(super) fn check_keeps_position(&self, pipelines: &Pipelines, connector: &Connector) -> Result<(), Failure> {
        let (table, driver) = (&connector.name, pipelines.connectors.driver(&connector.kind));
        let fixed = driver.map(|it| it.position_keys()).unwrap_or_default();
        let Some(key) = self.keys().find(|key| fixed.contains(&key.as_str())) else { return Ok(()) };
        Err(invalid(format!(
            "'{key}' cannot be changed, because the position of {table} refers to it: drop {table} first"
        )))
    }

    /// For the options of a table that uses `connection`.
    pub(super) fn check_no_override(&self, connection: &Connection) -> Result<(), Failure> {
        let is_reserved = |key: &&String| {
            is_address(key) || ACCOUNT_KEYS.contains(&key.as_str()) || connection.options.secrets.contains_key(*key)
        };
        let Some(key) = self.set.0.keys().find(is_reserved) else { return Ok(()) };
        Err(invalid(format!(
            "a table that uses connection {} cannot set '{key}': alter the connection, or create another",
            connection.name
        )))
    }

    /// The new options. It decrypts nothing, so a secret whose key is lost can be set again.
    pub(super) async fn apply(mut self, pipelines: &Pipelines) -> Result<SealedOptions, Failure> {
        for key in &self.reset {
            self.old.remove(key);
        }
        self.old.set_all(connectors::seal(pipelines, &self.set).await?);
        Ok(self.old)
    }
}

fn check_key(key: &str, keys: &[&str]) -> Result<(), Failure> {
    if keys.iter().any(|known| known.strip_suffix('*').map_or(*known == key, |prefix| key.starts_with(prefix))) {
        return Ok(());
    }
    let nearest = keys.iter().copied().find(|known| known.starts_with(key));
    Err(invalid(match nearest.or_else(|| sql::nearest(key, keys.iter().copied())) {
        Some(nearest) => format!("there is no option '{key}'; did you mean '{nearest}'?"),
        None => format!("there is no option '{key}'; expected one of {}", keys.join(", ")),
    }))
}

/// The options as users see them.
pub(super) fn redacted(options: &SealedOptions) -> impl Iterator<Item = (&str, &str)> {
    options.keys().map(|key| (key.as_str(), options.plain.get(key).map_or(REDACTED, String::as_str)))
}

fn invalid(message: String) -> Failure {
    Failure::new(ErrorKind::Invalid, message)
}
