//! Joins, of tables in `FROM` and with subqueries.

mod condition;
mod interval;
mod ksql;
mod mode;
mod result;

pub(super) use condition::{Condition, RIGHT};
pub(super) use ksql::JoinKey;
pub(super) use result::naming_scopes;

use self::condition::{Equality, sides_of, with_right_at};
use self::ksql::KsqlJoin;
use self::result::{joined_record, joined_value};
use super::calc::{NULL, and_all};
use super::from::JoinInputs;
use super::relation::{Record, Relation};
use super::subquery::is_subquery;
use super::time::{Time, WindowColumns};
use super::{Binder, Context, STATEMENT};
use crate::compile::coercion;
use crate::compile::scope::Scope;
use crate::compile::typer::{self, RowResolver};
use crate::optimize::conditions::{factored, is_fallible, prefilter};
use crate::sql::walk::{conjuncts, contains};
use crate::sql::{self, Error, Identifier, Setting};
use leat_plan::graph::{Interval, Join, JoinKind, JoinMode, Lookup, NodeKind};
use leat_plan::{Field, Format};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Type;
use sqlparser::tokenizer::Location;

/// A join before its node is added.
struct Joining<'q> {
    sides: [Relation; 2],
    kind: JoinKind,
    condition: Condition,
    reader: Reader<'q>,
    at: Location,
}

/// What a join was written as.
#[derive(Clone, Copy)]
enum Reader<'q> {
    From(&'q sql::Join),
    Subquery,
}

/// Whether a join can emit nulls in place of a side's row.
fn is_padded(kind: JoinKind, side: usize) -> bool {
    kind.has_right_columns() && kind.emits_unmatched(1 - side)
}

/// The columns of `USING`, or of `NATURAL`.
fn using_columns(clause: &sql::Join, [left, right]: &[Relation; 2]) -> Vec<Identifier> {
    if !clause.is_natural() {
        let mut names = clause.using.clone();
        for name in &mut names {
            if let Some(folded) = left.scope.folded_name(name).or_else(|| right.scope.folded_name(name)) {
                name.text = folded.text;
            }
        }
        return names;
    }
    let names = left.scope.declared_columns().map(|(_, (name, _))| name.clone());
    let quoted = left.scope.rules.has_postgres_types;
    let names = names.map(|text| Identifier { text, quoted, schema: None, at: clause.table.at });
    names.filter(|name| right.scope.has_declared(name)).collect()
}

impl Binder<'_> {
    /// A join in `FROM`. With `may_filter`, it takes the conjuncts of `WHERE` that use both sides.
    /// `correlation` has the keys of a `LATERAL` subquery.
    pub(super) fn join(
        &mut self,
        mut sides: [Relation; 2],
        correlation: Condition,
        clause: &sql::Join,
        inputs: &mut JoinInputs<'_>,
        may_filter: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let context = self.context;
        let kind = clause.kind;
        for (_, side) in sides.iter_mut().enumerate().filter(|(index, _)| is_padded(kind, *index)) {
            self.compute_scope(side)?;
        }
        sides.iter_mut().for_each(|side| self.trace(side));
        let mut condition = Condition::default();
        for name in &using_columns(clause, &sides) {
            let [left, right] = [0, 1].map(|side| sides[side].scope.column(name));
            let rows = sides.each_ref().map(|side| RowResolver(&side.scope));
            let mut columns = coercion::align([left?, right?], [&rows[0], &rows[1]]);
            if columns.iter().any(|column| column.data_type.is_timestamp()) {
                columns = crate::compile::postgresql::align_across(columns, [&rows[0], &rows[1]], name.at)?;
            }
            condition.add_equality(
                columns.map(|column| (Some(cx.session.name(name)), column)),
                false,
                sides[0].scope.rules,
                name.at,
                context,
            )?;
        }
        let using = condition.equalities.clone();
        condition.equalities.extend(correlation.equalities);
        let mut scope = Scope::joined(sides[0].scope.clone(), sides[1].scope.clone().shifted(RIGHT), Vec::new());
        (scope.lineage, scope.right_lineage) =
            (sides[0].scope.lineage.clone(), Some((RIGHT, sides[1].scope.lineage.clone())));
        cx.enclose(&mut scope);
        self.resolve_outer_aggregates(clause.on.as_deref(), &mut scope, cx)?;
        let (mut timed, on): (Vec<_>, Vec<_>) = clause
            .on
            .as_deref()
            .into_iter()
            .flat_map(conjuncts)
            .filter(|it| !contains(it, |part| scope.lacks_subquery(part)))
            .partition(|it| super::temporal_filter::follows_clock(it, scope.rules));
        for conjunct in timed.extract_if(.., |_| kind != JoinKind::Inner) {
            self.filter_side_by_clock(&mut sides, kind, conjunct, &scope, cx)?;
        }
        let right_key = sides[1].unique_key().unwrap_or_default();
        for conjunct in on {
            condition.add(conjunct, &scope, &right_key, cx.session)?;
        }
        // In `WHERE`, a name that these sides lack can still belong to a later table.
        scope.set_outer(None);
        scope.is_tentative = true;
        let ksql =
            if inputs.has_ksql_form { KsqlJoin::new(&sides, &mut condition, clause.table.at, context)? } else { None };
        let mut fallible = Vec::new();
        // A row waits for a match of `ON`, whatever `WHERE` then says.
        if may_filter && clause.wait_ms.is_none() {
            let taken = inputs.conjuncts.extract_if(.., |conjunct| {
                let compiled = || typer::condition(conjunct, &mut RowResolver(&scope));
                !contains(conjunct, is_subquery) && compiled().is_ok_and(|expr| sides_of(&expr) == [true, true])
            });
            for conjunct in taken {
                let count = condition.others.len();
                condition.add(conjunct, &scope, &right_key, cx.session)?;
                let added = condition.others.get(count).filter(|it| scope.rules.is_strict && is_fallible(it));
                fallible
                    .extend(added.filter(|it| factored(Expr::clone(it)).len() == 1).map(|it| (conjunct, it.clone())));
            }
        }
        let mut join = Joining { sides, kind, condition, reader: Reader::From(clause), at: clause.table.at };
        // A materialized view has the column names of its batch query.
        let is_lookup_in_batch = self.is_materialized_view && self.is_lookup(&join, cx);
        let mode = self.prepare_join(&mut join, &mut inputs.state_ttls, cx)?;
        let is_regular = matches!(mode, JoinMode::Regular(_));
        // What can fail and has no key stays in `WHERE`, so that it sees only the rows of all joins.
        for (conjunct, expr) in fallible.into_iter().filter(|_| is_regular) {
            join.condition.others.retain(|other| *other != expr);
            inputs.conjuncts.push(conjunct);
        }
        let is_single_lookup = inputs.join_count == 1
            && (is_lookup_in_batch || matches!(mode, JoinMode::Lookup(_) | JoinMode::Temporal(_)))
            && !ksql.as_ref().is_some_and(KsqlJoin::is_windowed);
        let (mut joined, right, first_right) = self.add_join(&mut join, mode)?;
        let merged = using.iter().map(|it| (it.field(0).name, joined_value(it, kind, first_right, context))).collect();
        joined.scope = Scope::joined(joined.scope, right.shifted(first_right), merged);
        let is_flat = is_single_lookup && self.is_flat;
        join.condition.equalities.retain(|equality| !equality.is_correlation);
        joined.record = joined_record(&join.condition.equalities, kind, first_right, is_flat, cx.session, context);
        if inputs.has_ksql_form && !is_single_lookup {
            joined.scope.use_ksql_names();
            if let Some(ksql) = ksql {
                let mut formats = self.scans[joined.scan..].iter().map(|site| site.definition.key_format);
                ksql.set_key(
                    &mut joined,
                    kind,
                    first_right,
                    is_regular,
                    formats.find(|it| *it != Format::None),
                    context,
                );
            }
        }
        self.filter_by_clock(joined, &timed, cx)
    }

    /// A join that keeps each left row at most once. Also returns the first right column.
    pub(super) fn join_subquery(
        &mut self,
        left: Relation,
        right: Relation,
        kind: JoinKind,
        condition: Condition,
        cx: Context<'_>,
    ) -> Result<(Relation, usize), Error> {
        let mut join = Joining { sides: [left, right], kind, condition, reader: Reader::Subquery, at: STATEMENT };
        let mode = self.prepare_join(&mut join, &mut Vec::new(), cx)?;
        let (mut joined, _, first_right) = self.add_join(&mut join, mode)?;
        if !self.is_append_only(&joined) {
            joined.record.is_final = None;
        }
        Ok((joined, first_right))
    }

    fn prepare_join(
        &mut self,
        join: &mut Joining<'_>,
        state_ttls: &mut Vec<Setting>,
        cx: Context<'_>,
    ) -> Result<JoinMode, Error> {
        // `ON` can limit the rank of a side whose unmatched rows are dropped.
        for side in (0..2).filter(|&side| !join.kind.emits_unmatched(side)) {
            let relation = &mut join.sides[side];
            join.condition.others.retain(|it| {
                sides_of(it) != [side == 0, side == 1] || !self.limit_rank(relation, &with_right_at(it.clone(), 0))
            });
        }
        let mut mode = self.join_mode(join, cx)?;
        self.is_flat &= matches!(mode, JoinMode::Lookup(_) | JoinMode::Temporal(_));
        let JoinMode::Regular(expiry) = &mut mode else { return Ok(mode) };
        if self.is_append_only(&join.sides[0]) && join.sides[1].upsert_key.is_some() {
            self.load_whole(&join.sides[1]);
        }
        for (side, ttl_ms) in join.sides.iter_mut().zip(&mut expiry.0) {
            let names_side = |hint: &Setting| super::state_ttl::names(hint, side);
            let hint = state_ttls.iter().position(names_side).map(|index| state_ttls.remove(index));
            *ttl_ms = self.state_ttl_ms(hint.as_ref())?.filter(|_| !self.is_constant(side));
            *side = self.normalize_for(side.clone(), cx.changes)?;
        }
        Ok(mode)
    }

    /// Adds the node. Returns its relation, which has the left side's names and record, and also the
    /// right side's scope and first column.
    fn add_join(&mut self, join: &mut Joining<'_>, mode: JoinMode) -> Result<(Relation, Scope, usize), Error> {
        let (kind, equalities) = (join.kind, &join.condition.equalities);
        let mut keys = [Vec::new(), Vec::new()];
        for (side, relation) in join.sides.iter_mut().enumerate() {
            // A table's key identifies its rows, so it stays as it is.
            let is_table =
                side == 1 && matches!(mode, JoinMode::Lookup(Lookup { deleted: Some(_), .. }) | JoinMode::Temporal(_));
            let key =
                |equality: &Equality| if is_table { equality.field(side) } else { equality.comparable_field(side) };
            let mut fields: Vec<Field> = equalities.iter().map(key).collect();
            // An outer join also gets the rows that its condition excludes, and their keys must not fail.
            let own = join.condition.others.iter().filter(|it| sides_of(it) == [side == 0, side == 1]);
            if relation.scope.rules.is_strict
                && kind.emits_unmatched(side)
                && let Some(guard) = and_all(own.map(|it| prefilter(&with_right_at(it.clone(), 0))).collect())
            {
                for field in fields.iter_mut().filter(|field| is_fallible(&field.expr)) {
                    field.expr = Expr::Case(vec![(guard.clone(), field.expr.clone())], NULL.into());
                }
            }
            keys[side] = self.append(relation, &fields)?;
        }
        let [left, right] = join.sides.clone();
        let mut columns = self.columns(left.node).to_vec();
        let first_right = columns.len();
        columns.extend(self.columns(right.node).iter().filter(|_| kind.has_right_columns()).cloned());
        let plan = Join {
            kind,
            keys,
            nulls_match: equalities.iter().map(|equality| equality.nulls_match).collect(),
            condition: and_all(join.condition.others.iter().map(|it| with_right_at(it.clone(), first_right)).collect()),
            mode: mode.clone(),
            right_name: self.source(&right).name.clone(),
        };
        let node = self.add(NodeKind::Join(Box::new(plan)), vec![left.node, right.node], columns)?;
        let right_rank = right.open_rank.clone().filter(|_| kind.has_right_columns() && !is_padded(kind, 1));
        let right_rank = right_rank.map(|mut rank| {
            (rank.column, rank.versions) = (first_right + rank.column, None);
            rank
        });
        let open_rank = left.open_rank.clone().filter(|_| !is_padded(kind, 0)).or(right_rank);
        let (left_time, Record { source_record, .. }) = (left.time.clone(), &left.record);
        let source_record = *source_record;
        let mut joined = Relation { open_rank, ..left.subset(node, Time::default()) };
        let awaited_time = match &mode {
            JoinMode::Temporal(temporal) => Some(temporal.times[0]),
            JoinMode::Lookup(lookup) => lookup.wait.map(|wait| wait.time),
            JoinMode::Regular(_) | JoinMode::Interval(_) => None,
        };
        match mode {
            // A row's processing time still marks a later join as a lookup.
            JoinMode::Regular(_) => joined.time.processing = left_time.processing,
            JoinMode::Interval(interval) => {
                self.set_interval_time(&mut joined, kind, &interval, [&left_time, &right.time], first_right)?;
                joined.time.processing = left_time.processing;
            }
            JoinMode::Lookup(_) | JoinMode::Temporal(_) => {
                (joined.time, joined.record.source_record) = (left_time, source_record);
                joined.lenient_from = joined.lenient_from.or(kind.has_right_columns().then_some(first_right));
            }
        }
        // After an interval join a row has several times. While it waits for one of them, the
        // watermark can pass the others.
        if let Some(column) = awaited_time.filter(|_| joined.time.is_delayed) {
            (joined.time.row, joined.time.event) = (Some(column), vec![column]);
            joined.time.windows.retain(|window| window.time == column);
        }
        Ok((joined, right.scope, first_right))
    }

    /// The times by which two rows were joined stay time attributes, unless they can be null. The
    /// joined row has the later one, which after `WITHIN` is its only event time.
    fn set_interval_time(
        &mut self,
        joined: &mut Relation,
        kind: JoinKind,
        interval: &Interval,
        sides: [&Time; 2],
        first_right: usize,
    ) -> Result<(), Error> {
        let mut time = Time { is_delayed: true, ..Time::default() };
        for (side, offset) in [(0, 0), (1, first_right)] {
            if interval.is_within || is_padded(kind, side) || (side == 1 && !kind.has_right_columns()) {
                continue;
            }
            time.event.push(offset + interval.times[side]);
            time.micros.extend(sides[side].micros.iter().map(|(micros, ms)| (offset + micros, offset + ms)));
            let windows = sides[side].windows.iter().filter(|window| window.time == interval.times[side]);
            time.windows.extend(windows.map(|it| WindowColumns {
                start: offset + it.start,
                end: offset + it.end,
                time: offset + it.time,
            }));
        }
        let times = [0, 1].map(|side| sides[side].row.filter(|_| interval.is_within).unwrap_or(interval.times[side]));
        let mut row_time = Expr::Column(times[0]);
        if kind.has_right_columns() {
            let (left, right) = (row_time, Expr::Column(first_right + times[1]));
            let is_right_later = Expr::Compare(Comparison::Lt, left.clone().into(), right.clone().into());
            row_time = Expr::Case(vec![(is_right_later, right.clone())], Expr::Coalesce(vec![left, right]).into());
        }
        time.row = Some(self.append_one(joined, "event_time", row_time, Type::BigInt)?);
        time.event.extend(time.row);
        joined.time = time;
        Ok(())
    }
}
