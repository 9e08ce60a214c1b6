//! Follows the upserts of a table through a graph.

use leat_values::expr::Expr;
use leat_values::value::Value;

use super::{Graph, Limits, NodeKind};
use crate::{ColumnOrigin, Envelope, Source, StartPosition, TombstonePolicy};

impl Source {
    /// Whether the source has the column [`Envelope::EVENT`].
    pub fn feeds_changelog(&self) -> bool {
        self.columns.iter().any(|it| matches!(&it.origin, ColumnOrigin::Envelope(path) if path == Envelope::EVENT))
    }

    /// If the source is read as upserts by key: the column that is true for a deletion.
    pub fn deletion_column(&self) -> Option<usize> {
        let has_key =
            self.tombstones == TombstonePolicy::Delete && self.schemas.envelope.is_none_or(|it| it.has_primary_key);
        self.columns.iter().position(|column| has_key && column.origin == ColumnOrigin::IsTombstone)
    }
}

impl Graph {
    /// Whether the graph copies a table, and exchanges its rows only to reconcile their keys.
    pub fn is_table_copy(&self) -> bool {
        self.nodes.iter().any(|node| matches!(&node.kind, NodeKind::Normalize(it) if it.keeps_upserts))
    }

    /// Whether its results depend on when or in which order the rows of its tables have changed.
    pub fn depends_on_history(&self) -> bool {
        self.nodes.iter().any(|node| match &node.kind {
            NodeKind::Aggregate(aggregate) => aggregate.window.is_some() || aggregate.ttl_ms.is_some(),
            NodeKind::Join(join) => join.mode != super::JoinMode::Regular(super::Expiry::default()),
            NodeKind::LateFilter(_) | NodeKind::Over(_) | NodeKind::MatchRecognize(_) => true,
            kind => kind.ttl_ms().is_some(),
        })
    }

    /// Whether it writes a record for each upsert that it reads, even one that changes no result.
    pub fn passes_upserts(&self) -> bool {
        !self.limits.writes_only_changes && self.writes_upserts()
    }

    /// Whether it passes on all deletions to a connector, also those of rows that it has not written.
    pub fn may_continue_dump(&self) -> bool {
        // Its predecessor may have written all rows.
        let has_savepoint = self.sources().any(|source| matches!(source.start, StartPosition::Savepoint(_)));
        self.limits.writes_only_changes && !self.limits.deletes_only_own_rows && !has_savepoint && self.writes_upserts()
    }

    fn writes_upserts(&self) -> bool {
        let columns = self.deletion_columns();
        let sinks = self.nodes.iter().filter(|node| matches!(node.kind, NodeKind::Sink(_)));
        sinks.flat_map(|node| &node.inputs).any(|&it| !columns[it].is_empty())
    }

    /// Its limits if its output is a connector's.
    pub fn limits_for_connector(&self) -> Limits {
        // One that skips the existing records may continue what another has written. Its filter would delete any row.
        let reads_all = self.sources().all(|source| source.start == StartPosition::Earliest);
        let has_filter = self.nodes.iter().zip(self.deletion_columns()).any(|(node, columns)| {
            matches!(&node.kind, NodeKind::Calc(it) if columns.iter().any(|&at| matches!(it.projection[at], Expr::Case(..))))
        });
        Limits {
            writes_only_changes: true,
            keeps_previous_rows: true,
            deletes_only_own_rows: reads_all || has_filter,
            ..self.limits
        }
    }

    /// For each node whose rows are upserts, the columns that are true for a deletion. No expression
    /// over a deletion fails.
    pub fn deletion_columns(&self) -> Vec<Vec<usize>> {
        let mut all: Vec<Vec<usize>> = Vec::with_capacity(self.nodes.len());
        for node in &self.nodes {
            let input = if let [input] = node.inputs[..] { all[input].clone() } else { Vec::new() };
            all.push(match &node.kind {
                NodeKind::Scan(scan) => Vec::from_iter(scan.source.deletion_column()),
                NodeKind::Calc(calc) => {
                    (0..calc.projection.len()).filter(|&at| is_deletion(&calc.projection[at], &input)).collect()
                }
                NodeKind::Exchange(_) | NodeKind::Changelog(_) => input,
                NodeKind::Normalize(normalize) if normalize.keeps_upserts => input,
                _ => Vec::new(),
            });
        }
        all
    }
}

/// A `WHERE` over upserts adds further branches to a deletion column.
fn is_deletion(expr: &Expr, columns: &[usize]) -> bool {
    match expr {
        Expr::Column(column) => columns.contains(column),
        Expr::Case(branches, _) => {
            matches!(branches.first(), Some((first, Expr::Literal(Value::Bool(true)))) if is_deletion(first, columns))
        }
        _ => false,
    }
}
