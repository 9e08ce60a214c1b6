//! The join key of the row that is being processed.

use leat_plan::graph::Join;

use crate::operators::paging::Input;

#[derive(Debug)]
pub(super) struct JoinKey {
    columns: [Vec<usize>; 2],
    nulls_match: Vec<bool>,
    pub(super) bytes: Vec<u8>,
}

impl JoinKey {
    pub(super) fn new(plan: &Join) -> JoinKey {
        JoinKey { columns: plan.keys.clone(), nulls_match: plan.nulls_match.clone(), bytes: Vec::new() }
    }

    /// Takes the key of a row. Returns false if it has a null that matches nothing.
    #[inline]
    pub(super) fn set(&mut self, input: Input<'_>) -> bool {
        let columns = &self.columns[input.port];
        input.row.key(columns, &mut self.bytes);
        columns.iter().zip(&self.nulls_match).all(|(&column, &nulls_match)| nulls_match || !input.row.is_null(column))
    }
}
