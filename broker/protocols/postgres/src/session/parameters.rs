//! PostgreSQL's run-time parameters. A value that would change results is either followed or
//! refused; only those that tune PostgreSQL itself are accepted without effect.

use std::time::Duration;

use leat_values::SqlState;
use leat_values::postgres::Zone;

use self::Domain::{
    Boolean, Choice, DateStyle, Encoding, Ignored, Integer, Only, ReadOnly, Text, TimeZone, Timeout, User,
};
use super::error::{Error, Result};

/// The values that a parameter accepts.
#[derive(Clone, Copy)]
pub(super) enum Domain {
    ReadOnly,
    Text,
    Ignored,
    Boolean,
    Integer(i32, i32),
    Timeout,
    Choice(&'static [&'static str]),
    /// PostgreSQL has further values, which are not supported.
    Only(&'static [&'static str]),
    DateStyle,
    TimeZone,
    Encoding,
    /// The session's own user.
    User,
}

const ISOLATION: Domain = Only(&["read committed", "read uncommitted"]);
const LEVELS: Domain =
    Choice(&["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"]);
const LOCALE: Domain = Only(&["C", "POSIX", "C.UTF-8", "en_US.UTF-8"]);

/// The name, the default and the domain of each parameter.
pub(super) const PARAMETERS: &[(&str, &str, Domain)] = &[
    ("application_name", "", Text),
    ("array_nulls", "on", Only(&["on"])),
    ("backslash_quote", "safe_encoding", Ignored),
    ("block_size", "8192", ReadOnly),
    ("bytea_output", "hex", Choice(&["hex", "escape"])),
    ("check_function_bodies", "on", Ignored),
    ("client_connection_check_interval", "0", Ignored),
    ("client_encoding", "UTF8", Encoding),
    ("client_min_messages", "notice", LEVELS),
    ("cursor_tuple_fraction", "0.1", Ignored),
    ("DateStyle", "ISO, MDY", DateStyle),
    ("default_table_access_method", "heap", Ignored),
    ("default_tablespace", "", Ignored),
    ("default_transaction_deferrable", "off", Boolean),
    ("default_transaction_isolation", "read committed", ISOLATION),
    ("default_transaction_read_only", "off", Boolean),
    ("effective_cache_size", "4GB", Ignored),
    ("enable_bitmapscan", "on", Ignored),
    ("enable_hashagg", "on", Ignored),
    ("enable_hashjoin", "on", Ignored),
    ("enable_indexscan", "on", Ignored),
    ("enable_mergejoin", "on", Ignored),
    ("enable_nestloop", "on", Ignored),
    ("enable_seqscan", "on", Ignored),
    ("enable_sort", "on", Ignored),
    ("escape_string_warning", "on", Ignored),
    ("extra_float_digits", "1", Integer(-15, 3)),
    ("from_collapse_limit", "8", Ignored),
    ("geqo", "on", Ignored),
    ("idle_in_transaction_session_timeout", "0", Timeout),
    ("idle_session_timeout", "0", Timeout),
    ("in_hot_standby", "off", ReadOnly),
    ("integer_datetimes", "on", ReadOnly),
    ("IntervalStyle", "postgres", Only(&["postgres"])),
    ("is_superuser", "off", ReadOnly),
    ("jit", "off", Ignored),
    ("join_collapse_limit", "8", Ignored),
    ("lc_collate", "C", ReadOnly),
    ("lc_ctype", "C.UTF-8", ReadOnly),
    ("lc_messages", "C", Ignored),
    ("lc_monetary", "C", LOCALE),
    ("lc_numeric", "C", LOCALE),
    ("lc_time", "C", LOCALE),
    ("lock_timeout", "0", Timeout),
    ("maintenance_work_mem", "64MB", Ignored),
    ("max_connections", "", ReadOnly),
    ("max_identifier_length", "63", ReadOnly),
    ("max_index_keys", "32", ReadOnly),
    ("max_parallel_workers_per_gather", "0", Ignored),
    ("max_prepared_transactions", "0", ReadOnly),
    ("partial_fetch", "auto", Choice(&["auto", "on", "off"])),
    ("password_encryption", "scram-sha-256", ReadOnly),
    ("plan_cache_mode", "auto", Ignored),
    ("random_page_cost", "4", Ignored),
    ("role", "none", User),
    ("row_security", "on", Ignored),
    ("search_path", "\"$user\", public", Text),
    ("server_encoding", "UTF8", ReadOnly),
    ("server_version", concat!("15.0 (Leat ", env!("CARGO_PKG_VERSION"), ")"), ReadOnly),
    ("server_version_num", "150000", ReadOnly),
    ("session_authorization", "", User),
    ("ssl", "off", ReadOnly),
    ("standard_conforming_strings", "on", Only(&["on"])),
    ("statement_timeout", "0", Timeout),
    ("synchronize_seqscans", "on", Ignored),
    ("synchronous_commit", "on", Ignored),
    ("tcp_keepalives_count", "0", Ignored),
    ("tcp_keepalives_idle", "0", Ignored),
    ("tcp_keepalives_interval", "0", Ignored),
    ("temp_buffers", "8MB", Ignored),
    ("TimeZone", "UTC", TimeZone),
    ("transaction_deferrable", "off", Boolean),
    ("transaction_isolation", "read committed", ISOLATION),
    ("transaction_read_only", "off", Boolean),
    ("transform_null_equals", "off", Only(&["off"])),
    ("work_mem", "4MB", Ignored),
    ("xmloption", "content", Ignored),
];

/// The parameters whose changes are sent in ParameterStatus messages.
pub(super) const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

const UNITS_MS: [(&str, u32); 5] = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Severity {
    Debug,
    Notice,
    Warning,
    Error,
}

impl Severity {
    /// The lowest severity that a value of `client_min_messages` lets through.
    pub(super) fn of_level(level: &str) -> Severity {
        match level {
            "error" => Severity::Error,
            "warning" => Severity::Warning,
            "notice" | "info" | "log" => Severity::Notice,
            _ => Severity::Debug,
        }
    }

    pub(super) fn name(self) -> &'static str {
        ["DEBUG", "NOTICE", "WARNING", "ERROR"][self as usize]
    }
}

/// The spelling and the domain of a parameter.
pub(super) fn find(name: &str) -> Option<(&'static str, Domain)> {
    PARAMETERS.iter().find(|(other, ..)| other.eq_ignore_ascii_case(name)).map(|(name, _, domain)| (*name, *domain))
}

pub(super) fn unrecognized(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
        .with_hint("SHOW ALL lists PostgreSQL's parameters, and SHOW PROPERTIES Leat's settings.")
}

/// Validates a value, and returns it as `SHOW` has it. A name with a dot is the application's own.
pub(super) fn normalize(name: &str, value: &str, user: &str) -> Result<String> {
    let domain = find(name).map(|(_, domain)| domain).or(name.contains('.').then_some(Text));
    let refuse = |state, expected: &str| {
        Error::new(state, format!("parameter \"{name}\" cannot be \"{value:.64}\": it must be {expected}"))
    };
    let invalid = |expected: &str| refuse(SqlState::INVALID_PARAMETER_VALUE, expected);
    let unsupported = |expected: &str| refuse(SqlState::FEATURE_NOT_SUPPORTED, expected);
    let word = parse_boolean(value).map_or(value, |is_on| if is_on { "on" } else { "off" });
    let choose = |choices: &[&str]| choices.iter().find(|it| it.eq_ignore_ascii_case(word)).map(|it| (*it).to_owned());
    match domain.ok_or_else(|| unrecognized(name))? {
        _ if value.contains('\0') => Err(invalid("text without zero bytes")),
        _ if is_repeatable_read(name, value) => Ok("read committed".to_owned()),
        ReadOnly => {
            Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{name}\" cannot be changed")))
        }
        Text if name == "application_name" => Ok(value[..value.floor_char_boundary(63)].to_owned()),
        Text | Ignored => Ok(value.to_owned()),
        Boolean => choose(&["on", "off"]).ok_or_else(|| invalid("on or off")),
        Choice(choices) => choose(choices).ok_or_else(|| invalid(&choices.join(" or "))),
        Only(choices) => choose(choices).ok_or_else(|| unsupported(&choices.join(" or "))),
        Integer(min, max) => match value.trim().parse::<i32>() {
            Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
            _ => Err(invalid(&format!("an integer from {min} to {max}"))),
        },
        Timeout => {
            let ms =
                parse_ms(value).ok_or_else(|| invalid("a duration of up to 24 days, such as '500ms' or '2min'"))?;
            let unit = UNITS_MS.iter().find(|(_, size)| ms > 0 && ms.is_multiple_of(*size));
            Ok(unit.map_or_else(|| "0".to_owned(), |(unit, size)| format!("{}{unit}", ms / size)))
        }
        DateStyle if value.to_ascii_uppercase().split(',').all(|it| ["ISO", "MDY", "US"].contains(&it.trim())) => {
            Ok("ISO, MDY".to_owned())
        }
        DateStyle => Err(unsupported("ISO, MDY")),
        TimeZone => {
            let zone = Zone::parse(value).ok_or_else(|| invalid("a zone such as Europe/Paris"))?.to_string();
            // JDBC has to recognize the offset that it has sent, such as `GMT-02:00`.
            Ok(if zone.starts_with('<') && value.trim().parse::<f64>().is_err() { value.to_owned() } else { zone })
        }
        Encoding if is_utf8(value) => Ok("UTF8".to_owned()),
        // It means no conversion. psql chooses it in the C locale.
        Encoding => choose(&["SQL_ASCII"]).ok_or_else(|| unsupported("UTF8")),
        User if value == user || (name, value) == ("role", "none") => Ok(value.to_owned()),
        User => Err(refuse(SqlState::INSUFFICIENT_PRIVILEGE, "the user of this connection")),
    }
}

/// DuckDB and postgres_fdw read only with this level, so it is lowered instead of refused.
pub(super) fn is_repeatable_read(name: &str, value: &str) -> bool {
    ["transaction_isolation", "default_transaction_isolation"].contains(&name)
        && value.eq_ignore_ascii_case("repeatable read")
}

pub(super) fn is_utf8(encoding: &str) -> bool {
    let name: String = encoding.chars().filter(char::is_ascii_alphanumeric).collect();
    name.eq_ignore_ascii_case("utf8") || name.eq_ignore_ascii_case("unicode")
}

pub(super) fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some(true),
        "off" | "false" | "f" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

fn parse_ms(text: &str) -> Option<u32> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let size = match unit.trim() {
        "" => 1.0,
        "us" => 0.001,
        unit => f64::from(UNITS_MS.iter().find(|(name, _)| *name == unit)?.1),
    };
    let ms = (number.trim().parse::<f64>().ok()? * size).round_ties_even();
    (0.0..=f64::from(i32::MAX)).contains(&ms).then_some(ms as u32)
}

/// Zero turns a timeout off.
pub(super) fn parse_timeout(text: &str) -> Option<Duration> {
    parse_ms(text).filter(|ms| *ms > 0).map(|ms| Duration::from_millis(ms.into()))
}
