//! `WITH RECURSIVE`, which only a batch query has.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Graph;

/// The nodes of a recursion. Each is append-only, and has the columns of its first input.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Recursion {
    /// In a logical plan: the rows of its input, and then those of the previous iteration.
    WorkingTable,
    /// In a logical plan: all rows of a working table, which is the first input. The second is the
    /// recursive term. With `distinct_columns`, a row is dropped if an earlier one equals it in that many first
    /// columns.
    Union { distinct_columns: Option<usize> },
    /// Runs `term` until it adds no row. The first input has the initial rows. The others are the parts
    /// of the recursive term that are the same in each iteration.
    Loop { term: Box<Graph>, distinct_columns: Option<usize> },
}

/// Weights and encoded rows.
pub type EncodedRows = Vec<(i64, Box<[u8]>)>;

/// Within a recursive term: an input of its [`Recursion::Loop`]. The first stands for the working table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LoopInput {
    pub port: usize,
    /// Which of the logical input's columns the term reads.
    pub columns: Vec<usize>,
    /// Set for each iteration.
    #[serde(skip)]
    pub rows: Arc<EncodedRows>,
}

impl LoopInput {
    pub fn new(port: usize, width: usize) -> LoopInput {
        LoopInput { port, columns: (0..width).collect(), rows: Arc::default() }
    }
}
