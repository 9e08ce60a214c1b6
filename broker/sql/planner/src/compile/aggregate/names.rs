//! The names of the aggregates.

use super::{DEFAULT_COLLECT_LIMIT, SHORT_COLLECT_LIMIT};
use leat_plan::{Function, Statistic};

/// How a name is compiled. All kinds but `Basic` are extended syntax.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    /// This function, adapted to the dialect and the constant arguments.
    Basic(Function),
    /// Another name of a `Basic` aggregate.
    Alias(&'static str),
    /// Like `Basic`, with `RESPECT NULLS` as the default.
    WithNulls(Function),
    /// An array or an object of PostgreSQL's `json` or `jsonb`.
    Document,
    CountIf,
    /// This function of a condition.
    Boolean(Function),
    AnyValue,
    /// The value of the first row in the order of a key.
    ByKey {
        is_descending: bool,
    },
    Median,
    Percentile {
        is_continuous: bool,
    },
    Mode,
    PairCount,
    Statistic(Statistic),
    /// It has no accumulator, but is allowed exactly where an aggregate of a group is.
    Grouping,
}

const FIRST_VALUE: Function = Function::Earliest { count: None, include_nulls: false };
const LAST_VALUE: Function = Function::Latest { count: None, include_nulls: false };
const COLLECT_LIST: Function = Function::Earliest { count: Some(DEFAULT_COLLECT_LIMIT), include_nulls: true };

/// Aggregates by name.
pub const AGGREGATE_FUNCTIONS: [(&str, Kind); 81] = [
    ("COUNT", Kind::Basic(Function::Count)),
    ("COUNT_DISTINCT", Kind::Basic(Function::CountDistinct)),
    ("SUM", Kind::Basic(Function::Sum)),
    ("SUM_LIST", Kind::Basic(Function::Sum)),
    ("AVG", Kind::Basic(Function::Avg)),
    ("MIN", Kind::Basic(Function::Min)),
    ("MAX", Kind::Basic(Function::Max)),
    ("VAR_POP", Kind::Basic(Function::VarPop)),
    ("VAR_SAMP", Kind::Basic(Function::VarSamp)),
    ("VARIANCE", Kind::Basic(Function::VarSamp)),
    ("STDDEV_POP", Kind::Basic(Function::StddevPop)),
    ("STDDEV_SAMP", Kind::Basic(Function::StddevSamp)),
    ("STDDEV", Kind::Basic(Function::StddevSamp)),
    ("STDDEV_SAMPLE", Kind::Basic(Function::StddevSamp)),
    ("CORRELATION", Kind::Basic(Function::Correlation)),
    ("FIRST_VALUE", Kind::Basic(FIRST_VALUE)),
    ("EARLIEST_BY_OFFSET", Kind::Basic(FIRST_VALUE)),
    ("LAST_VALUE", Kind::Basic(LAST_VALUE)),
    ("LATEST_BY_OFFSET", Kind::Basic(LAST_VALUE)),
    ("ATTR", Kind::Basic(Function::Attr)),
    ("COLLECT_LIST", Kind::Basic(COLLECT_LIST)),
    ("ARRAY_AGG", Kind::Basic(COLLECT_LIST)),
    ("COLLECT_SET", Kind::Basic(Function::Set { limit: DEFAULT_COLLECT_LIMIT, include_nulls: true })),
    ("COLLECT", Kind::Basic(COLLECT_LIST)),
    ("JSON_ARRAYAGG", Kind::Basic(Function::Earliest { count: Some(DEFAULT_COLLECT_LIMIT), include_nulls: false })),
    ("LISTAGG", Kind::Basic(Function::Earliest { count: Some(DEFAULT_COLLECT_LIMIT), include_nulls: false })),
    ("TOPK", Kind::Basic(Function::TopK { k: 1 })),
    ("TOPKDISTINCT", Kind::Basic(Function::TopKDistinct { k: 1 })),
    ("HISTOGRAM", Kind::Basic(Function::Histogram { limit: SHORT_COLLECT_LIMIT })),
    ("APPROX_COUNT_DISTINCT", Kind::Basic(Function::ApproxCountDistinct)),
    ("COUNT_DISTINCT_APPROX", Kind::Basic(Function::ApproxCountDistinct)),
    ("APPROX_PERCENTILE", Kind::Basic(Function::ApproxQuantile { q: 0.5 })),
    ("APPROX_QUANTILE", Kind::Basic(Function::ApproxQuantile { q: 0.5 })),
    ("PERCENTILE_APPROX", Kind::Basic(Function::ApproxQuantile { q: 0.5 })),
    ("APPROX_MEDIAN", Kind::Basic(Function::ApproxQuantile { q: 0.5 })),
    ("MEDIAN_APPROX", Kind::Basic(Function::ApproxQuantile { q: 0.5 })),
    ("STRING_AGG", Kind::Alias("LISTAGG")),
    ("GROUP_CONCAT", Kind::Alias("LISTAGG")),
    ("LIST", Kind::Alias("ARRAY_AGG")),
    ("MEAN", Kind::Alias("AVG")),
    ("FIRST", Kind::WithNulls(FIRST_VALUE)),
    ("LAST", Kind::WithNulls(LAST_VALUE)),
    ("JSON_AGG", Kind::Document),
    ("JSONB_AGG", Kind::Document),
    ("JSON_OBJECT_AGG", Kind::Document),
    ("JSONB_OBJECT_AGG", Kind::Document),
    ("COUNT_IF", Kind::CountIf),
    ("COUNTIF", Kind::CountIf),
    ("BOOL_AND", Kind::Boolean(Function::Min)),
    ("EVERY", Kind::Boolean(Function::Min)),
    ("BOOL_OR", Kind::Boolean(Function::Max)),
    ("ANY_VALUE", Kind::AnyValue),
    ("ARG_MIN", Kind::ByKey { is_descending: false }),
    ("MIN_BY", Kind::ByKey { is_descending: false }),
    ("ARG_MAX", Kind::ByKey { is_descending: true }),
    ("MAX_BY", Kind::ByKey { is_descending: true }),
    ("MEDIAN", Kind::Median),
    ("PERCENTILE_CONT", Kind::Percentile { is_continuous: true }),
    ("QUANTILE_CONT", Kind::Percentile { is_continuous: true }),
    ("PERCENTILE", Kind::Percentile { is_continuous: true }),
    ("PERCENTILE_DISC", Kind::Percentile { is_continuous: false }),
    ("QUANTILE_DISC", Kind::Percentile { is_continuous: false }),
    ("QUANTILE", Kind::Percentile { is_continuous: false }),
    ("MODE", Kind::Mode),
    ("REGR_COUNT", Kind::PairCount),
    ("REGR_AVGX", Kind::Statistic(Statistic::RegrAvgX)),
    ("REGR_AVGY", Kind::Statistic(Statistic::RegrAvgY)),
    ("REGR_SLOPE", Kind::Statistic(Statistic::RegrSlope)),
    ("REGR_INTERCEPT", Kind::Statistic(Statistic::RegrIntercept)),
    ("REGR_R2", Kind::Statistic(Statistic::RegrR2)),
    ("REGR_SXX", Kind::Statistic(Statistic::RegrSxx)),
    ("REGR_SYY", Kind::Statistic(Statistic::RegrSyy)),
    ("REGR_SXY", Kind::Statistic(Statistic::RegrSxy)),
    ("CORR", Kind::Statistic(Statistic::Corr)),
    ("COVAR_POP", Kind::Statistic(Statistic::CovarPop)),
    ("COVAR_SAMP", Kind::Statistic(Statistic::CovarSamp)),
    ("BIT_AND", Kind::Statistic(Statistic::BitAnd)),
    ("BIT_OR", Kind::Statistic(Statistic::BitOr)),
    ("BIT_XOR", Kind::Statistic(Statistic::BitXor)),
    ("GROUPING", Kind::Grouping),
    ("GROUPING_ID", Kind::Grouping),
];

/// Whether an upper-case name is that of an aggregate.
pub(in crate::compile) fn is_aggregate(name: &str) -> bool {
    kind_of(name).is_some()
}

pub(super) fn kind_of(name: &str) -> Option<Kind> {
    AGGREGATE_FUNCTIONS.iter().find(|(other, _)| *other == name).map(|(_, kind)| *kind)
}
