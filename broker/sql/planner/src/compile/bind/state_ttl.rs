//! Decides which state expires, by Flink's setting and by the hint `STATE_TTL`.

use leat_plan::graph::{Graph, JoinMode, NodeId, NodeKind, RankMode};

use super::hints::duration;
use super::relation::Relation;
use super::{Binder, Context};
use crate::compile::session::STATE_TTL_SETTING;
use crate::compile::source::parse_duration;
use crate::notice::{Code, Notice};
use crate::sql::{Error, Hint, Identifier, Query, Setting};

/// An argument of `STATE_TTL` that names the only input of its query.
#[derive(Debug)]
pub(super) struct InputTtl {
    /// All hints of that query.
    hints: Vec<Hint>,
    setting: Setting,
    is_used: bool,
}

/// Whether an argument of `STATE_TTL` is the name or the alias of a relation.
pub(super) fn names(setting: &Setting, relation: &Relation) -> bool {
    let name = Identifier { text: setting.name.clone(), quoted: false, schema: None, at: setting.at };
    relation.scope.sides().is_empty() && relation.scope.is_qualifier(&name)
}

/// For each node, whether its keys can expire. The output then has several rows of a key, on which no later operator may
/// depend, and a changing output keeps its stale rows for ever. Constant rows have no time, so they would expire at once.
fn can_expire(graph: &Graph) -> Vec<bool> {
    let (mut has_constants, changing) = (graph.constant(), graph.changing());
    for (id, node) in graph.nodes.iter().enumerate().filter(|(_, node)| !matches!(node.kind, NodeKind::Join(_))) {
        has_constants[id] |= node.inputs.iter().any(|&input| has_constants[input]);
    }
    let mut accepts_duplicates = vec![true; graph.nodes.len()];
    for (id, node) in graph.nodes.iter().enumerate().rev() {
        for (port, &input) in node.inputs.iter().enumerate() {
            let is_stateless = matches!(node.kind, NodeKind::Calc(_) | NodeKind::Sink(_) | NodeKind::Collect);
            let reads_stream = match &node.kind {
                NodeKind::Join(join) => !matches!(join.mode, JoinMode::Regular(_)) && !node.kind.is_table_input(port),
                NodeKind::Rank(rank) => rank.mode != RankMode::Changes,
                NodeKind::Analytic(_) | NodeKind::Materialize { .. } | NodeKind::TemporalFilter(_) => false,
                _ => true,
            };
            let has_own_key = matches!(node.kind, NodeKind::Aggregate(_));
            accepts_duplicates[input] &=
                (is_stateless || (reads_stream && !changing[input])) && (has_own_key || accepts_duplicates[id]);
        }
    }
    accepts_duplicates
        .into_iter()
        .zip(has_constants)
        .map(|(accepts, has_constants)| accepts && !has_constants)
        .collect()
}

impl Binder<'_> {
    /// Takes the arguments of `STATE_TTL` that no join has taken.
    pub(super) fn add_input_ttls(&mut self, query: &Query, input: &Relation, ttls: Vec<Setting>) -> Result<(), Error> {
        for setting in ttls {
            if self.session.corrections().expires_keys && names(&setting, input) {
                self.input_ttls.push(InputTtl { hints: query.hints.clone(), setting, is_used: false });
            } else {
                self.report_unused_ttl(&setting)?;
            }
        }
        Ok(())
    }

    fn report_unused_ttl(&mut self, setting: &Setting) -> Result<(), Error> {
        let (name, corrections) = (&setting.name, self.session.corrections());
        let problem = format!("STATE_TTL names '{name}', which is no input of a regular join");
        if !corrections.accepts_flink_hints {
            let error = Error::at(setting.at, problem);
            return Err(error.expected("the name or alias of such an input; no other state expires"));
        }
        let message =
            format!("{problem}, nor a stream that is grouped or partitioned without a window, so it expires nothing.");
        self.notice(Notice::warning(Code::NoEffect, message));
        Ok(())
    }

    /// How long the state of an input is kept: as its hint says, or else the session.
    pub(super) fn state_ttl_ms(&self, hint: Option<&Setting>) -> Result<Option<i64>, Error> {
        let ttl_ms = match (hint, self.session.get(STATE_TTL_SETTING)) {
            (Some(hint), _) => duration(hint)?,
            (None, Some(text)) => parse_duration(text, super::STATEMENT)?,
            (None, None) => None,
        };
        // As in Flink, 0 keeps rows forever.
        Ok(ttl_ms.filter(|ttl_ms| *ttl_ms > 0 && !self.is_materialized_view))
    }

    /// Lets the keys expire in the nodes from `first` on, which compute a clause of this query. A retraction needs the
    /// state of its row, and a subquery in an expression must have one row for each key, so those keep their state.
    pub(super) fn expire_keys(&mut self, first: NodeId, query: &Query, cx: Context<'_>) -> Result<(), Error> {
        let is_subquery = cx.is_in_expression || cx.enclosing.is_some();
        if !self.session.corrections().expires_keys || self.has_batch_results() || is_subquery {
            return Ok(());
        }
        let hint = self.input_ttls.iter().rposition(|it| it.hints == query.hints);
        let ttl_ms = self.state_ttl_ms(hint.map(|index| &self.input_ttls[index].setting))?;
        if ttl_ms.is_none() && hint.is_none() {
            return Ok(());
        }
        let changing = self.graph.changing();
        for node in self.graph.nodes[first..].iter_mut().filter(|node| node.inputs.iter().all(|&it| !changing[it])) {
            if let Some(node_ttl_ms) = node.kind.ttl_ms_mut() {
                *node_ttl_ms = ttl_ms;
                hint.into_iter().for_each(|index| self.input_ttls[index].is_used = true);
            }
        }
        Ok(())
    }

    /// Tells the user of the hints without effect, and if the session's expiry does not apply to all state, as it does in
    /// Flink. A query that ends needs no expiry.
    pub(super) fn finish_state_ttl(&mut self, is_bounded: bool) -> Result<(), Error> {
        for unused in std::mem::take(&mut self.input_ttls).iter().filter(|it| !it.is_used) {
            self.report_unused_ttl(&unused.setting)?;
        }
        let expires_keys = self.session.corrections().expires_keys;
        let mut has_ttl = matches!(self.state_ttl_ms(None), Ok(Some(_)));
        if self.graph.nodes.iter().any(|node| node.kind.ttl_ms().is_some()) {
            let can_expire = can_expire(&self.graph);
            let kept = self.graph.nodes.iter_mut().zip(can_expire).filter(|(_, can_expire)| is_bounded || !can_expire);
            for ttl_ms in kept.filter_map(|(node, _)| node.kind.ttl_ms_mut()) {
                has_ttl |= ttl_ms.take().is_some();
            }
        }
        let never_expires = |kind: &NodeKind| match kind {
            _ if kind.ttl_ms().is_some() => false,
            NodeKind::Aggregate(aggregate) => aggregate.window.is_none(),
            NodeKind::Rank(rank) => !matches!(rank.mode, RankMode::AtWatermark { .. }),
            NodeKind::MatchRecognize(plan) => plan.within_ms.is_none(),
            NodeKind::Over(over) => over.has_unbounded_history(),
            NodeKind::Analytic(_) | NodeKind::Normalize(_) => true,
            _ => false,
        };
        if has_ttl
            && !(self.has_batch_results() || (is_bounded && expires_keys))
            && self.graph.nodes.iter().any(|node| never_expires(&node.kind))
        {
            let message = match expires_keys {
                true => "Some state of this statement is kept despite its TTL; EXPLAIN shows what expires.".to_owned(),
                false => format!("'{STATE_TTL_SETTING}' expires only the rows of joins; other state is kept."),
            };
            self.notice(Notice::new(Code::StateGrowth, message));
        }
        Ok(())
    }
}
