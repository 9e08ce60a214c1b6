//! Log levels that operators can read and change at runtime (KIP-412). Changes last until the
//! process exits.
//!
//! Logging is owned by the program that embeds the broker, which enables changes by calling
//! [`open_log_levels`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

use leat_metadata::ApiError;
use leat_protocol::ErrorCode;
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;

/// Kafka's name for the root logger.
const ROOT_LOGGER: &str = "root";

/// Top-level log targets. Each has children, such as `leat_node::peers`. `leat_rights` is the name
/// that 0.2.0 had for `leat_authorizer`, and `leat_peer_api` was a crate of 0.3.0.
const LOGGERS: [&str; 20] = [
    "leat_admin",
    "leat_authorizer",
    "leat_broker",
    "leat_config",
    "leat_coordinator",
    "leat_disk",
    "leat_http",
    "leat_kafka",
    "leat_maintenance",
    "leat_metadata",
    "leat_net",
    "leat_node",
    "leat_peer_api",
    "leat_pipeline",
    "leat_replica",
    "leat_rights",
    "leat_security",
    "leat_sql",
    "leat_storage",
    "leat_values",
];

/// Kafka's levels and their `tracing` equivalents.
const LEVELS: [(&str, &str); 6] = [
    ("TRACE", "trace"),
    ("DEBUG", "debug"),
    ("INFO", "info"),
    ("WARN", "warn"),
    ("ERROR", "error"),
    ("FATAL", "error"),
];

type ApplyFilter = dyn Fn(&str) -> Result<(), String> + Send + Sync;

struct LogFilter {
    /// The filter directives at startup.
    filter: String,
    apply: Box<ApplyFilter>,
    /// Levels changed at runtime.
    overrides: Mutex<BTreeMap<String, &'static str>>,
}

static LOG_FILTER: OnceLock<LogFilter> = OnceLock::new();

/// Lets operators change this process's log levels (`kafka-configs --entity-type broker-loggers`).
/// `filter` holds the current directives in the syntax of `tracing_subscriber::EnvFilter`, and
/// `apply` installs new ones.
pub fn open_log_levels(filter: String, apply: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) {
    // Only the first call takes effect.
    let _ = LOG_FILTER.set(LogFilter { filter, apply: Box::new(apply), overrides: Mutex::default() });
}

/// Lists each logger with its level. If levels cannot be changed, lists only the root logger, with
/// the most verbose enabled level.
pub fn levels() -> Vec<(String, String)> {
    let Some(log_filter) = LOG_FILTER.get() else {
        return vec![(ROOT_LOGGER.to_owned(), LevelFilter::current().to_string().to_uppercase())];
    };
    let overrides = log_filter.overrides.lock();
    let directives = log_filter.directives(&overrides);
    let overridden_children =
        overrides.keys().map(String::as_str).filter(|name| !LOGGERS.contains(name) && *name != ROOT_LOGGER);
    let names = [ROOT_LOGGER].into_iter().chain(LOGGERS).chain(overridden_children);
    names.map(|name| (name.to_owned(), level(&directives, name).to_uppercase())).collect()
}

pub fn can_change() -> bool {
    LOG_FILTER.get().is_some()
}

/// Sets levels; `None` removes an override. With `validate_only`, nothing changes.
pub fn change(changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), ApiError> {
    let invalid_config = |message: String| ApiError::new(ErrorCode::INVALID_CONFIG, message);
    let Some(log_filter) = LOG_FILTER.get() else {
        return Err(invalid_config(
            "The program that embeds this broker does not allow changing log levels.".to_owned(),
        ));
    };
    let mut overrides = log_filter.overrides.lock();
    let mut new_overrides = overrides.clone();
    for (name, requested) in changes {
        let crate_name = name.split("::").next().unwrap_or_default();
        let is_path = name.chars().all(|char| char.is_alphanumeric() || char == '_' || char == ':');
        if *name != ROOT_LOGGER && !(LOGGERS.contains(&crate_name) && is_path) {
            return Err(invalid_config(format!("Logger {name} does not exist!")));
        }
        match requested {
            None if *name == ROOT_LOGGER => {
                let message = "Removing the log level of the root logger is not allowed".to_owned();
                return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message));
            }
            None => _ = new_overrides.remove(*name),
            Some(requested) => {
                let Some((_, level)) = LEVELS.iter().find(|(kafka, _)| kafka == requested) else {
                    let valid = LEVELS.map(|(kafka, _)| kafka).join(", ");
                    return Err(invalid_config(format!(
                        "Cannot set the log level of {name} to {requested} as it is not a supported log level. Valid log levels are {valid}"
                    )));
                };
                new_overrides.insert((*name).to_owned(), level);
            }
        }
    }
    if !validate_only {
        (log_filter.apply)(&log_filter.directives(&new_overrides)).map_err(invalid_config)?;
        tracing::info!(levels = ?new_overrides, "log levels changed");
        *overrides = new_overrides;
    }
    Ok(())
}

impl LogFilter {
    /// The startup filter followed by the overrides, which take precedence.
    fn directives(&self, overrides: &BTreeMap<String, &'static str>) -> String {
        let overrides = overrides.iter().map(|(name, level)| match name.as_str() {
            ROOT_LOGGER => (*level).to_owned(),
            name => format!("{name}={level}"),
        });
        [self.filter.clone()].into_iter().chain(overrides).collect::<Vec<_>>().join(",")
    }
}

/// The level of a logger, from the directive whose target is the longest prefix of its name.
/// Ignores directives that filter by field.
fn level<'a>(directives: &'a str, name: &str) -> &'a str {
    let target_levels =
        directives.split(',').map(str::trim).filter(|directive| !directive.contains('[')).filter_map(|directive| {
            match directive.split_once('=') {
                Some((target, level)) => Some((target, level)),
                None if directive.parse::<LevelFilter>().is_ok() => Some(("", directive)),
                None if directive.is_empty() => None,
                None => Some((directive, "trace")),
            }
        });
    let matching =
        target_levels.filter(|(target, _)| target.is_empty() || name != ROOT_LOGGER && name.starts_with(target));
    matching.max_by_key(|(target, _)| target.len()).map_or("error", |(_, level)| level)
}

impl fmt::Debug for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogFilter")
            .field("filter", &self.filter)
            .field("overrides", &self.overrides)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_target_wins_and_the_last_breaks_ties() {
        let filter = "info,leat_replica=debug,leat=warn,leat_replica::log[x]=trace,leat_disk,leat_replica=error";
        let levels = ["root", "leat_replica", "leat_replica::wire", "leat_net", "leat_disk"];
        assert_eq!(levels.map(|name| level(filter, name)), ["info", "error", "error", "warn", "trace"]);
        assert_eq!(level("leat=info", ROOT_LOGGER), "error");
    }
}
