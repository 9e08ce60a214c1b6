//! The changelog of a table without a primary key, if it has each event once and in order. An entry
//! has the number of a row's copies, which only a truncation needs.

use leat_rows::codec::{Reader, put_int};
use leat_state::Store;

use super::output::Output;
use super::{Change, Stored, TableState};
use crate::operator::{Context, Step, StepResult, Table};
use crate::stage::StageError;

#[derive(Debug)]
pub(super) struct CountedTable {
    rows: Table,
    /// During a truncation: how many copies of the current row are deleted.
    deleted_copies: i64,
    value: Vec<u8>,
}

impl CountedTable {
    pub(super) fn new(rows: Table) -> CountedTable {
        CountedTable { rows, deleted_copies: 0, value: Vec::new() }
    }
}

impl TableState for CountedTable {
    fn apply(&mut self, change: Change<'_>, output: &mut Output, cx: &mut Context<'_>) -> Result<(), StageError> {
        cx.counts.freed[0] += 1;
        let group = self.rows.group(&[]);
        let copies =
            if cx.state.get(group, change.key, &mut self.value)? { Reader::new(&self.value).int()? } else { 0 };
        match copies + if change.is_deletion { -1 } else { 1 } {
            // The reader has started after the row's insertion.
            ..0 => return Ok(()),
            0 => cx.state.delete(group, change.key)?,
            copies => {
                self.value.clear();
                put_int(&mut self.value, copies);
                cx.state.put(group, change.key, &self.value)?;
            }
        }
        Ok(output.emit(change.input.row.bytes(), change.input.meta, cx.out)?)
    }

    fn truncate(
        &mut self,
        (key, value): Stored<'_>,
        change: Change<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> StepResult {
        let copies = Reader::new(value).int()?;
        while self.deleted_copies < copies {
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            output.emit_key(key, true, change.input, cx.out)?;
            self.deleted_copies += 1;
        }
        self.deleted_copies = 0;
        cx.state.delete(self.rows.group(&[]), key)?;
        Ok(Step::Done)
    }

    fn on_loaded(&mut self, _: Stored<'_>, _: &mut Output, _: &mut Context<'_>) -> Result<(), StageError> {
        Ok(())
    }

    fn expire(&mut self, _: &mut Store, _: i64) -> Result<(), StageError> {
        Ok(())
    }
}
