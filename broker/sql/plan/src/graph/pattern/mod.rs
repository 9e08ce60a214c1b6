//! The parameters of `MATCH_RECOGNIZE`.

pub mod analysis;
mod error;
pub mod program;

use leat_values::expr::Expr;
use serde::{Deserialize, Serialize};

pub use self::error::PatternError;
use super::SortKey;
use crate::AggregateCall;

/// Finds a pattern in the ordered rows of each key. Input and output are append-only.
///
/// The output has the keys, or with [`RowsPerMatch::All`] all columns of the input, and then the
/// `measures`. A `Calc` computes the expressions of `MEASURES` from these.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MatchRecognize {
    pub keys: Vec<usize>,
    /// The first sort key, ascending. Only a batch query may have none, and then has no `within_ms`.
    pub time: Option<usize>,
    /// The `TIMESTAMP(6)` whose millisecond `time` is.
    pub micros_time: Option<usize>,
    /// In a batch query, rows without a `time` precede the others.
    pub nulls_first: bool,
    /// A row waits until the watermark is more than this past its time.
    pub grace_ms: i64,
    /// The further sort keys. Rows that are still equal are ordered by partition and offset.
    pub order: Vec<SortKey>,
    pub pattern: Pattern,
    pub variables: Vec<Variable>,
    pub measures: Vec<Measure>,
    pub rows: RowsPerMatch,
    pub skip: Skip,
    /// Positive. A row that is this much later than the first row cannot belong to the match.
    pub within_ms: Option<i64>,
    /// A start row without a match at its deadline emits its preferred partial match.
    pub shows_timeouts: bool,
    /// Matches as Flink does, where that differs from the standard.
    pub follows_flink: bool,
    /// A loop also ends if its last required iteration takes no row, as in Perl.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_loops_at_minimum: bool,
}

/// A regular expression over rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pattern {
    /// An index into [`MatchRecognize::variables`].
    Variable(usize),
    /// Without elements, the empty pattern.
    Sequence(Vec<Pattern>),
    Alternation(Vec<Pattern>),
    Permutation(Vec<Pattern>),
    Repetition {
        pattern: Box<Pattern>,
        min: u32,
        max: Option<u32>,
        is_greedy: bool,
    },
    /// `{- ... -}`.
    Exclusion(Box<Pattern>),
    /// `^`.
    Start,
    /// `$`, only in a batch query.
    End,
}

/// A primary pattern variable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Variable {
    /// The result of `CLASSIFIER()`.
    pub name: String,
    /// An expression whose columns are the `references`; `None` accepts every row.
    pub condition: Option<Expr>,
    /// They see the match so far, with the current row mapped to this variable.
    pub references: Vec<Reference>,
}

/// An output column. It is null in an unmatched row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Measure {
    pub reference: Reference,
    /// With [`RowsPerMatch::All`]: it sees the whole match, and not only the rows up to the output row.
    pub is_final: bool,
}

/// A value of a match. Only an aggregate can fail.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Reference {
    /// An input column of a row, or null if there is no such row.
    Column(Navigation, usize),
    /// TRUE, or null if there is no such row. It guards an argument such as `COALESCE(A.x, 0)`.
    Exists(Navigation),
    /// The name of a row's variable; null for a row outside the match.
    Classifier(Navigation),
    /// Over the rows of these variables, or all rows if there are none. The call's expressions see
    /// the input's columns, then the row's classifier, then the match number.
    Aggregate(Vec<usize>, Box<AggregateCall>),
    /// A BIGINT from 1 for each key; null for a timeout.
    MatchNumber,
    /// Only a measure: the time of the last row or the deadline of a timeout, with the type of
    /// `micros_time`, or else of `time`. An empty match has the time of its start row.
    Time,
    /// Only a measure: a BOOLEAN that is null only in an unmatched row.
    IsTimeout,
}

/// Selects a row: `PREV(LAST(A.x, offset), -shift)`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Navigation {
    /// Counts the rows of these variables, or all rows of the match if there are none.
    pub variables: Vec<usize>,
    /// `FIRST` instead of `LAST`.
    pub is_first: bool,
    pub offset: u32,
    /// Then moves by this many rows of the key. It is positive (`NEXT`) only in a batch query.
    pub shift: i32,
}

/// Which rows a match emits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowsPerMatch {
    One,
    All { shows_empty: bool, shows_unmatched: bool },
}

/// `AFTER MATCH SKIP`. A target has several variables if it is a `SUBSET`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skip {
    PastLastRow,
    ToNextRow,
    ToFirst(Vec<usize>),
    ToLast(Vec<usize>),
}

impl MatchRecognize {
    /// How far the watermark of the output is behind that of the input.
    pub fn delay_ms(&self) -> i64 {
        self.grace_ms.saturating_add(self.within_ms.filter(|_| self.emits_late()).unwrap_or(0))
    }

    /// Those of the conditions, then those of the measures.
    pub fn references(&self) -> impl Iterator<Item = &Reference> {
        let conditions = self.variables.iter().flat_map(|variable| &variable.references);
        conditions.chain(self.measures.iter().map(|measure| &measure.reference))
    }

    pub fn references_mut(&mut self) -> impl Iterator<Item = &mut Reference> {
        let conditions = self.variables.iter_mut().flat_map(|variable| &mut variable.references);
        conditions.chain(self.measures.iter_mut().map(|measure| &mut measure.reference))
    }
}

impl Reference {
    pub fn navigation(&self) -> Option<&Navigation> {
        match self {
            Reference::Column(row, _) | Reference::Exists(row) | Reference::Classifier(row) => Some(row),
            _ => None,
        }
    }
}
