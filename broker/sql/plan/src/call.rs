//! The aggregate function calls of a plan.

use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use serde::{Deserialize, Serialize};

/// A call of an aggregate function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AggregateCall {
    /// The function.
    pub function: Function,
    /// The argument, evaluated over the row; `COUNT(*)` has none.
    pub argument: Option<Expr>,
    /// The argument's type.
    pub argument_type: Type,
    /// `FILTER (WHERE ...)`, over the row.
    pub filter: Option<Expr>,
    /// The result type.
    pub result_type: Type,
    /// The result for an empty input.
    pub empty_result: Value,
    /// The input is a table, so rows can be retracted by updates and deletes.
    pub retracts: bool,
}

/// An aggregate function. Nulls are ignored unless stated otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Function {
    /// `COUNT(*)`, `COUNT(x)`.
    Count,
    /// `COUNT(DISTINCT x)`, exact.
    CountDistinct,
    /// `SUM(x)`.
    Sum,
    /// `AVG(x)`.
    Avg,
    /// `MIN(x)`.
    Min,
    /// `MAX(x)`.
    Max,
    /// `VAR_POP(x)`.
    VarPop,
    /// `VAR_SAMP(x)`, `VARIANCE(x)`.
    VarSamp,
    /// `STDDEV_POP(x)`.
    StddevPop,
    /// `STDDEV_SAMP(x)`, `STDDEV(x)`, `STDDEV_SAMPLE(x)`.
    StddevSamp,
    /// The first value by partition and offset. Like `Last`, it exists only in semantics version 1,
    /// the SQL behaviour of Leat's first release.
    First,
    /// The last value by partition and offset.
    Last,
    /// `EARLIEST_BY_OFFSET(x)`, `FIRST_VALUE(x)`, `COLLECT_LIST(x)`, `ARRAY_AGG(x)`, `LISTAGG(x)`:
    /// the first N values to arrive.
    Earliest {
        /// If set, the result is an array of this many values; otherwise a single value.
        count: Option<usize>,
        /// Whether nulls are included.
        include_nulls: bool,
    },
    /// `LATEST_BY_OFFSET(x)`, `LAST_VALUE(x)`: the last values to arrive.
    Latest {
        /// If set, the result is an array of this many values; otherwise a single value.
        count: Option<usize>,
        /// Whether nulls are included.
        include_nulls: bool,
    },
    /// `COLLECT_SET(x)`: the first distinct values, in arrival order.
    Set {
        /// Maximum number of values.
        limit: usize,
        /// Whether nulls are included.
        include_nulls: bool,
    },
    /// The first values by partition and offset, in semantics version 1.
    CollectList {
        /// Maximum number of values.
        limit: usize,
    },
    /// The smallest distinct values, in semantics version 1.
    CollectSet {
        /// Maximum number of values.
        limit: usize,
    },
    /// `TOPK(x, k)`: the largest values, descending.
    TopK {
        /// The number of values.
        k: usize,
    },
    /// `TOPK(x, y, ..., k)`: the rows with the largest x. Its argument is an array of their
    /// columns.
    TopRows {
        /// The number of rows.
        k: usize,
    },
    /// `TOPKDISTINCT(x, k)`.
    TopKDistinct {
        /// The number of values.
        k: usize,
    },
    /// `HISTOGRAM(x)`: how often each value occurs; only the smallest values if there are too many.
    Histogram {
        /// Maximum number of values.
        limit: usize,
    },
    /// `ATTR(x)`: the value that all rows share, or null if they differ.
    Attr,
    /// `CORRELATION(x, y)`. Its argument is an array of both.
    Correlation,
    /// `APPROX_COUNT_DISTINCT(x)`: a HyperLogLog sketch.
    ApproxCountDistinct,
    /// `APPROX_PERCENTILE(x, q)`: a DDSketch.
    ApproxQuantile {
        /// The quantile, between 0 and 1.
        q: f64,
    },
    /// A number that follows from exact sums, or [`leat_values::expr::function::OUT_OF_RANGE`].
    Statistic { statistic: Statistic, is_distinct: bool },
    /// `PERCENTILE_CONT`, `PERCENTILE_DISC`, `MEDIAN`.
    Percentile(Percentile),
    /// `MODE`: the most frequent value, and of several the first in this order.
    Mode { is_descending: bool },
    /// A list with `ORDER BY`. The argument is a struct of the sort keys and, last, the value. The
    /// result has the first or last `limit` values.
    SortedList { limit: usize, is_distinct: bool, takes_last: bool },
}

impl Function {
    /// Whether the result is computed from all values of the group or frame.
    pub fn collects_values(self) -> bool {
        matches!(
            self,
            Function::CountDistinct
                | Function::Statistic { is_distinct: true, .. }
                | Function::Percentile(_)
                | Function::Mode { .. }
                | Function::SortedList { .. }
        )
    }

    /// Whether equal values count once.
    pub fn is_distinct(self) -> bool {
        match self {
            Function::CountDistinct
            | Function::ApproxCountDistinct
            | Function::Set { .. }
            | Function::CollectSet { .. }
            | Function::TopKDistinct { .. } => true,
            Function::Statistic { is_distinct, .. }
            | Function::SortedList { is_distinct, .. }
            | Function::Percentile(Percentile { is_distinct, .. }) => is_distinct,
            _ => false,
        }
    }

    /// Whether the function is part of the extended syntax, which the SQL of release 0.3.0 lacks.
    pub fn is_extension(self) -> bool {
        matches!(
            self,
            Function::Statistic { .. } | Function::Percentile(_) | Function::Mode { .. } | Function::SortedList { .. }
        )
    }
}

/// An exact percentile.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Percentile {
    /// From 0 to 1.
    pub fraction: f64,
    /// Interpolates between the two nearest values.
    pub is_continuous: bool,
    pub is_descending: bool,
    pub is_distinct: bool,
}

/// The SQL function of a [`Function::Statistic`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Statistic {
    Sum,
    Avg,
    /// A struct of a DECIMAL and a BIGINT, for a dialect that divides them by its own rules.
    SumAndCount,
    /// Likewise for a variance: `n Σx² - (Σx)²` of doubles without a fraction, and `n`.
    SpreadAndCount,
    VarPop,
    VarSamp,
    StddevPop,
    StddevSamp,
    BitAnd,
    BitOr,
    BitXor,
    Corr,
    CovarPop,
    CovarSamp,
    RegrAvgX,
    RegrAvgY,
    RegrSlope,
    RegrIntercept,
    RegrR2,
    RegrSxx,
    RegrSyy,
    RegrSxy,
}

impl Statistic {
    /// The statistic that computes a function with checks and without intermediate rounding. Both
    /// have the same state.
    pub fn of(function: Function) -> Option<Statistic> {
        Some(match function {
            Function::Statistic { statistic, .. } => statistic,
            Function::Sum => Statistic::Sum,
            Function::Avg => Statistic::Avg,
            Function::VarPop => Statistic::VarPop,
            Function::VarSamp => Statistic::VarSamp,
            Function::StddevPop => Statistic::StddevPop,
            Function::StddevSamp => Statistic::StddevSamp,
            Function::Correlation => Statistic::Corr,
            _ => return None,
        })
    }

    /// Whether the argument is an array of two doubles: the dependent and the independent variable.
    pub fn takes_pairs(self) -> bool {
        use Statistic::{
            Avg, BitAnd, BitOr, BitXor, SpreadAndCount, StddevPop, StddevSamp, Sum, SumAndCount, VarPop, VarSamp,
        };
        !matches!(
            self,
            Sum | Avg
                | SumAndCount
                | SpreadAndCount
                | VarPop
                | VarSamp
                | StddevPop
                | StddevSamp
                | BitAnd
                | BitOr
                | BitXor
        )
    }
}
