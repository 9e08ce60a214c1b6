//! Everything in which editions differ in all dialects alike: a field for each behaviour, and the
//! editions that have it. The compiler reads these fields, never a version.
//!
//! Stored text is compiled with its own edition, so a released condition never changes. To correct a
//! result, add a field that the latest, unreleased revision has.

use super::edition::{Edition, needs_newer_release, needs_newer_rules};
use crate::sql::Error;
use leat_values::expr::function;
use sqlparser::tokenizer::Location;
use std::collections::BTreeMap;

/// The behaviours of an edition. A new statement has all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Corrections {
    /// The tables of functions name their own corrections.
    pub functions: function::Edition,

    // Rules version 2.
    /// Functions and aggregates treat nulls, limits and the order of arguments as their dialect does.
    pub has_dialect_functions: bool,
    /// Generated names are those of the dialect, and `identifier.case` applies to declared names.
    pub has_dialect_names: bool,
    /// `DECIMAL` and a literal such as `1.5` are exact, not `DOUBLE`.
    pub has_decimals: bool,
    /// `INT` and `BIGINT` have the literals and the overflow of Java, unless the dialect is strict.
    pub has_java_integers: bool,
    /// NaN and infinity are values, not errors.
    pub has_non_finite_doubles: bool,
    /// The keys of a map literal keep their type.
    pub has_typed_map_keys: bool,
    /// Months can be added to a time, and intervals to a `DATE` or a `TIME`.
    pub has_calendar_arithmetic: bool,
    /// A window in a time zone has its actual length, also in a repeated hour.
    pub has_exact_civil_windows: bool,
    /// `RETENTION` applies, and the default grace period depends on the window.
    pub has_window_retention: bool,
    /// An idle timeout closes only non-empty windows.
    pub idle_keeps_empty_windows: bool,
    /// Results keep the format of their source, and a projection its keys, headers and tombstones.
    pub preserves_records: bool,
    /// The options for delimiters and the timestamp apply to results.
    pub has_output_options: bool,
    /// The topic that is created for a declared table is compacted.
    pub compacts_tables: bool,

    // Rules version 3.
    /// The binder plans queries, so they can nest, views are inlined, and batch queries exist.
    pub uses_binder: bool,
    /// The columns of a topic can be inferred.
    pub infers_columns: bool,
    /// Avro, Protobuf, JSON Schema and change events are formats.
    pub has_schema_formats: bool,
    /// The options `dialect` and `window_type` exist, and so do ksqlDB's settings for defaults.
    pub has_extended_options: bool,
    /// Averages and deviations are exact in a strict dialect.
    pub has_exact_statistics: bool,
    /// `WITHIN GROUP`, and `IGNORE NULLS` in `LAG`, are not ignored.
    pub reads_call_clauses: bool,
    /// A cast that applies lengths also truncates a time to its precision.
    pub casts_apply_precision: bool,
    /// The named arguments of a window function are matched by name, not by position.
    pub reads_window_argument_names: bool,
    /// A window that would put a row into too many others is refused.
    pub limits_windows_per_row: bool,
    /// The readers of a pipeline's topic follow its watermark.
    pub forwards_watermarks: bool,
    /// The fields of a key have the order of `PRIMARY KEY`.
    pub orders_key_fields: bool,
    /// A `DATE` can be the event time.
    pub has_date_event_times: bool,
    /// JSON keeps the digits of its numbers, and a pull query reads years above 9999.
    pub reads_lossless_json: bool,

    // The engine.
    /// A linear plan is replaced by its graph.
    pub lowers_linear_plans: bool,

    // Release 0.4.0, in every rules version.
    /// `SET 'dialect'` applies.
    pub has_session_dialect: bool,
    /// Columns keep their declared precision, and types such as `UUID`.
    pub has_logical_types: bool,
    /// Dates, times and intervals have the casts, operators and functions of `compile::time`.
    pub has_time_expressions: bool,
    /// Arithmetic on untyped nulls is an untyped null.
    pub has_null_arithmetic: bool,
    /// Rows can be compared, and so can a value with `ANY` or `ALL` of an array.
    pub has_compound_comparisons: bool,
    /// `SUBSTRING(x FOR n)` starts at 1, and a separator in parentheses is not ignored.
    pub reads_all_arguments: bool,
    /// A column can be qualified with a schema, and a table can be counted as `COUNT(t.*)`.
    pub resolves_qualifiers: bool,
    /// `HAVING` and `QUALIFY` see the aliases of results, and a list of aliases can be partial.
    pub has_extended_aliases: bool,
    /// `ORDER BY ALL` exists, and constants are no keys of `GROUP BY ALL`.
    pub has_by_all: bool,
    /// A named window inherits through any number of others, and cannot replace their clauses.
    pub chains_named_windows: bool,
    /// A query without columns, or with an expression that expands too far, is refused.
    pub checks_query_size: bool,
    /// A subquery can be anywhere, and is decorrelated if no direct join applies.
    pub decorrelates_subqueries: bool,
    /// An aggregate in a subquery without rows has its result for no input.
    pub aggregates_empty_subqueries: bool,
    /// The optimizer orders joins, and turns conditions into keys.
    pub orders_joins: bool,
    /// An outer interval join also joins late rows.
    pub joins_late_rows: bool,
    /// `OVER` can order by any value, and read rows that change.
    pub has_changing_over: bool,
    /// `SESSION` applies its `PARTITION BY`, and needs no aggregation.
    pub has_partitioned_sessions: bool,
    /// A condition on the current time follows the clock.
    pub has_temporal_filters: bool,
    /// A hint can set `history`.
    pub has_history_hint: bool,
    /// A table whose columns do not identify its rows gets a hidden key.
    pub hides_keys: bool,
    /// A view can have a query that only batch queries can run, and `ORDER BY` is ignored.
    pub has_batch_views: bool,
    /// The upserts of a key are reconciled across partitions.
    pub reconciles_tables: bool,
    /// Change events are applied by their key, and their table's columns can be inferred.
    pub has_changelog_tables: bool,
    /// A topic can have records of several types.
    pub has_record_types: bool,
    /// Records are resolved to reader schemas, and not only matched by name.
    pub resolves_schemas: bool,
    /// The option `connector` of `CREATE ... AS` is refused, not ignored.
    pub refuses_connector_results: bool,

    // Release 0.4.0, in rules version 3.
    /// The forms that `require_extended_syntax` guards exist.
    pub has_extended_syntax: bool,
    /// User-defined functions can be created and called.
    pub has_user_functions: bool,
    /// A precision over 3 keeps microseconds.
    pub has_micros: bool,
    /// Sources read years above 9999.
    pub reads_expanded_years: bool,
    /// The ksqlDB dialect completes partial dates, and checks the arithmetic of lambdas.
    pub corrects_lenient_functions: bool,

    // Revision 1.
    /// An inferred column has one type, and is converted by the operations that need another.
    pub coerces_inferred_columns: bool,
    /// A topic that the statement has created for itself says so.
    pub records_topic_creator: bool,
    /// A hint other than `OPTIONS` is applied or ignored. A refusal would select rules version 2.
    pub accepts_flink_hints: bool,
    /// A decimal is inserted into a sink's column with more integer digits as it is.
    pub widens_decimals_without_cast: bool,
    /// `\w`, `\d` and `\s` match only ASCII.
    pub has_ascii_classes: bool,
    /// `CEIL(x, scale)` and `FLOOR(x, scale)` use their scale.
    pub rounds_to_scale: bool,
    /// `INTERVAL '1.25' SECOND(2, 1)` is rounded to its precision.
    pub rounds_intervals: bool,
    /// In the postgresql dialect, `INSERT` rounds a time to the precision of its column.
    pub rounds_inserted_times: bool,
    /// A batch query can call `RANDOM()`.
    pub has_random: bool,
    /// Java's time patterns can format weeks.
    pub formats_weeks: bool,
    /// The name of a built-in function can be quoted.
    pub has_quoted_calls: bool,
    /// Flink's setting for the idle timeout applies.
    pub has_idle_setting: bool,
    /// An inner interval join matches a row that is behind the watermark by up to the length of its interval.
    pub inner_joins_late_rows: bool,
    /// A window function can have RisingWave's form.
    pub has_plain_window_arguments: bool,
    /// Flink's state TTL also applies to groups, ranks and `OVER`.
    pub expires_keys: bool,
    /// In the postgresql dialect, a string beside `ROWTIME` can be a time also in the zone UTC.
    pub compares_rowtime_with_text: bool,
    /// In the postgresql dialect, `NULLIF` of a date and a timestamp has the type of its first argument.
    pub nullif_keeps_time_types: bool,
    /// A loop in a row pattern ends if its last required iteration takes no row.
    pub ends_loops_at_minimum: bool,
}

impl Corrections {
    /// The behaviours of a statement with these settings.
    pub fn of(settings: &BTreeMap<String, String>) -> &'static Corrections {
        Edition::of(settings).corrections()
    }

    pub(super) fn new(edition: Edition) -> Corrections {
        let (version, revision, is_revised) = (edition.version, edition.revision, edition.engine.is_revised());
        Corrections {
            functions: match (version, is_revised) {
                (..3, _) => function::Edition::Initial,
                (_, false) => function::Edition::Rules3,
                (_, true) => function::Edition::Revision(revision),
            },

            has_dialect_functions: version >= 2,
            has_dialect_names: version >= 2,
            has_decimals: version >= 2,
            has_java_integers: version >= 2,
            has_non_finite_doubles: version >= 2,
            has_typed_map_keys: version >= 2,
            has_calendar_arithmetic: version >= 2,
            has_exact_civil_windows: version >= 2,
            has_window_retention: version >= 2,
            idle_keeps_empty_windows: version >= 2,
            preserves_records: version >= 2,
            has_output_options: version >= 2,
            compacts_tables: version >= 2,

            uses_binder: version >= 3,
            infers_columns: version >= 3,
            has_schema_formats: version >= 3,
            has_extended_options: version >= 3,
            has_exact_statistics: version >= 3,
            reads_call_clauses: version >= 3,
            casts_apply_precision: version >= 3,
            reads_window_argument_names: version >= 3,
            limits_windows_per_row: version >= 3,
            forwards_watermarks: version >= 3,
            orders_key_fields: version >= 3,
            has_date_event_times: version >= 3,
            reads_lossless_json: version >= 3,

            lowers_linear_plans: edition.engine.lowers_plans(),

            has_session_dialect: is_revised,
            has_logical_types: is_revised,
            has_time_expressions: is_revised,
            has_null_arithmetic: is_revised,
            has_compound_comparisons: is_revised,
            reads_all_arguments: is_revised,
            resolves_qualifiers: is_revised,
            has_extended_aliases: is_revised,
            has_by_all: is_revised,
            chains_named_windows: is_revised,
            checks_query_size: is_revised,
            decorrelates_subqueries: is_revised,
            aggregates_empty_subqueries: is_revised,
            orders_joins: is_revised,
            joins_late_rows: is_revised,
            has_changing_over: is_revised,
            has_partitioned_sessions: is_revised,
            has_temporal_filters: is_revised,
            has_history_hint: is_revised,
            hides_keys: is_revised,
            has_batch_views: is_revised,
            reconciles_tables: is_revised,
            has_changelog_tables: is_revised,
            has_record_types: is_revised,
            resolves_schemas: is_revised,
            refuses_connector_results: is_revised,

            has_extended_syntax: is_revised && version >= 3,
            has_user_functions: is_revised && version >= 3,
            has_micros: is_revised && version >= 3,
            reads_expanded_years: is_revised && version >= 3,
            corrects_lenient_functions: is_revised && version >= 3,

            has_ascii_classes: revision >= 1,
            rounds_to_scale: revision >= 1,
            rounds_intervals: revision >= 1,
            rounds_inserted_times: revision >= 1,
            has_random: revision >= 1,
            formats_weeks: revision >= 1,
            has_quoted_calls: revision >= 1,
            has_idle_setting: revision >= 1,
            inner_joins_late_rows: revision >= 1,
            has_plain_window_arguments: revision >= 1,
            expires_keys: revision >= 1,
            compares_rowtime_with_text: revision >= 1,
            nullif_keeps_time_types: revision >= 1,
            ends_loops_at_minimum: revision >= 1,
            coerces_inferred_columns: revision >= 1 && is_revised && version >= 3,
            records_topic_creator: revision >= 1 && is_revised && version >= 3,
            accepts_flink_hints: revision >= 1,
            widens_decimals_without_cast: revision >= 1,
        }
    }

    /// Refuses a form of release 0.4.0 in an earlier edition. The plans of that edition cannot express
    /// all such forms, and brokers of 0.4.0 could not compile the stored text.
    pub(super) fn require_extended_syntax(&self, form: &str, at: Location) -> Result<(), Error> {
        match (self.has_extended_syntax, self.uses_binder) {
            (true, _) => Ok(()),
            (false, true) => Err(needs_newer_release(at, form)),
            (false, false) => Err(needs_newer_rules(at, form)),
        }
    }
}
