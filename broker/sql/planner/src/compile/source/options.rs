//! Checks and parses the options of `WITH (...)`.

use crate::compile::catalog::{Bound, Dialect};
use crate::compile::schemas::{self, KSQL_SCHEMA_OPTIONS};
use crate::notice::{Code, Notice};
use crate::sql::{Error, Setting};
use leat_plan::{Encoding, Format, StartPosition, TimestampFormat, Unwrapped};
use sqlparser::tokenizer::Location;

pub(in crate::compile) const KSQL_OPTIONS: [&str; 18] = [
    "kafka_topic",
    "value_format",
    "key_format",
    "format",
    "partitions",
    "replicas",
    "timestamp",
    "timestamp_format",
    "value_delimiter",
    "key_delimiter",
    "wrap_single_value",
    "window_type",
    "window_size",
    "retention_ms",
    "idle",
    "future",
    "history",
    "source_connector",
];

pub(in crate::compile) const FLINK_OPTIONS: [&str; 28] = [
    "connector",
    "topic",
    "format",
    "value.format",
    "key.format",
    "key.fields",
    "value.fields-include",
    "scan.startup.mode",
    "scan.startup.timestamp-millis",
    "scan.startup.specific-offsets",
    "scan.bounded.mode",
    "scan.watermark.idle-timeout",
    "json.timestamp-format.standard",
    "csv.field-delimiter",
    "idle",
    "future",
    "history",
    "partitions",
    "replicas",
    "retention_ms",
    "properties.bootstrap.servers",
    "properties.group.id",
    "json.ignore-parse-errors",
    "csv.ignore-parse-errors",
    "json.fail-on-missing-field",
    "scan.parallelism",
    "scan.topic-partition-discovery.interval",
    "sink.parallelism",
];

/// Parses the option `history`.
pub(in crate::compile) fn is_unordered(setting: &Setting) -> Result<bool, Error> {
    match setting.value.to_ascii_lowercase().as_str() {
        "ordered" => Ok(false),
        "unordered" => Ok(true),
        _ => Err(Error::at(setting.value_location, format!("invalid value '{}'", setting.value))
            .expected("ordered or unordered")),
    }
}

/// The options of a `WITH (...)`.
pub(in crate::compile) struct Options<'a>(pub(in crate::compile) &'a [Setting]);

impl<'a> Options<'a> {
    pub(in crate::compile) fn find(&self, name: &str) -> Option<&'a Setting> {
        self.0.iter().find(|setting| setting.name == name)
    }

    pub(in crate::compile) fn get(&self, name: &str) -> Option<&'a str> {
        self.find(name).map(|setting| setting.value.as_str())
    }

    pub(in crate::compile) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let Some(setting) = self.find(name) else { return Ok(None) };
        let invalid =
            || Error::at(setting.value_location, format!("invalid value '{}'", setting.value)).expected("a number");
        setting.value.parse().map(Some).map_err(|_| invalid())
    }

    pub(in crate::compile) fn duration(&self, name: &str, default: Option<i64>) -> Result<Option<i64>, Error> {
        match self.find(name) {
            Some(setting) => parse_duration(&setting.value, setting.value_location),
            None => Ok(default),
        }
    }

    /// Rejects unknown options.
    pub(in crate::compile) fn check(&self, dialect: Dialect) -> Result<(), Error> {
        for setting in self.0 {
            let valid_names = match dialect {
                Dialect::Flink => FLINK_OPTIONS.to_vec(),
                Dialect::Ksql | Dialect::Standard | Dialect::Postgres => {
                    [&KSQL_OPTIONS[..], &KSQL_SCHEMA_OPTIONS].concat()
                }
            };
            let has_ignored_prefix =
                ["properties.", "sink."].iter().any(|has_ignored_prefix| setting.name.starts_with(has_ignored_prefix));
            let is_flinks = has_ignored_prefix || schemas::is_flink_format_option(&setting.name);
            let is_known = valid_names.contains(&setting.name.as_str()) || (is_flinks && dialect == Dialect::Flink);
            if !is_known {
                let error = Error::at(setting.at, format!("there is no option '{}'", setting.name));
                return Err(error.suggest(&setting.name, valid_names.iter().copied()));
            }
        }
        Ok(())
    }

    /// Parses the format from the first of these options that is present.
    pub(in crate::compile) fn format(&self, names: &[&str], default: Format, is_flink: bool) -> Result<Format, Error> {
        let Some(setting) = names.iter().find_map(|name| self.find(name)) else { return Ok(default) };
        match setting.value.to_ascii_uppercase().as_str() {
            "JSON" => Ok(Format::Json),
            "KAFKA" | "RAW" => Ok(Format::Kafka),
            "NONE" => Ok(Format::None),
            "DELIMITED" | "CSV" => {
                let name = if names[0].starts_with("key") { "key_delimiter" } else { "value_delimiter" };
                let separator = self.find(name).or_else(|| self.find("csv.field-delimiter"));
                let separator = separator.map_or(Ok(','), separator_of)?;
                Ok(Format::Delimited { separator, ksql_quoting: false })
            }
            _ => schemas::named_format(setting, is_flink),
        }
    }

    /// Applies the separator from an option to a delimited format, if the option is present.
    pub(in crate::compile) fn with_delimiter(&self, name: &str, format: Format) -> Result<Format, Error> {
        match (format, self.find(name).or_else(|| self.find("csv.field-delimiter"))) {
            (Format::Delimited { ksql_quoting, .. }, Some(setting)) => {
                Ok(Format::Delimited { separator: separator_of(setting)?, ksql_quoting })
            }
            _ => Ok(format),
        }
    }
}

fn separator_of(setting: &Setting) -> Result<char, Error> {
    let mut characters = setting.value.chars();
    match (setting.value.as_str(), characters.next(), characters.next()) {
        ("SPACE", ..) => Ok(' '),
        ("TAB" | "\\t", ..) => Ok('\t'),
        (_, Some(separator), None) => Ok(separator),
        _ => Err(Error::at(setting.value_location, "invalid separator").expected("one character, SPACE or TAB")),
    }
}

/// Parses a duration into milliseconds: `30 s`, `500` (milliseconds), or `never`, which gives
/// `None`.
pub(in crate::compile) fn parse_duration(text: &str, at: Location) -> Result<Option<i64>, Error> {
    let text = text.trim().to_ascii_lowercase();
    if text == "never" {
        return Ok(None);
    }
    let digits_end = text.find(|char: char| !char.is_ascii_digit()).unwrap_or(text.len());
    let unit_ms = match text[digits_end..].trim() {
        "" | "ms" | "millisecond" | "milliseconds" => Some(1),
        "s" | "sec" | "second" | "seconds" => Some(1_000),
        "m" | "min" | "minute" | "minutes" => Some(60_000),
        "h" | "hour" | "hours" => Some(3_600_000),
        "d" | "day" | "days" => Some(86_400_000),
        _ => None,
    };
    let ms = unit_ms.and_then(|unit_ms| text[..digits_end].parse::<i64>().ok()?.checked_mul(unit_ms));
    match ms {
        Some(ms) => Ok(Some(ms)),
        None => Err(Error::at(at, format!("'{text}' is not a valid duration")).expected("'30 s' or 'never'")),
    }
}

/// Decides whether ksqlDB writes a single column unwrapped. `key` and `value` each hold a format
/// and a column count.
pub(in crate::compile) fn unwrapped_columns(
    options: &Options<'_>,
    key: (Format, usize),
    value: (Format, usize),
) -> Result<Unwrapped, Error> {
    let can_unwrap = |(format, count): (Format, usize)| match format {
        Format::Schema(format) => count == 1 && format.encoding != Encoding::Protobuf,
        format => count == 1 && format == Format::Json,
    };
    let Some(wrap) = options.find("wrap_single_value") else {
        return Ok(Unwrapped { key: can_unwrap(key), value: false });
    };
    // The session's default has no position of its own, and applies only where it can.
    let is_explicit = wrap.at != wrap.value_location;
    match wrap.value.to_ascii_lowercase().as_str() {
        "true" => Ok(Unwrapped { key: can_unwrap(key), value: false }),
        "false" if is_explicit && value.0.schema_format().is_some() && !can_unwrap(value) => {
            Err(Error::at(wrap.at, "only a single value column in AVRO, JSON_SR or JSON can be unwrapped"))
        }
        "false" => Ok(Unwrapped { key: can_unwrap(key), value: can_unwrap(value) }),
        other => Err(Error::at(wrap.value_location, format!("'{other}' is neither true nor false"))),
    }
}

/// Parses `json.timestamp-format.standard`.
pub(in crate::compile) fn timestamp_format(setting: &Setting) -> Result<TimestampFormat, Error> {
    match setting.value.to_ascii_uppercase().as_str() {
        "SQL" => Ok(TimestampFormat::Sql),
        "ISO-8601" => Ok(TimestampFormat::Iso),
        _ => {
            Err(Error::at(setting.value_location, "unknown timestamp format standard").expected("'SQL' or 'ISO-8601'"))
        }
    }
}

pub(in crate::compile) fn flink_scan_range(options: &Options<'_>) -> Result<(Option<StartPosition>, Bound), Error> {
    let start = match options.find("scan.startup.mode") {
        None => None,
        Some(mode) => Some(match mode.value.as_str() {
            "earliest-offset" => StartPosition::Earliest,
            "latest-offset" => StartPosition::Latest,
            "group-offsets" => StartPosition::Group(options.get("properties.group.id").unwrap_or_default().to_owned()),
            "timestamp" => match options.number("scan.startup.timestamp-millis")? {
                Some(ms) => StartPosition::Timestamp(ms),
                None => return Err(Error::at(mode.at, "'scan.startup.timestamp-millis' is missing")),
            },
            "specific-offsets" => specific_offsets(options, mode)?,
            other => {
                let modes = ["earliest-offset", "latest-offset", "group-offsets", "timestamp", "specific-offsets"];
                let error = Error::at(mode.value_location, format!("unknown startup mode '{other}'"));
                return Err(error.expected(modes.join(", ")).suggest(other, modes));
            }
        }),
    };
    let bound = match options.find("scan.bounded.mode").map(|mode| (mode, mode.value.as_str())) {
        None | Some((_, "unbounded")) => Bound::None,
        Some((_, "latest-offset")) => Bound::Latest,
        Some((mode, other)) => {
            let error = Error::at(mode.value_location, format!("the bound '{other}' is not supported"));
            return Err(error.expected("'unbounded' or 'latest-offset'"));
        }
    };
    Ok((start, bound))
}

/// Parses `scan.startup.specific-offsets`, such as `partition:0,offset:42;partition:1,offset:300`.
fn specific_offsets(options: &Options<'_>, mode: &Setting) -> Result<StartPosition, Error> {
    let Some(setting) = options.find("scan.startup.specific-offsets") else {
        return Err(Error::at(mode.at, "'scan.startup.specific-offsets' is missing"));
    };
    let parse_entry = |entry: &str| {
        let (partition, offset) = entry.trim().split_once(',')?;
        let partition = partition.trim().strip_prefix("partition:")?.parse().ok()?;
        Some((partition, offset.trim().strip_prefix("offset:")?.parse().ok()?))
    };
    let offsets: Option<Vec<(i32, i64)>> = setting.value.split(';').map(parse_entry).collect();
    let invalid = || {
        Error::at(setting.value_location, "invalid offsets").expected("'partition:0,offset:42;partition:1,offset:300'")
    };
    offsets.map(StartPosition::Offsets).ok_or_else(invalid)
}

/// A notice that lists the options without effect, if there are any.
pub(in crate::compile) fn unused_options_notice(options: &Options<'_>) -> Option<Notice> {
    let uses_group_offsets = options.get("scan.startup.mode") == Some("group-offsets");
    let is_unused = |name: &&str| match *name {
        "properties.group.id" => !uses_group_offsets,
        name => {
            let ignored_names = ["json.fail-on-missing-field", "scan.parallelism"];
            let has_ignored_prefix =
                ["properties.", "sink."].iter().any(|has_ignored_prefix| name.starts_with(has_ignored_prefix));
            has_ignored_prefix || ignored_names.contains(&name) || name == "scan.topic-partition-discovery.interval"
        }
    };
    let names: Vec<&str> = options.0.iter().map(|setting| setting.name.as_str()).filter(is_unused).collect();
    (!names.is_empty())
        .then(|| Notice::new(Code::NoEffect, format!("Options that have no effect here: {}.", names.join(", "))))
}
