//! Diagnostics: `tracing` to standard error, filtered by `LEAT_LOG`.

use std::{fmt, io};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use crate::terminal::error::{Error, Result};
use crate::terminal::escape::escape_lines;

/// The environment variable that holds the filter.
pub(crate) const LOG_FILTER_ENV_VAR: &str = "LEAT_LOG";

/// The log targets that replace `leat_broker`, the single target of earlier releases.
const BROKER_CRATES: &[&str] = &[
    "leat_admin",
    "leat_config",
    "leat_coordinator",
    "leat_http",
    "leat_kafka",
    "leat_maintenance",
    "leat_metadata",
    "leat_node",
    "leat_peer_api",
    "leat_pipeline::operator",
    "leat_replica",
    "leat_sql",
];

/// Log targets of earlier releases, mapped to their current equivalents. An entry also maps the
/// children of its target, unless they have a longer entry.
const LEGACY_TARGETS: &[(&str, &[&str])] = &[
    ("leat::commands", &["leat_cli::commands"]),
    ("leat_broker", BROKER_CRATES),
    ("leat_broker::broker::connections", &["leat_kafka::connections"]),
    ("leat_broker::cluster::decide", &["leat_node::cluster::commit"]),
    ("leat_broker::config", &["leat_config"]),
    ("leat_broker::coordinator", &["leat_node::coordinators", "leat_coordinator"]),
    ("leat_broker::doors", &["leat_node::listeners"]),
    ("leat_broker::groups", &["leat_coordinator::groups"]),
    ("leat_broker::handlers", &["leat_admin", "leat_kafka"]),
    ("leat_broker::handlers::admin", &["leat_admin", "leat_kafka_admin", "leat_kafka::api_versions"]),
    ("leat_broker::handlers::login", &["leat_kafka::sasl"]),
    ("leat_broker::http", &["leat_http"]),
    ("leat_broker::journal", &["leat_maintenance::audit_writer"]),
    ("leat_broker::metadata", &["leat_metadata"]),
    ("leat_broker::pipelines", &["leat_sql_runtime"]),
    ("leat_broker::pipelines::hold", &["leat_sql_runtime::retention_holds"]),
    ("leat_broker::pipelines::lane", &["leat_sql_runtime::output_channel"]),
    ("leat_broker::pipelines::task::live", &["leat_sql_runtime::task::active"]),
    ("leat_broker::replica", &["leat_replica"]),
    ("leat_broker::shard::owned", &["leat_node::shard::driver"]),
    ("leat_broker::shard::owned::fetching", &["leat_node::shard::driver::snapshot_fetch"]),
    ("leat_broker::shard::owned::reading", &["leat_node::shard::driver::catch_up"]),
    ("leat_broker::transactions", &["leat_node::coordinators", "leat_coordinator::transactions"]),
    ("leat_disk::writer::end", &["leat_disk::writer::shutdown"]),
    ("leat_disk::writer::lent", &["leat_disk::writer::offload"]),
    ("leat_replica::steer", &["leat_replica::reconfiguration"]),
    ("leat_rights", &["leat_authorizer"]),
    ("leat_storage::ballots", &["leat_storage::hard_state"]),
    ("leat_storage::log::room", &["leat_storage::log::preallocation"]),
    ("leat_storage::own", &["leat_storage::ownership"]),
];

/// Log output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Human-readable lines
    Text,
    /// One JSON object per line
    Json,
}

/// Starts logging, with the filter `default` if `LEAT_LOG` is unset or empty.
pub(crate) fn start(default: &str, format: Format) -> Result<()> {
    let filter = match std::env::var(LOG_FILTER_ENV_VAR) {
        Ok(filter) if !filter.is_empty() => filter,
        // Commands report failed records themselves.
        _ if default == "warn" => "warn,leat_client::producer::failures=off".to_owned(),
        _ => default.to_owned(),
    };
    let parsed = parse_filter(&filter)
        .map_err(|error| Error::Usage(format!("{LOG_FILTER_ENV_VAR}={filter}: {error}; example: info,leat=debug")))?;
    // A failed write, e.g. on a full disk, would be reported with `eprintln`, which then panics.
    let builder = tracing_subscriber::fmt().with_env_filter(parsed).with_writer(io::stderr).log_internal_errors(false);
    // The reload handle has a different type for each format.
    macro_rules! init_subscriber {
        ($builder:expr) => {{
            let builder = $builder.with_filter_reloading();
            let handle = builder.reload_handle();
            builder.init();
            leat_broker::open_log_levels(filter, move |filter| {
                handle.reload(parse_filter(filter)?).map_err(|error| error.to_string())
            });
        }};
    }
    match format {
        Format::Text => init_subscriber!(builder.with_ansi(is_colored()).fmt_fields(EscapedFields)),
        Format::Json => init_subscriber!(builder.json()),
    }
    Ok(())
}

/// Escapes control characters in all fields of a log line, since clients choose names and ids.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape_lines(&text))
    }
}

fn parse_filter(filter: &str) -> std::result::Result<EnvFilter, String> {
    EnvFilter::builder().parse(expand_legacy_targets(filter)).map_err(|error| error.to_string())
}

/// Whether to color log lines: on a terminal, unless `NO_COLOR` is set (no-color.org).
fn is_colored() -> bool {
    let is_disabled = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !is_disabled && io::IsTerminal::is_terminal(&io::stderr())
}

/// Expands targets of earlier releases to their current equivalents. The original directives come
/// last, so they take precedence.
fn expand_legacy_targets(filter: &str) -> String {
    let target_len = |directive: &str| directive.trim().find(['=', '[']).unwrap_or(directive.trim().len());
    let mut directives = Vec::new();
    for directive in filter.split(',').map(str::trim) {
        let (name, level_suffix) = directive.split_at(target_len(directive));
        let ancestors = LEGACY_TARGETS.iter().filter_map(|(old, new)| {
            let child = name.strip_prefix(old).filter(|child| child.is_empty() || child.starts_with("::"))?;
            Some((child, *new))
        });
        if let Some((child, targets)) = ancestors.min_by_key(|(child, _)| child.len()) {
            directives.extend(targets.iter().map(|new| format!("{new}{child}{level_suffix}")));
        }
    }
    directives.extend(filter.split(',').map(|directive| directive.trim().to_owned()));
    directives.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn legacy_log_targets_expand_to_the_current_modules() {
        assert_eq!(expand_legacy_targets("info"), "info");
        assert_eq!(
            expand_legacy_targets("info,leat_broker::replica=trace"),
            "leat_replica=trace,info,leat_broker::replica=trace"
        );
        let all = expand_legacy_targets("leat_broker=debug, leat_replica=warn");
        assert!(all.contains(",leat_node=debug,") && all.contains(",leat_replica=debug,"), "{all}");
        assert!(
            all.ends_with(",leat_broker=debug,leat_replica=warn"),
            "{all}: the original directives take precedence"
        );
        assert!(EnvFilter::builder().parse(&all).is_ok());
        assert_eq!(
            expand_legacy_targets("leat_broker[{peer=1}]=debug").matches("[{peer=1}]=debug").count(),
            BROKER_CRATES.len() + 1
        );
        for (old, new) in [
            ("leat_broker::peers::links", "leat_node::peers::links"),
            ("leat_broker::retention", "leat_maintenance::retention"),
            ("leat_broker::doors::issuer", "leat_node::listeners::issuer"),
            ("leat_broker::handlers::fetch", "leat_kafka::fetch"),
        ] {
            let expanded = expand_legacy_targets(&format!("{old}=trace"));
            assert!(expanded.split(',').any(|directive| directive == format!("{new}=trace")), "{expanded}");
        }
    }
}
