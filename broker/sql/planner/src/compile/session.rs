//! Session settings (`SET`).

use super::aggregate::MAX_LIMIT_ARGUMENT;
use super::catalog::Dialect;
use super::context::{CompileContext, StatementTime};
use super::corrections::Corrections;
use super::edition::{EDITION_SETTINGS, Edition, RULES_SETTING, needs_newer_rules};
use super::ksql_defaults::{FORMATS, KEY_FORMAT_SETTING, TOPIC_PREFIX_SETTING, VALUE_FORMAT_SETTING, WRAP_SETTING};
use super::rule_table::{BareDecimal, RuleTable, TableVariant};
use crate::notice::{Code, Notice};
use crate::sql::{self, Error, StatementKind, TypeName};
use leat_values::SqlState;
use leat_values::decimal::{DIGITS_MAX, cap_precision};
use leat_values::expr::function::Library;
use leat_values::postgres::Zone;
use leat_values::value::Type;
use sqlparser::tokenizer::Location;
use std::collections::BTreeMap;

/// The explicitly set settings of a session, by name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Session {
    settings: BTreeMap<String, String>,
    now: Option<StatementTime>,
}

/// The setting that chooses the dialect of queries, views and pipelines, whatever their sources.
pub const DIALECT_SETTING: &str = "dialect";

/// The setting that is stored with a view, as `true`, once it has its own pipeline and topic. `SET`
/// does not accept it.
pub const MATERIALIZED_SETTING: &str = "materialized";

/// The setting that the broker stores with a pipeline, and passes on with its state, so that its joins
/// keep their order however the topics grow. `SET` does not accept it.
pub const JOIN_ORDER_SETTING: &str = "join.order";

/// The settings that affect only queries. They are not stored with other statements.
pub const QUERY_SETTINGS: [&str; 5] =
    [ENCODING_SETTING, ON_ERROR_SETTING, PROGRESS_SETTING, RETRACTIONS_SETTING, RUNTIME_MODE_SETTING];

/// The time zone of the postgresql dialect. It is stored with a statement.
pub const ZONE_SETTING: &str = "postgresql.timezone";

/// The semantics used to compile a statement: a dialect in one edition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DialectRules {
    /// The dialect.
    pub dialect: Dialect,
    /// Selects the dialect's row.
    pub(super) table: TableVariant,
    /// The behaviours that do not depend on the dialect.
    pub corrections: &'static Corrections,
    /// Unquoted struct field names are converted to upper case.
    pub uppercase_fields: bool,
    /// Default limit on the number of values that ksqlDB's COLLECT_LIST collects.
    pub collect_list_limit: usize,
    /// Default limit on the number of values that ksqlDB's COLLECT_SET collects.
    pub collect_set_limit: usize,
    /// The value of `NOW()`, if the statement may use it.
    pub now: Option<StatementTime>,
    /// The expression is part of a materialized view, which has the aggregates of a batch query.
    pub is_in_materialized_view: bool,
    /// A column in scope may be the `TIMESTAMPTZ` of a subquery, so `AT TIME ZONE` needs a cast.
    pub has_zoned_columns: bool,
    /// The row can have values with a [`Coercion`](super::Coercion).
    pub has_coercible_columns: bool,
    /// The time zone of the postgresql dialect; UTC in the others.
    pub zone: Zone,
    /// The results are sent in PostgreSQL's protocol.
    pub has_postgres_client: bool,
}

impl std::ops::Deref for DialectRules {
    type Target = RuleTable;

    fn deref(&self) -> &RuleTable {
        RuleTable::row(self.dialect, self.table)
    }
}

impl DialectRules {
    /// The latest semantics of a dialect, with default settings.
    pub fn latest(dialect: Dialect) -> DialectRules {
        Session::latest().rules(dialect)
    }

    /// Whether the functions of [`leat_values::expr::function::ksql`] apply.
    pub(super) fn has_ksql_corrections(self) -> bool {
        self.dialect == Dialect::Ksql && self.corrections.corrects_lenient_functions
    }

    /// The functions that a statement can call.
    pub(super) fn library(self) -> Library {
        Library { dialect: self.functions, is_strict: self.is_strict, edition: self.corrections.functions }
    }

    /// The type of `window_start` and `window_end`.
    pub(super) fn window_bound_type(self) -> Type {
        if self.has_ksql_window_bounds { Type::BigInt } else { Type::Timestamp }
    }

    /// Normalizes a field name.
    pub(super) fn normalize_field_name(self, name: &sql::Identifier) -> String {
        if self.uppercase_fields && !name.quoted { name.text.to_uppercase() } else { name.text.clone() }
    }

    /// Resolves a type as written to the type that these rules give it.
    pub(super) fn resolve_type(self, name: &TypeName, context: &CompileContext) -> Type {
        let resolved = self.resolve_nested_type(&name.data_type, name);
        if matches!((&name.data_type, &resolved), (Type::Decimal(0, _), Type::Decimal(_, 0))) {
            super::conventions::warn(
                "DECIMAL or NUMERIC without a scale has no fraction",
                "write DECIMAL(p, s)",
                context,
            );
        }
        resolved
    }

    fn resolve_nested_type(self, data_type: &Type, written: &TypeName) -> Type {
        let resolve = |data_type: &Type| Box::new(self.resolve_nested_type(data_type, written));
        match data_type {
            _ if data_type.is_micros() && !self.corrections.has_micros => data_type.in_millis(),
            Type::Timestamp | Type::Time if self.has_postgres_times && !written.has_millis_precision => {
                data_type.in_micros()
            }
            Type::Decimal(..) if !self.corrections.has_decimals => Type::Double,
            Type::Decimal(0, _) => match self.bare_decimal {
                BareDecimal::Double => Type::Double,
                BareDecimal::Padded => Type::padded_decimal(0, leat_values::decimal::WIDE_SCALE),
                BareDecimal::Integral => Type::Decimal(10, 0),
                BareDecimal::Fractional(scale) => Type::Decimal(DIGITS_MAX, scale),
            },
            Type::Decimal(precision, scale) => {
                let (precision, scale) = cap_precision((*precision).max(*scale), *scale);
                Type::Decimal(precision, scale)
            }
            Type::Array(data_type) => Type::Array(resolve(data_type)),
            Type::Map(key, data_type) => Type::Map(resolve(key), resolve(data_type)),
            Type::Struct(fields) => {
                let normalize = |name: &String| match self.uppercase_fields && !written.quoted_fields.contains(name) {
                    true => name.to_uppercase(),
                    false => name.clone(),
                };
                Type::Struct(
                    fields
                        .iter()
                        .map(|(name, data_type)| (normalize(name), self.resolve_nested_type(data_type, written)))
                        .collect(),
                )
            }
            other => other.clone(),
        }
    }
}

/// The allowed values of a setting.
#[derive(Debug, Clone, Copy)]
pub enum AllowedValues {
    /// One of these keywords.
    Keywords(&'static [&'static str]),
    /// A duration.
    Duration,
    /// A limit on the number of values that an aggregate collects.
    Count,
    /// Any string, which keeps its case.
    Text,
}

/// How long a regular join keeps a row.
pub(super) const STATE_TTL_SETTING: &str = "table.exec.state.ttl";
/// The idle timeout of the sources of a statement that have none of their own.
const IDLE_TIMEOUT_SETTING: &str = "table.exec.source.idle-timeout";
/// The size of ksqlDB's record cache. Only 0 has an effect.
pub const RECORD_CACHE_SETTING: &str = "cache.max.bytes.buffering";
const FLINK_ZONE_SETTING: &str = "table.local-time-zone";
const RUNTIME_MODE_SETTING: &str = "execution.runtime-mode";
const ON_ERROR_SETTING: &str = "on.error";
/// Marks the query of `EXPLAIN ANALYZE`. Only the compiler sets it.
const ANALYZE_SETTING: &str = "analyze";
const ENCODING_SETTING: &str = "result.encoding";
const PROGRESS_SETTING: &str = "progress";
const RETRACTIONS_SETTING: &str = "retractions";
const COLLECT_LIST_LIMIT_SETTING: &str = "ksql.functions.collect_list.limit";
const COLLECT_SET_LIMIT_SETTING: &str = "ksql.functions.collect_set.limit";

/// All settings and their allowed values.
pub const SETTINGS: [(&str, AllowedValues); 23] = [
    (RULES_SETTING, AllowedValues::Keywords(&["1", "2", "3"])),
    (DIALECT_SETTING, AllowedValues::Keywords(&["ksql", "flink", "standard", "postgresql"])),
    ("auto.offset.reset", AllowedValues::Keywords(&["earliest", "latest"])),
    ("identifier.case", AllowedValues::Keywords(&["as-written", "upper"])),
    ("idle", AllowedValues::Duration),
    ("future", AllowedValues::Duration),
    ("history", AllowedValues::Keywords(&["ordered", "unordered"])),
    ("wait", AllowedValues::Duration),
    (RUNTIME_MODE_SETTING, AllowedValues::Keywords(&["streaming", "batch"])),
    (ON_ERROR_SETTING, AllowedValues::Keywords(&["fail", "skip"])),
    (PROGRESS_SETTING, AllowedValues::Keywords(&["true", "false"])),
    (RETRACTIONS_SETTING, AllowedValues::Keywords(&["true", "false"])),
    (ENCODING_SETTING, AllowedValues::Keywords(&["dialect", "standard"])),
    (STATE_TTL_SETTING, AllowedValues::Duration),
    (IDLE_TIMEOUT_SETTING, AllowedValues::Duration),
    (RECORD_CACHE_SETTING, AllowedValues::Text),
    (COLLECT_LIST_LIMIT_SETTING, AllowedValues::Count),
    (COLLECT_SET_LIMIT_SETTING, AllowedValues::Count),
    (KEY_FORMAT_SETTING, AllowedValues::Keywords(FORMATS)),
    (VALUE_FORMAT_SETTING, AllowedValues::Keywords(FORMATS)),
    (WRAP_SETTING, AllowedValues::Keywords(&["true", "false"])),
    (TOPIC_PREFIX_SETTING, AllowedValues::Text),
    (ZONE_SETTING, AllowedValues::Text),
];

impl Session {
    /// Restores the settings that were stored with a statement; unknown ones are ignored.
    pub fn from_settings(settings: impl IntoIterator<Item = (String, String)>) -> Session {
        let is_known = |name: &str| {
            [MATERIALIZED_SETTING, JOIN_ORDER_SETTING, super::TYPE_ORIGIN_SETTING, super::RELEASED_TYPES_SETTING]
                .contains(&name)
                || EDITION_SETTINGS.contains(&name)
                || name.starts_with(super::SCHEMA_SETTING_PREFIX)
                || name.starts_with(super::FUNCTION_PREFIX)
                || name.starts_with(super::ALIAS_PREFIX)
                || allowed_values(name).is_some()
        };
        Session { settings: settings.into_iter().filter(|(name, _)| is_known(name)).collect(), ..Session::default() }
    }

    pub(super) fn aliases(&self) -> super::Aliases {
        super::Aliases::from_settings(&self.settings)
    }

    /// A session with default settings and the latest semantics version.
    pub fn latest() -> Session {
        Session::from_settings(Edition::latest_settings())
    }

    /// Allows `NOW()`. Only for a query that ends, since the value is a constant.
    pub fn at_time(self, now_ms: i64) -> Session {
        Session { now: Some(StatementTime::from_millis(now_ms)), ..self }
    }

    /// The settings of a view, with the current time and the time zone of the statement that reads it.
    pub(super) fn with_time_of(&self, reader: &Session) -> Session {
        let mut session = Session { now: reader.now, ..self.clone() };
        if reader.dialect() == self.dialect() {
            session.set(ZONE_SETTING, reader.get(ZONE_SETTING));
        }
        if let Some(timeout) = reader.get(IDLE_TIMEOUT_SETTING).filter(|_| reader.corrections().has_idle_setting) {
            session.set(IDLE_TIMEOUT_SETTING, Some(timeout));
        }
        session
    }

    /// The dialect that `SET 'dialect'` has chosen.
    pub fn dialect(&self) -> Option<Dialect> {
        self.get(DIALECT_SETTING).filter(|_| self.corrections().has_session_dialect).and_then(Dialect::from_name)
    }

    pub(super) fn without_dialect(&self) -> Session {
        let mut session = self.clone();
        session.set(DIALECT_SETTING, None);
        session
    }

    /// The plans of rules versions 1 and 2 always have the dialect of their source.
    pub(super) fn check_dialect(&self, kind: &StatementKind) -> Result<(), Error> {
        let has_query =
            matches!(kind, StatementKind::Select(_) | StatementKind::CreateAs(_) | StatementKind::InsertSelect { .. });
        if has_query && self.dialect().is_some() && !self.corrections().uses_binder {
            return Err(needs_newer_rules(Location::new(0, 0), "SET 'dialect'"));
        }
        Ok(())
    }

    /// The idle timeout with which a statement reads a source. As in Flink, 0 means none.
    pub(super) fn idle_timeout_ms(&self, source: &super::Definition) -> Option<i64> {
        // The results of a pipeline have no option, but inherit its source's timeout.
        let has_default =
            !source.has_idle_option && source.idle_timeout_ms == Some(super::source::DEFAULT_IDLE_TIMEOUT_MS);
        let applies = self.corrections().has_idle_setting && has_default;
        let setting = self.get(IDLE_TIMEOUT_SETTING).filter(|_| applies);
        let timeout_ms = setting.and_then(|text| super::source::parse_duration(text, Location::new(0, 0)).ok());
        timeout_ms.map_or(source.idle_timeout_ms, |ms| ms.filter(|ms| *ms > 0))
    }

    /// Warns if a query ignores Flink's setting for the idle timeout.
    pub(super) fn check_idle_setting(&self, kind: &StatementKind, context: &CompileContext) {
        let is_ignored = self.get(IDLE_TIMEOUT_SETTING).is_some() && !self.corrections().has_idle_setting;
        if is_ignored && !kind.source_names().is_empty() {
            let message = format!(
                "'{IDLE_TIMEOUT_SETTING}' applies only to pipelines that are created from feature level 6. Use the \
                 source option 'idle'."
            );
            context.note(Notice::warning(Code::NoEffect, message));
        }
    }

    /// The rules for a query whose first source has this dialect, unless the session has its own.
    pub fn rules(&self, dialect: Dialect) -> DialectRules {
        self.declared_rules(self.dialect().unwrap_or(dialect))
    }

    /// The rules by which the records of a source with this dialect are read and written.
    pub fn declared_rules(&self, dialect: Dialect) -> DialectRules {
        let edition = Edition::of(&self.settings);
        let corrections = edition.corrections();
        let uppercase_fields = corrections.has_dialect_names && self.get("identifier.case") == Some("upper");
        let limit = |name| self.get(name).and_then(|count| count.parse().ok()).unwrap_or(MAX_LIMIT_ARGUMENT as usize);
        DialectRules {
            dialect,
            table: edition.table(),
            corrections,
            uppercase_fields,
            collect_list_limit: limit(COLLECT_LIST_LIMIT_SETTING),
            collect_set_limit: limit(COLLECT_SET_LIMIT_SETTING),
            now: self.now,
            is_in_materialized_view: false,
            has_zoned_columns: false,
            has_coercible_columns: false,
            zone: self
                .get(ZONE_SETTING)
                .filter(|_| dialect == Dialect::Postgres)
                .and_then(Zone::parse)
                .unwrap_or_default(),
            has_postgres_client: self.has_postgres_client(),
        }
    }

    /// The behaviours that do not depend on the dialect.
    pub fn corrections(&self) -> &'static Corrections {
        Corrections::of(&self.settings)
    }

    /// Whether every `SELECT` without `EMIT` is a batch query, also in the Flink dialect.
    pub(super) fn is_batch_mode(&self) -> bool {
        self.get(RUNTIME_MODE_SETTING) == Some("batch")
    }

    /// Whether a batch query leaves out the rows that it would fail at.
    pub(super) fn skips_errors(&self) -> bool {
        self.get(ON_ERROR_SETTING).is_some_and(|value| value.eq_ignore_ascii_case("skip"))
    }

    /// The session of the query of `EXPLAIN ANALYZE`, which is a batch query in every dialect.
    pub(super) fn for_analysis(&self) -> Session {
        let mut session = self.clone();
        session.set(RUNTIME_MODE_SETTING, Some("batch"));
        session.set(ANALYZE_SETTING, Some("true"));
        session
    }

    pub(super) fn is_analyzed(&self) -> bool {
        self.get(ANALYZE_SETTING).is_some()
    }

    /// Whether each row that changes a result emits it, as in ksqlDB without its record cache.
    pub fn emits_every_update(&self) -> bool {
        self.get(RECORD_CACHE_SETTING).is_some_and(|bytes| bytes.parse() == Ok(0_u64))
    }

    /// Whether a query that ends reports how much it has read.
    pub fn reports_progress(&self) -> bool {
        self.get(PROGRESS_SETTING) == Some("true")
    }

    /// Whether every continuous query retracts the rows that it replaces or deletes, so that its
    /// client can keep the current result.
    pub(super) fn retracts_all(&self) -> bool {
        self.get(RETRACTIONS_SETTING) == Some("true")
    }

    /// Whether the rows of every query have times and bytes as those of the standard dialect do.
    pub(super) fn has_standard_encoding(&self) -> bool {
        self.get(ENCODING_SETTING) == Some("standard")
    }

    /// See [`DialectRules::has_postgres_client`]. `SET` does not accept this value.
    pub(super) fn has_postgres_client(&self) -> bool {
        self.get(ENCODING_SETTING) == Some("postgresql") && self.dialect() == Some(Dialect::Postgres)
    }

    /// Iterates over the explicitly set settings.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The value of a setting, if it was set.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// How long a pull query waits for the table to reflect all previously acknowledged writes, in
    /// milliseconds.
    pub fn wait_ms(&self) -> u64 {
        let duration = self.get("wait").map(|text| super::source::parse_duration(text, Location::new(0, 0)));
        duration.and_then(Result::ok).flatten().map_or(0, i64::unsigned_abs)
    }

    /// Sets a setting that [`super::compile`] has validated, or resets it to the default.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        match value {
            Some(value) => self.settings.insert(name.to_owned(), value.to_owned()),
            None => self.settings.remove(name),
        };
    }

    pub(super) fn name(&self, name: &sql::Identifier) -> String {
        if !name.quoted && self.get("identifier.case") == Some("upper") {
            name.text.to_uppercase()
        } else {
            name.text.clone()
        }
    }

    /// The name that a list of aliases gives a column.
    pub(super) fn column_alias(&self, name: &sql::Identifier, rules: DialectRules) -> String {
        if rules.has_postgres_types { super::postgresql::folded(name, rules) } else { self.name(name) }
    }

    /// Applies `identifier.case` to a name that the compiler generated.
    pub(super) fn generated_name(&self, name: &str) -> String {
        if self.get("identifier.case") == Some("upper") { name.to_uppercase() } else { name.to_owned() }
    }
}

/// Prefixes of the settings with which Flink's scripts tune its runtime. None affects a result.
const FLINK_RUNTIME_PREFIXES: [&str; 8] = [
    "execution.checkpointing.",
    "parallelism.default",
    "pipeline.name",
    "restart-strategy",
    "sql-client.execution.result-mode",
    "state.backend",
    "state.checkpoints.",
    "table.exec.mini-batch.",
];

/// The prefix of the settings that store the types used by a statement, so that it keeps its
/// meaning after `DROP TYPE`.
pub const TYPE_PREFIX: &str = "type.";

/// The types that are stored with a statement.
pub fn types_of(settings: &BTreeMap<String, String>) -> sql::Types {
    let types = settings.iter().filter_map(|(name, type_text)| Some((name.strip_prefix(TYPE_PREFIX)?, type_text)));
    types.filter_map(|(name, type_text)| Some((name.to_owned(), sql::parse_logical_type(type_text).ok()?))).collect()
}

/// Whether a setting is a secret among a client's properties, which a request can carry to no effect.
pub fn is_secret_setting(name: &str, value: &str) -> bool {
    let is_schema = name.starts_with(super::SCHEMA_SETTING_PREFIX) && !name.starts_with("schema.registry.");
    let has_effect = is_schema
        || name.starts_with(TYPE_PREFIX)
        || name.starts_with(super::ALIAS_PREFIX)
        || name.starts_with(super::FUNCTION_PREFIX)
        || allowed_values(name).is_some();
    !has_effect && sql::is_secret(name, value)
}

fn allowed_values(name: &str) -> Option<AllowedValues> {
    SETTINGS.iter().find(|(other, _)| *other == name).map(|(_, values)| *values)
}

/// Validates a setting, and returns its name and value in their stored form.
pub(super) fn check(
    name: &str,
    value: Option<&str>,
    at: Location,
    context: &CompileContext,
) -> Result<(String, Option<String>), Error> {
    let name = name.to_lowercase();
    let name = name.strip_prefix("ksql.streams.").unwrap_or(&name).to_owned();
    if FLINK_RUNTIME_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        context.note(Notice::new(Code::NoEffect, format!("Flink's setting '{name}' has no effect.")));
        return Ok((name, None));
    }
    if name == FLINK_ZONE_SETTING {
        if value.is_some_and(|zone| !Zone::parse(zone).is_some_and(|zone| zone.is_utc())) {
            let error = Error::unsupported(at, "the time zone of the Flink dialect is always UTC");
            return Err(error.expected("'UTC', and a zone as the last argument of a window or in CONVERT_TZ"));
        }
        return Ok((name, None));
    }
    let Some(values) = allowed_values(&name) else {
        let error = Error::of(SqlState::UNDEFINED_OBJECT, at, format!("there is no setting '{name}'"));
        return Err(error.suggest(&name, SETTINGS.iter().map(|(name, _)| *name)));
    };
    let Some(written) = value else { return Ok((name, None)) };
    let dialect = Dialect::from_name(written).filter(|_| name == DIALECT_SETTING);
    let value = dialect.map_or_else(|| written.to_lowercase(), |dialect| dialect.name().to_owned());
    let expected = match values {
        AllowedValues::Text if name == ZONE_SETTING && Zone::parse(written).is_none() => {
            Some("a name like Europe/Paris".to_owned())
        }
        AllowedValues::Text if name == RECORD_CACHE_SETTING && written.parse::<u64>().is_err() => {
            Some("a number of bytes".to_owned())
        }
        AllowedValues::Text => return Ok((name, Some(written.to_owned()))),
        AllowedValues::Duration => super::source::parse_duration(&value, at).map(|_| None)?,
        AllowedValues::Count => {
            let is_count = value.parse().is_ok_and(|count| (1..=MAX_LIMIT_ARGUMENT).contains(&count));
            (!is_count).then(|| format!("a number from 1 to {MAX_LIMIT_ARGUMENT}"))
        }
        AllowedValues::Keywords(words) => (!words.contains(&value.as_str())).then(|| words.join(" or ")),
    };
    if let Some(expected) = expected {
        return Err(Error::of(
            SqlState::INVALID_PARAMETER_VALUE,
            at,
            format!("'{value}' is not a valid value for '{name}'"),
        )
        .expected(expected));
    }
    Ok((name, Some(value)))
}
