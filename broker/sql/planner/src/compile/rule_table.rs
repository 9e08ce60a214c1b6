//! Everything in which the dialects differ: a field for each behaviour, and a row for each dialect.
//! Stored statements are compiled again with the released rows, so those never change.

use super::catalog::Dialect;
use leat_values::expr::CastRules;
use leat_values::expr::function::Semantics;

/// The behaviour of a dialect. [`super::DialectRules`] dereferences to its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RuleTable {
    // Expressions.
    /// Whose overloads of a function take precedence.
    pub functions: Semantics,
    /// Literals, casts, operators and functions have PostgreSQL's types and results.
    pub has_postgres_types: bool,
    /// What `CAST` accepts and returns.
    pub casts: CastRules,
    /// `CAST` applies the length of a string type and the precision of a time type.
    pub casts_apply_length: bool,
    /// The meaning of `DECIMAL` and `NUMERIC` without a precision.
    pub bare_decimal: BareDecimal,
    /// A function, operator or cast that fails returns null.
    pub errors_are_null: bool,
    /// Overflow, invalid input and exceeded limits are errors, never a null or another value.
    pub is_strict: bool,
    /// Arithmetic on integer constants gets a wider type instead of overflowing.
    pub widens_constants: bool,
    /// A comparison with null is false, not unknown.
    pub null_comparison_is_false: bool,
    /// `IN` casts constant arrays, maps and structs to the type of its operand.
    pub in_casts_nested_constants: bool,
    /// A quotient of exact numbers is a `DOUBLE`.
    pub quotient_is_double: bool,
    /// 0.0 and -0.0 are one value, and so are all NaNs.
    pub has_one_zero: bool,
    /// `EXTRACT(DOW ...)` is 0 for Sunday, not 1.
    pub sunday_is_zero: bool,
    /// Time patterns, casts of times and the types of their arithmetic are PostgreSQL's.
    pub has_postgres_times: bool,
    /// `PROCTIME()` is the timestamp of the record.
    pub has_proctime: bool,
    /// A convention that differs from both PostgreSQL and DuckDB gets a notice.
    pub notes_conventions: bool,

    // Aggregates.
    /// `STDDEV_SAMP` is the variance.
    pub stddev_samp_is_variance: bool,
    /// `COLLECT` counts the occurrences of each value.
    pub collect_is_multiset: bool,
    /// Settings limit `COLLECT_LIST` and `COLLECT_SET`.
    pub has_collect_limits: bool,
    /// Aggregates that need all values to retract one, such as `MIN`, keep them.
    pub retracts_all_aggregates: bool,
    /// `SUM` of `INT` is an `INT`.
    pub int_sum_is_int: bool,
    /// `AVG` of integers is a truncated integer.
    pub integer_average_is_integer: bool,
    /// `AVG` of decimals is a decimal.
    pub decimal_average_is_decimal: bool,
    /// `SUM`, `AVG` and `STDDEV_SAMP` of only nulls are 0.
    pub empty_sum_is_zero: bool,
    /// Sums of `BIGINT`s and averages of integers are decimals, `DISTINCT` sorts a list, and
    /// `FIRST_VALUE` and `LAST_VALUE` respect nulls.
    pub has_postgres_aggregates: bool,
    /// An aggregate without keys has exactly one row in a continuous query too.
    pub has_row_without_input: bool,

    // Queries.
    /// How an expression without an alias is named.
    pub column_names: ColumnNames,
    /// Null sorts last in ascending order.
    pub nulls_sort_last: bool,
    /// Null sorts first in descending order.
    pub nulls_descend_first: bool,
    /// `GROUP BY 1` is a position in a continuous query too.
    pub groups_by_position: bool,
    /// `WHERE` and later results can use the alias of a result.
    pub reuses_aliases: bool,
    /// A constant in `SELECT` refers to the equal constant in `GROUP BY`.
    pub selects_constant_keys: bool,
    /// In a continuous query, a row with a null in its key belongs to no group.
    pub drops_null_groups: bool,
    /// A group that loses its last row remains, with a count of 0.
    pub keeps_empty_groups: bool,
    /// A repeated name in a result gets a number.
    pub numbers_duplicate_names: bool,
    /// Joins have ksqlDB's keys and column prefixes, and look tables up.
    pub has_ksql_joins: bool,
    /// A continuous join that bounds event times is an interval join without `WITHIN`.
    pub infers_interval_joins: bool,
    /// Several arrays can be exploded side by side.
    pub explodes_several_arrays: bool,
    /// `*` leaves out the columns of `UNNEST`.
    pub wildcard_omits_elements: bool,
    /// `PARTITION BY NULL` removes the key, and `*` has the former key last.
    pub has_ksql_partition_by: bool,
    /// `INSERT INTO ... SELECT` matches columns by position, not by name.
    pub inserts_by_position: bool,
    /// A `SELECT` over a stream is continuous without `EMIT`.
    pub is_continuous_by_default: bool,
    /// `CREATE TABLE ... AS` needs results that have a key.
    pub creates_tables_by_key: bool,
    /// A row without an event time is rejected only if an operator needs that time.
    pub keeps_untimed_rows: bool,

    // Windows.
    /// Bounds are `BIGINT`s and always in the key; a session ends with its last row.
    pub has_ksql_window_bounds: bool,
    /// Windows and their results behave as those of Kafka Streams.
    pub has_kafka_streams_windows: bool,
    /// `GROUP BY` must list the bounds of a window.
    pub groups_by_window_bounds: bool,
    /// A window that emits changes has a grace period by default.
    pub has_default_grace: bool,
    /// A window emits only its final result by default.
    pub emits_final_by_default: bool,

    // Records.
    /// How a field of a record is converted to the type of its column.
    pub decoding: CastRules,
    /// A number that its column would round rejects the record.
    pub reads_exact_numbers: bool,
    /// `NOT NULL`, `TINYINT` and `SMALLINT` reject the rows that violate them.
    pub enforces_constraints: bool,
    /// Keys, headers, tombstones and delimited text are handled as in ksqlDB.
    pub has_ksql_records: bool,
    /// Keys and parse errors are handled as in Flink.
    pub has_flink_records: bool,
}

/// The meaning of `DECIMAL` without a precision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BareDecimal {
    /// `DOUBLE`.
    Double,
    /// `DECIMAL(10, 0)`.
    Integral,
    /// A decimal that keeps the fraction of its input, or else has this scale.
    Fractional(u8),
    /// Likewise with 19 places, which are shown without trailing zeros.
    Padded,
}

/// The name of an expression without an alias.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnNames {
    /// As in the first release.
    V1,
    /// `KSQL_COL_` and a counter.
    Counter,
    /// `EXPR$` and the position.
    Position,
    /// The name of its function, or else as [`ColumnNames::Position`].
    Function,
    /// As in PostgreSQL, which also folds unquoted names to lower case.
    Postgres,
}

const KSQL: RuleTable = RuleTable {
    functions: Semantics::Ksql,
    has_postgres_types: false,
    casts: CastRules::Ksql,
    casts_apply_length: false,
    bare_decimal: BareDecimal::Double,
    errors_are_null: true,
    is_strict: false,
    widens_constants: false,
    null_comparison_is_false: true,
    in_casts_nested_constants: true,
    quotient_is_double: false,
    has_one_zero: false,
    sunday_is_zero: false,
    has_postgres_times: false,
    has_proctime: false,
    notes_conventions: false,

    stddev_samp_is_variance: true,
    collect_is_multiset: false,
    has_collect_limits: true,
    retracts_all_aggregates: false,
    int_sum_is_int: true,
    integer_average_is_integer: false,
    decimal_average_is_decimal: false,
    empty_sum_is_zero: true,
    has_postgres_aggregates: false,
    has_row_without_input: false,

    column_names: ColumnNames::Counter,
    nulls_sort_last: false,
    nulls_descend_first: false,
    groups_by_position: false,
    reuses_aliases: false,
    selects_constant_keys: true,
    drops_null_groups: true,
    keeps_empty_groups: true,
    numbers_duplicate_names: false,
    has_ksql_joins: true,
    infers_interval_joins: true,
    explodes_several_arrays: true,
    wildcard_omits_elements: true,
    has_ksql_partition_by: true,
    inserts_by_position: false,
    is_continuous_by_default: false,
    creates_tables_by_key: true,
    keeps_untimed_rows: false,

    has_ksql_window_bounds: true,
    has_kafka_streams_windows: true,
    groups_by_window_bounds: false,
    has_default_grace: true,
    emits_final_by_default: false,

    decoding: CastRules::Ksql,
    reads_exact_numbers: false,
    enforces_constraints: false,
    has_ksql_records: true,
    has_flink_records: false,
};

const FLINK: RuleTable = RuleTable {
    functions: Semantics::Flink,
    has_postgres_types: false,
    casts: CastRules::Flink,
    casts_apply_length: true,
    bare_decimal: BareDecimal::Integral,
    errors_are_null: false,
    is_strict: false,
    widens_constants: false,
    null_comparison_is_false: false,
    in_casts_nested_constants: false,
    quotient_is_double: false,
    has_one_zero: false,
    sunday_is_zero: false,
    has_postgres_times: false,
    has_proctime: true,
    notes_conventions: false,

    stddev_samp_is_variance: false,
    collect_is_multiset: true,
    has_collect_limits: false,
    retracts_all_aggregates: true,
    int_sum_is_int: false,
    integer_average_is_integer: true,
    decimal_average_is_decimal: true,
    empty_sum_is_zero: false,
    has_postgres_aggregates: false,
    has_row_without_input: false,

    column_names: ColumnNames::Position,
    nulls_sort_last: false,
    nulls_descend_first: false,
    groups_by_position: false,
    reuses_aliases: false,
    selects_constant_keys: false,
    drops_null_groups: false,
    keeps_empty_groups: false,
    numbers_duplicate_names: true,
    has_ksql_joins: false,
    infers_interval_joins: true,
    explodes_several_arrays: false,
    wildcard_omits_elements: false,
    has_ksql_partition_by: false,
    inserts_by_position: true,
    is_continuous_by_default: true,
    creates_tables_by_key: false,
    keeps_untimed_rows: false,

    has_ksql_window_bounds: false,
    has_kafka_streams_windows: false,
    groups_by_window_bounds: true,
    has_default_grace: false,
    emits_final_by_default: true,

    decoding: CastRules::Flink,
    reads_exact_numbers: false,
    enforces_constraints: false,
    has_ksql_records: false,
    has_flink_records: true,
};

/// The standard dialect of release 0.3.0.
const RELEASED_STANDARD: RuleTable = RuleTable {
    quotient_is_double: true,
    sunday_is_zero: true,
    integer_average_is_integer: false,
    column_names: ColumnNames::Function,
    nulls_sort_last: true,
    groups_by_position: true,
    infers_interval_joins: false,
    is_continuous_by_default: false,
    keeps_untimed_rows: true,
    groups_by_window_bounds: false,
    has_default_grace: true,
    reads_exact_numbers: true,
    ..FLINK
};

const STANDARD: RuleTable = RuleTable {
    bare_decimal: BareDecimal::Padded,
    casts: CastRules::Standard,
    is_strict: true,
    widens_constants: true,
    has_one_zero: true,
    notes_conventions: true,
    has_row_without_input: true,
    reuses_aliases: true,
    ..RELEASED_STANDARD
};

const POSTGRES: RuleTable = RuleTable {
    has_postgres_types: true,
    column_names: ColumnNames::Postgres,
    nulls_descend_first: true,
    has_postgres_times: true,
    widens_constants: false,
    quotient_is_double: false,
    notes_conventions: false,
    has_postgres_aggregates: true,
    bare_decimal: BareDecimal::Fractional(super::postgresql::WIDE_SCALE),
    enforces_constraints: true,
    reuses_aliases: false,
    ..STANDARD
};

/// A dialect in rules version 1, where most behaviours were the same in all dialects.
const fn version_1(dialect: RuleTable) -> RuleTable {
    RuleTable {
        functions: Semantics::V1,
        casts: CastRules::V1,
        casts_apply_length: false,
        bare_decimal: BareDecimal::Double,
        errors_are_null: false,
        null_comparison_is_false: false,
        in_casts_nested_constants: false,
        has_proctime: false,
        stddev_samp_is_variance: false,
        collect_is_multiset: false,
        has_collect_limits: false,
        int_sum_is_int: false,
        integer_average_is_integer: false,
        decimal_average_is_decimal: false,
        empty_sum_is_zero: false,
        column_names: if matches!(dialect.column_names, ColumnNames::Function) {
            ColumnNames::Function
        } else {
            ColumnNames::V1
        },
        selects_constant_keys: false,
        drops_null_groups: false,
        numbers_duplicate_names: false,
        has_ksql_joins: false,
        explodes_several_arrays: false,
        wildcard_omits_elements: false,
        has_ksql_partition_by: false,
        inserts_by_position: false,
        has_kafka_streams_windows: false,
        decoding: CastRules::V1,
        has_ksql_records: false,
        has_flink_records: false,
        ..dialect
    }
}

const KSQL_V1: RuleTable = version_1(KSQL);
const FLINK_V1: RuleTable = version_1(FLINK);
const STANDARD_V1: RuleTable = version_1(RELEASED_STANDARD);

/// Which rows of the dialects an edition has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TableVariant {
    /// The dialects hardly differ.
    Uniform,
    /// The standard dialect is not strict.
    Lenient,
    Current,
}

impl RuleTable {
    pub(super) fn row(dialect: Dialect, variant: TableVariant) -> &'static RuleTable {
        match (dialect, variant) {
            (Dialect::Ksql, TableVariant::Uniform) => &KSQL_V1,
            (Dialect::Flink, TableVariant::Uniform) => &FLINK_V1,
            (Dialect::Standard | Dialect::Postgres, TableVariant::Uniform) => &STANDARD_V1,
            (Dialect::Ksql, _) => &KSQL,
            (Dialect::Flink, _) => &FLINK,
            (Dialect::Standard, TableVariant::Lenient) => &RELEASED_STANDARD,
            (Dialect::Standard, TableVariant::Current) => &STANDARD,
            (Dialect::Postgres, _) => &POSTGRES,
        }
    }
}
