//! What only a batch query can do. Its scans have no watermark until they end, so no row is late,
//! any column can serve as event time, and operators can wait for their complete input.

use super::Binder;
use super::relation::Relation;
use crate::sql::Error;
use leat_plan::graph::{NodeKind, Rank, RankMode};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

impl Binder<'_> {
    /// Makes a relation append-only: it has the rows that remain when its input has ended.
    pub(super) fn keep_final_rows(&mut self, relation: &mut Relation) -> Result<(), Error> {
        if self.is_append_only(relation) {
            return Ok(());
        }
        let changes = self.normalize(relation.clone())?;
        let columns = self.columns(changes.node).to_vec();
        let node = self.add(NodeKind::Sort(Vec::new()), vec![changes.node], columns)?;
        let time = changes.time.clone();
        *relation = changes.subset(node, time);
        Ok(())
    }

    /// Appends a time that all rows share, which the watermark passes when the input ends.
    fn append_common_time(&mut self, relation: &mut Relation) -> Result<usize, Error> {
        self.append_one(relation, "end", Expr::Literal(Value::Int(0)), Type::BigInt)
    }

    /// Lets a rank wait for all its rows, so that it needs no limit and retracts nothing.
    pub(super) fn rank_at_end(&mut self, input: &mut Relation, rank: &mut Rank) -> Result<(), Error> {
        self.keep_final_rows(input)?;
        rank.mode = RankMode::AtWatermark { time: self.append_common_time(input)? };
        Ok(())
    }
}
