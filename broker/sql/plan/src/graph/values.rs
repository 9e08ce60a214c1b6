//! The rows of a constant relation.

use std::collections::BTreeSet;

use leat_values::value::Value;
use serde::{Deserialize, Serialize};

/// A node without inputs. The first partition of its stage emits the rows once, with the time 0. On
/// every partition the output has then ended, so it holds back no watermark.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Values {
    Rows(Vec<Vec<Value>>),
    /// One column with the integers from 0 up to this one, exclusively.
    Range(u64),
    Input(super::LoopInput),
}

impl Values {
    pub fn row_count(&self) -> u64 {
        match self {
            Values::Rows(rows) => rows.len() as u64,
            Values::Range(count) => *count,
            Values::Input(input) => input.rows.len() as u64,
        }
    }

    /// Sets of columns that each identify a row.
    pub fn unique_keys(&self) -> Vec<Vec<usize>> {
        let rows = match self {
            Values::Input(_) => return Vec::new(),
            _ if self.row_count() <= 1 => return vec![Vec::new()],
            Values::Range(_) => return vec![vec![0]],
            Values::Rows(rows) => rows,
        };
        let is_unique = |column: &usize| {
            let (mut seen, mut values) = (BTreeSet::new(), rows.iter().map(|row| &row[*column]));
            values.all(|value| matches!(value, Value::Bool(_) | Value::Int(_) | Value::String(_)) && seen.insert(value))
        };
        (0..rows[0].len()).filter(is_unique).map(|column| vec![column]).collect()
    }
}
