//! Turns a logical graph into a physical one.
//!
//! ```text
//!   joins     inner joins are ordered, and conditions become keys (from feature level 5)
//!   share     equal nodes, and scans of one source, become one
//!   filters   conditions move towards the scans
//!   fuse      adjacent projections become one
//!   prune     columns that nothing uses are dropped; `fields` does the same within structs
//!   stages    exchanges go where the key changes, and aggregates are split around them
//! ```
//! The result is stored with its statement, so a change here affects only new statements.

mod canonical;
mod compatible;
pub(crate) mod conditions;
pub(crate) mod encoded;
mod estimate;
mod explain;
mod explain_pattern;
pub(crate) mod expressions;
mod fields;
mod filters;
mod fuse;
mod join_filters;
mod joins;
mod key_errors;
mod keys;
mod migration;
mod order;
mod prune;
mod recursion;
mod share;
mod stages;
mod statistics;
mod stored;
mod temporal_filters;
#[cfg(test)]
mod tests;
mod widening;

use crate::notice::Notice;
use leat_plan::graph::{Graph, JoinMode, NODES_MAX, NodeKind};

pub(crate) use self::canonical::with_canonical_keys;
pub use self::compatible::writes_same_keys;
pub use self::explain::{explain, operator_name};
use self::filters::Pass;
pub use self::join_filters::add_join_filters;
pub use self::joins::needs_statistics;
pub use self::keys::unique_keys;
pub use self::migration::{migration, migration_notices};
pub use self::statistics::{SourceStatistics, Statistics};
pub use self::stored::{decode, encode};

/// Why a graph cannot be planned, stored or continued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

/// How many operators a batch query may have, with those that the optimizer adds.
const BATCH_NODES_MAX: usize = 2 * NODES_MAX;

/// What the plan of a statement depends on from feature level 5, besides its graph.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Options<'a> {
    pub(crate) is_strict: bool,
    pub(crate) is_batch: bool,
    /// See [`Graph::fails_on_rejection`].
    pub(crate) fails_on_rejection: bool,
    pub(crate) statistics: &'a Statistics,
    /// The [`Graph::join_order`] of an earlier plan, which takes precedence over the statistics.
    pub(crate) join_order: Option<&'a str>,
}

/// Like [`optimize`], but also plans the joins. Returns notices about them.
pub(crate) fn optimize_with(graph: Graph, options: &Options<'_>) -> Result<(Graph, Vec<Notice>), Error> {
    let (written, Options { is_strict, is_batch, .. }) =
        (recursion::extract_terms(order::sorted(graph), options)?, *options);
    let finish = |graph: Graph, join_order: String| -> Result<(Graph, Vec<Notice>), Error> {
        let notices = joins::notices(&graph, options.statistics);
        let graph = simplify(graph, is_strict)?;
        let deferred = if options.fails_on_rejection { key_errors::defer(&graph) } else { None };
        let deferred = deferred.and_then(|graph| to_physical(fuse::fuse(prune::prune(graph)), is_batch).ok());
        let physical = deferred.map_or_else(|| to_physical(graph, is_batch), Ok);
        physical.map(|graph| (Graph { is_strict, join_order, ..graph }, notices))
    };
    let is_planned = |kind: &NodeKind| matches!(kind, NodeKind::Join(join) if is_strict || matches!(join.mode, JoinMode::Regular(_)));
    if !written.nodes.iter().any(|node| is_planned(&node.kind)) {
        return finish(written, String::new());
    }
    let prepared = filters::push_down(written.clone(), Pass { is_strict, prepares_joins: true });
    let (planned, join_order) = joins::plan(prepared, options);
    // The joins as written may need fewer stages, and stay within the limits.
    finish(planned, join_order.clone()).or_else(|_| finish(written, join_order))
}

/// Optimizes a logical graph, and cuts it into stages. Nodes that the last one does not need are
/// dropped.
///
/// # Errors
/// The graph is too large, or its sink has no key for changes.
pub fn optimize(graph: Graph) -> Result<Graph, Error> {
    let graph = order::sorted(graph);
    check_size(graph.nodes.len(), NODES_MAX, "operators")?;
    to_physical(simplify(graph, false)?, false)
}

fn simplify(graph: Graph, is_strict: bool) -> Result<Graph, Error> {
    check_size(graph.nodes.len(), BATCH_NODES_MAX, "operators")?;
    let graph = filters::push_down(share::share(graph), Pass { is_strict, prepares_joins: false });
    let graph = temporal_filters::push_down(graph);
    Ok(fuse::fuse(prune::prune(graph)))
}

fn to_physical(graph: Graph, is_batch: bool) -> Result<Graph, Error> {
    // Fusing can leave a column of a shared node unused.
    let mut graph = fuse::fuse(prune::prune(graph));
    fields::prune(&mut graph);
    let graph = fuse::skip_selections(graph);
    let mut graph = stages::cut(&graph, is_batch)?;
    check_size(graph.nodes.len(), if is_batch { BATCH_NODES_MAX } else { NODES_MAX }, "operators")?;
    limit_future_times(&mut graph);
    Ok(graph)
}

fn check_size(size: usize, max: usize, unit: &str) -> Result<(), Error> {
    if size <= max {
        return Ok(());
    }
    Err(Error(format!("the query has {size} {unit}, more than the maximum of {max}: split it with CREATE ... AS")))
}

/// A row from the far future matters only where it would advance a watermark.
fn limit_future_times(graph: &mut Graph) {
    for id in 0..graph.nodes.len() {
        if !matches!(graph.nodes[id].kind, NodeKind::Scan(_)) {
            continue;
        }
        let (is_awaited, is_needed) = (graph.is_watermark_awaited(id), graph.needs_watermark(id));
        if let NodeKind::Scan(scan) = &mut graph.nodes[id].kind {
            scan.rejects_future = is_awaited;
            scan.source.max_future_ms.take_if(|_| !is_needed);
        }
    }
}
