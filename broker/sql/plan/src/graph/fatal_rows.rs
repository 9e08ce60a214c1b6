//! What a query does about rows that it cannot process.

/// Which dropped rows fail a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FatalRows {
    /// They are only counted.
    None,
    /// Those for which a scalar subquery has several rows: the fault is the query's, not a record's.
    CardinalityViolations,
    /// All of them.
    All,
}
