//! Errors in a `MATCH_RECOGNIZE` clause.

use super::program::{DEPTH_MAX, PERMUTED_MAX, SIZE_MAX};

/// Why a pattern cannot run, or cannot replace another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("PATTERN is nested more than {DEPTH_MAX} levels deep; use fewer groups")]
    TooDeep,
    #[error(
        "PATTERN has more than {SIZE_MAX} elements once its quantifiers are expanded; use smaller bounds, or + \
         with COUNT in DEFINE"
    )]
    TooLarge,
    #[error("PERMUTE has more than {PERMUTED_MAX} elements; use (A | B | ...)+ with COUNT in DEFINE")]
    TooManyPermutations,
    #[error("PATTERN has an unknown variable")]
    UnknownVariable,
    #[error(
        "in DEFINE, PREV and NEXT of CLASSIFIER must start at the first or the current row; use \
         FIRST or LAST with an offset"
    )]
    ShiftedClassifier,
    /// `AFTER MATCH SKIP` cannot advance.
    #[error("{0}")]
    Skip(String),
    #[error("{0} in MATCH_RECOGNIZE would change")]
    IncompatibleState(&'static str),
}
