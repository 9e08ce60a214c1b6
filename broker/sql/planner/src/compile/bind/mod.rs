//! The binder: turns a query of semantics version 3 into a logical graph.
//!
//! ```text
//!   FROM, joins -> WHERE -> GROUP BY -> OVER, ranks -> SELECT -> DISTINCT -> ORDER BY -> sink
//! ```
//!
//! Each step takes a [`Relation`](relation::Relation) and returns one. A step that works row by
//! row only appends columns, so an expression over a relation stays valid, and so does what is
//! known about a column. The optimizer removes the columns that nothing uses.

mod aliases;
mod analytic;
mod batch;
mod calc;
mod changing_over;
mod check;
mod client;
mod coercions;
mod create;
mod decorrelate;
mod distinct_on;
mod from;
mod group;
mod group_keys;
mod grouping_sets;
mod hidden_key;
mod hints;
mod insert;
mod join;
mod materialized_view;
mod order;
mod over;
mod partition_totals;
mod pattern;
mod plain_window;
pub(super) mod random;
mod rank;
mod recursion;
mod relation;
mod scan;
mod select;
mod series;
mod sessions;
mod set;
mod set_functions;
mod sink;
mod state_ttl;
mod subquery;
mod system;
mod temporal_filter;
#[cfg(test)]
mod tests;
mod time;
mod unnest;
mod values;
mod window_frame;

pub(super) use analytic::is_window_function;
pub(super) use calc::and_all;
pub(super) use check::{check_query, expressions};
pub(super) use client::{client_query, is_pull_query};
pub(super) use create::{create, sink_of_query};
pub(super) use group::is_aggregate_call;
pub(super) use insert::insert;
pub(super) use order::sort_key;
pub(super) use pattern::is_pattern_function;
pub(super) use plain_window::PlainWindow;
pub(super) use set_functions::SET_FUNCTIONS;
pub(super) use subquery::is_subquery;

use self::scan::ScanSite;
use self::subquery::{Attempts, Enclosing};
use super::catalog::{Catalog, Definition};
use super::logical::lineage::Lineage;
use super::session::Session;
use crate::compile::context::CompileContext;
use crate::notice::Notice;
use crate::optimize::{self, Options};
use crate::sql::{CommonTable, Error};
use leat_plan::graph::{Graph, NODES_MAX, Node, NodeId, NodeKind};
use leat_plan::{Emit, StartPosition};
use leat_values::SqlState;
use leat_values::value::Type;
use sqlparser::tokenizer::Location;

/// Maximum nesting depth of queries, including views, common tables and joins in parentheses.
const DEPTH_MAX: usize = 32;

/// Maximum number of columns and operands in all nodes of a graph.
const SIZE_MAX: usize = 1_000_000;

/// The location of an error about the whole statement.
const STATEMENT: Location = Location { line: 0, column: 0 };

/// Builds the graph of one statement.
struct Binder<'a> {
    catalog: &'a Catalog,
    /// The statement's settings. A view has its own, in the [`Context`].
    session: &'a Session,
    context: &'a CompileContext,
    graph: Graph,
    scans: Vec<ScanSite>,
    /// The definitions that the statement names.
    named: Vec<Definition>,
    notices: Vec<Notice>,
    /// How the source of a flat projection is read; see [`Binder::new`].
    copies_records: bool,
    /// The statement is a batch query; see [`batch`].
    is_batch: bool,
    /// See [`materialized_view`].
    is_materialized_view: bool,
    /// Rows without a valid event time are rejected even if no operator needs it.
    keeps_event_time: bool,
    /// The statement, with its views, has only forms that semantics version 2 has too.
    is_flat: bool,
    /// The `Rank` nodes that still lack a limit.
    unlimited_ranks: Vec<(NodeId, Location)>,
    input_ttls: Vec<state_ttl::InputTtl>,
    windowed_aggregate_count: usize,
    /// A scalar subquery can have several rows.
    checks_row_counts: bool,
    attempts: Attempts,
    /// In the postgresql dialect: the names that match in another case in each `FROM` so far.
    fallback_names: Vec<String>,
    size: usize,
}

/// What a query inherits from the queries around it.
#[derive(Clone, Copy)]
struct Context<'a> {
    /// The settings of the statement or view that contains the query.
    session: &'a Session,
    /// Within a view: what its names referred to when it was defined.
    view_inputs: Option<&'a [Definition]>,
    common_tables: Option<&'a CommonTables<'a>>,
    start: Option<&'a StartPosition>,
    /// `EMIT FINAL` or `EMIT ON TIME`, for windows without their own `EMIT`.
    emit: Option<(Emit, Location)>,
    changes: Changes,
    /// The query is part of an expression, so it may refer to the enclosing query.
    is_in_expression: bool,
    enclosing: Option<&'a Enclosing<'a>>,
    /// A join is a lookup or an interval join only if it says so.
    has_regular_joins: bool,
    /// The query can name the key columns of a view that the view does not select, as in semantics
    /// version 2. In other queries they would hide the columns of other tables.
    sees_view_keys: bool,
    /// The dialect of relations that read no topic. The outermost query of a statement or view sets it.
    constant_dialect: Option<super::Dialect>,
    depth: usize,
}

impl Context<'_> {
    /// The depth of the next level. Each recursion of the binder counts, which bounds its stack.
    fn inner_depth(&self, at: Location) -> Result<usize, Error> {
        if self.depth == DEPTH_MAX {
            let error = Error::of(
                SqlState::STATEMENT_TOO_COMPLEX,
                at,
                format!("queries, views and joins are nested more than {DEPTH_MAX} deep"),
            );
            return Err(error.expected("CREATE TABLE ... AS for a part of them"));
        }
        Ok(self.depth + 1)
    }
}

/// The visible tables of a `WITH`, and those of the enclosing queries.
#[derive(Clone, Copy)]
struct CommonTables<'a> {
    tables: &'a [CommonTable],
    outer: Option<&'a CommonTables<'a>>,
    /// Set if the one table is recursive, and its recursive term is being bound.
    working_table: Option<&'a recursion::WorkingTable>,
    /// The query that these tables can refer to.
    enclosing: Option<&'a Enclosing<'a>>,
}

/// Whether what reads a query's results can handle retractions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Changes {
    Refused,
    Allowed,
    /// Its own results change anyway.
    Expected,
}

impl<'a> Binder<'a> {
    /// With `copies_records`, the statement is a flat projection that handles each record of its
    /// source on its own: it forwards a ksqlDB stream's tombstones, and reads a table as a stream.
    fn new(
        catalog: &'a Catalog,
        session: &'a Session,
        copies_records: bool,
        context: &'a CompileContext,
    ) -> Binder<'a> {
        Binder {
            catalog,
            session,
            context,
            graph: Graph::default(),
            scans: Vec::new(),
            named: Vec::new(),
            notices: Vec::new(),
            copies_records,
            is_batch: false,
            is_materialized_view: false,
            keeps_event_time: false,
            is_flat: true,
            unlimited_ranks: Vec::new(),
            input_ttls: Vec::new(),
            windowed_aggregate_count: 0,
            checks_row_counts: false,
            attempts: Attempts::default(),
            fallback_names: Vec::new(),
            size: 0,
        }
    }

    /// The context of the statement's own query.
    fn outermost(&self, changes: Changes) -> Context<'a> {
        Context {
            session: self.session,
            view_inputs: None,
            common_tables: None,
            start: None,
            emit: None,
            changes,
            is_in_expression: false,
            enclosing: None,
            has_regular_joins: false,
            sees_view_keys: false,
            constant_dialect: None,
            depth: 0,
        }
    }

    /// Adds a node. This bounds the work for views and common tables that read each other twice.
    fn add(&mut self, kind: NodeKind, inputs: Vec<NodeId>, columns: Vec<(String, Type)>) -> Result<NodeId, Error> {
        self.size += columns.len();
        if let NodeKind::Calc(calc) = &kind {
            self.size += calc.filters.iter().chain(&calc.projection).map(optimize::expressions::size_of).sum::<usize>();
        }
        if self.graph.nodes.len() == NODES_MAX || self.size > SIZE_MAX {
            let limits = format!("{NODES_MAX} operators, or {SIZE_MAX} columns and operands");
            let error = Error::of(
                SqlState::STATEMENT_TOO_COMPLEX,
                STATEMENT,
                format!("with its views and common tables, the query exceeds {limits}"),
            );
            return Err(error.expected("CREATE TABLE ... AS for a part of it"));
        }
        Ok(self.graph.push(Node::new(kind, inputs, columns)))
    }

    fn columns(&self, node: NodeId) -> &[(String, Type)] {
        &self.graph.nodes[node].columns
    }

    fn sources(&self) -> Vec<&Definition> {
        self.scans.iter().map(|site| &site.definition).collect()
    }

    fn lineage(&self, node: NodeId) -> Lineage {
        Lineage::of_node(&self.graph, node, &self.sources())
    }

    fn width(&self, node: NodeId) -> usize {
        self.columns(node).len()
    }

    fn notice(&mut self, notice: Notice) {
        if !self.notices.contains(&notice) {
            self.notices.push(notice);
        }
    }

    fn optimize(&mut self) -> Result<Graph, optimize::Error> {
        if self.catalog.system().is_some() {
            super::system::remove_markers(&mut self.graph);
        }
        let (graph, session) = (std::mem::take(&mut self.graph), self.session);
        if !session.corrections().orders_joins {
            return optimize::optimize(graph);
        }
        // The first source decides, or the view through which it is read. A constant row is never left out.
        let mut first = self.named.first().into_iter().chain(self.scans.first().map(|site| &site.definition));
        let is_strict = self.scans.is_empty() || first.any(|source| session.rules(source.dialect).is_strict);
        let (statistics, join_order) = (self.catalog.statistics(), session.get(super::JOIN_ORDER_SETTING));
        // A check that fails the query must see only the rows for which the query evaluates it.
        let options = Options {
            is_strict: is_strict || (self.is_batch && self.checks_row_counts),
            is_batch: self.is_batch,
            fails_on_rejection: is_strict && self.is_batch && !session.skips_errors(),
            statistics,
            join_order,
        };
        let graph = optimize::with_canonical_keys(graph, is_strict);
        let (graph, notices) = optimize::optimize_with(graph, &options)?;
        notices.into_iter().for_each(|notice| self.context.note(notice));
        Ok(Graph { fails_on_rejection: options.fails_on_rejection, ..graph })
    }

    /// Completes the graph, whose last node was added, and optimizes it. Returns the notices too.
    fn finish(mut self, is_bounded: bool) -> Result<(Graph, Vec<Notice>), Error> {
        if !self.is_materialized_view
            && let Some((_, at)) = self.unlimited_ranks.first()
        {
            let error = Error::unsupported(*at, "a rank without an upper limit is not supported, unless by event time");
            return Err(error.expected(
                "a condition like rank <= 10 in QUALIFY or an enclosing WHERE, or CREATE MATERIALIZED VIEW",
            ));
        }
        self.finish_state_ttl(is_bounded)?;
        self.keep_rows_without_event_time();
        self.set_scan_ranges(is_bounded)?;
        if self.is_batch {
            self.read_final_changelogs();
        }
        if self.has_batch_results() {
            self.remove_watermarks();
        } else {
            self.note_unbounded_patterns();
        }
        if is_bounded {
            self.graph.extend_default_grace();
            for node in &mut self.graph.nodes {
                if let NodeKind::Aggregate(aggregate) = &mut node.kind {
                    aggregate.emits_empty_result = aggregate.keys.is_empty() && aggregate.window.is_none();
                    // The result for no rows can wait for the end.
                    aggregate.keeps_empty_groups &= aggregate.has_changing_input;
                }
            }
        }
        self.read_encoded_fields();
        let graph = self.optimize().map_err(|error| Error::at(STATEMENT, error.0))?;
        Ok((
            Graph { is_batch: self.is_batch, reconciles_tables: self.session.corrections().reconciles_tables, ..graph },
            self.notices,
        ))
    }
}
