//! `MATCH_RECOGNIZE`: one operator that finds the matches, and a projection for their measures.

mod argument;
mod order;
mod output;
mod references;
mod subqueries;
mod variables;

use self::output::Measures;
use self::references::MatchResolver;
use self::variables::Variables;
use super::calc::{NULL, is_null};
use super::relation::{Relation, column_of, field_of};
use super::{Binder, Context};
use crate::compile::Dialect;
use crate::compile::context::CompileContext;
use crate::compile::postgresql::retyped;
use crate::compile::session::{DialectRules, Session};
use crate::compile::typer::{compile_expr, condition};
use crate::notice::{Code, Notice};
use crate::optimize::expressions::passed_columns;
use crate::sql::{Error, MatchClause, Query, SkipClause};
use leat_plan::graph::{MatchRecognize, Navigation, NodeKind, Reference, RowsPerMatch, Skip, Variable};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// Whether a function exists only in `DEFINE` and `MEASURES`.
pub(in crate::compile) fn is_pattern_function(name: &str) -> bool {
    [
        "PREV",
        "NEXT",
        "CLASSIFIER",
        "MATCH_NUMBER",
        "MATCH_SEQUENCE_NUMBER",
        "MATCH_ROWTIME",
        "MATCH_PROCTIME",
        "MATCH_TIMED_OUT",
    ]
    .contains(&name)
}

impl Binder<'_> {
    pub(super) fn match_recognize(
        &mut self,
        query: &Query,
        mut input: Relation,
        clause: &MatchClause,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        self.check_match_clause(clause)?;
        let variables = Variables::of(clause)?;
        let constants = self.append_subqueries(query, &mut input, clause, &variables, cx)?;
        self.read_final_results(&mut input)?;
        if self.is_batch {
            self.keep_final_rows(&mut input)?;
        } else if !self.is_append_only(&input) {
            let error =
                Error::at(clause.at, "this TABLE is not append-only, so it cannot be used with MATCH_RECOGNIZE");
            return Err(error.expected("a STREAM over its topic, the results of windows, or a batch query"));
        }
        // Aggregates see the rows in the order of the match.
        (input.scope.row_order, input.scope.has_lost_order) = (Vec::new(), false);
        self.trace(&mut input);
        let mut plan = initial_plan(clause, &variables, input.scope.rules, self.context)?;
        let keys = order::partition_fields(clause, &input.scope, cx)?;
        plan.keys = [self.append(&mut input, &keys)?, constants.clone()].concat();
        let order = self.order_pattern(&mut input, clause, &mut plan, cx)?;
        input.scope.lineage = self.lineage(input.node);

        let time_type = || if order[0].data_type == Type::Date { Type::Timestamp } else { order[0].data_type.clone() };
        let is_by_processing_time = plan.time.is_some_and(|time| input.time.processing.contains(&time));
        let mut resolver = MatchResolver {
            clause,
            variables: &variables,
            scope: &input.scope,
            columns: self.columns(input.node),
            time: plan.micros_time.or(plan.time).map(|column| (column, time_type())),
            processing_time: input.scope.record_time().filter(|_| !is_by_processing_time),
            is_batch: self.is_batch,
            defined: None,
            references: Vec::new(),
        };
        compile_conditions(&resolver, &mut plan)?;
        let event_time =
            order.first().filter(|it| input.time.is_event_time(&it.expr)).and_then(|it| column_of(&it.expr));
        let time = match (resolver.time.clone(), event_time) {
            _ if shows_unmatched(clause) => None,
            (Some((_, data_type)), _) => Some(resolver.add(Reference::Time, true, data_type)),
            (None, column) => {
                column.map(|it| resolver.add(Reference::Column(Navigation::default(), it), true, time_type()))
            }
        };
        let measures = compile_measures(resolver, &mut plan, time, &constants, cx.session, self.context)?;
        plan.check().map_err(|error| Error::at(clause.at, error.to_string()))?;
        self.add_match(input, clause, plan, [keys, order], measures)
    }

    fn check_match_clause(&self, clause: &MatchClause) -> Result<(), Error> {
        self.session.corrections().require_extended_syntax("MATCH_RECOGNIZE", clause.at)?;
        if self.is_materialized_view {
            Err(super::materialized_view::not_maintainable(clause.at, "MATCH_RECOGNIZE"))
        } else if let Some(at) = clause.pattern.end_anchor.filter(|_| !self.is_batch) {
            let error =
                Error::unsupported(at, "the anchor $ is not supported in a continuous statement, which has no end");
            Err(error.expected("WITHIN and SHOW TIMEOUT MATCHES, or a batch query"))
        } else if let Some(at) = clause.pattern.exclusion.filter(|_| shows_unmatched(clause)) {
            Err(Error::at(at, "an exclusion cannot be combined with WITH UNMATCHED ROWS")
                .expected("a filter by CLASSIFIER()"))
        } else if clause.shows_timeouts && clause.within.is_none() {
            let error = Error::at(clause.at, "SHOW TIMEOUT MATCHES needs WITHIN");
            Err(error.expected("a limit after PATTERN, like WITHIN INTERVAL '10' MINUTE"))
        } else {
            super::check::check_calls(clause.expressions())
        }
    }

    /// Tells the user what the patterns of a continuous statement keep, or emit late.
    pub(super) fn note_unbounded_patterns(&mut self) {
        let mut notices = Vec::new();
        for (id, node) in self.graph.nodes.iter().enumerate() {
            let NodeKind::MatchRecognize(plan) = &node.kind else { continue };
            if !plan.keys.is_empty() && plan.retains_keys(self.graph.nodes[node.inputs[0]].columns.len()) {
                notices.push(Notice::new(
                    Code::StateGrowth,
                    "MATCH_RECOGNIZE keeps state for every key that it has seen, because of MATCH_NUMBER, ^, or a \
                     PREV that can read a row before the match.",
                ));
            }
            if plan.within_ms.is_some() {
                continue;
            }
            notices.push(Notice::new(
                Code::StateGrowth,
                "MATCH_RECOGNIZE keeps a partial match until a later row of its key decides it. WITHIN would limit \
                 that state.",
            ));
            if plan.emits_late() && self.graph.is_watermark_awaited(id) {
                notices.push(Notice::warning(
                    Code::LateRows,
                    "a match can be decided after its event time, and is then late for the operators after it: add \
                     WITHIN.",
                ));
            } else if plan.emits_late() && self.graph.needs_watermark(id) {
                notices.push(Notice::warning(
                    Code::LateRows,
                    "a match can be decided after its event time, and is then late for windows and joins over this \
                     result: add WITHIN.",
                ));
            }
        }
        notices.into_iter().for_each(|notice| self.notice(notice));
    }
}

fn shows_unmatched(clause: &MatchClause) -> bool {
    matches!(clause.rows, RowsPerMatch::All { shows_unmatched: true, .. })
}

/// The parts of a plan that do not depend on its input.
fn initial_plan(
    clause: &MatchClause,
    variables: &Variables,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<MatchRecognize, Error> {
    let follows_flink = rules.dialect == Dialect::Flink;
    let skip = match &clause.skip {
        None if follows_flink => Skip::ToNextRow,
        None | Some(SkipClause::PastLastRow) => Skip::PastLastRow,
        Some(SkipClause::ToNextRow) => Skip::ToNextRow,
        Some(SkipClause::ToFirst(name)) => Skip::ToFirst(variables.resolve(name)?),
        Some(SkipClause::ToLast(name)) => Skip::ToLast(variables.resolve(name)?),
    };
    let within_ms = clause.within.as_ref().map(|interval| order::within_ms(interval, rules, context));
    let variable = |name: &String| Variable { name: name.clone(), condition: None, references: Vec::new() };
    Ok(MatchRecognize {
        keys: Vec::new(),
        time: None,
        micros_time: None,
        nulls_first: false,
        grace_ms: clause.grace_ms,
        order: Vec::new(),
        pattern: clause.pattern.root.clone(),
        variables: clause.pattern.variables.iter().map(variable).collect(),
        measures: Vec::new(),
        rows: clause.rows,
        skip,
        within_ms: within_ms.transpose()?,
        shows_timeouts: clause.shows_timeouts,
        follows_flink,
        ends_loops_at_minimum: rules.corrections.ends_loops_at_minimum,
    })
}

fn compile_conditions(resolver: &MatchResolver<'_>, plan: &mut MatchRecognize) -> Result<(), Error> {
    for (name, expr) in &resolver.clause.definitions {
        let index = resolver.variables.primary(name)?;
        let (variable, mut resolver) =
            (&mut plan.variables[index], MatchResolver { defined: Some(index), ..resolver.clone() });
        if variable.condition.replace(condition(expr, &mut resolver)?).is_some() {
            return Err(
                Error::at(name.at, format!("DEFINE has '{}' twice", name.text)).expected("one condition with AND")
            );
        }
        variable.references = resolver.references.into_iter().map(|(it, _)| it.reference).collect();
    }
    Ok(())
}

/// `time` is the index of a reference, and `constants` are the input columns of subqueries.
fn compile_measures(
    mut resolver: MatchResolver<'_>,
    plan: &mut MatchRecognize,
    time: Option<usize>,
    constants: &[usize],
    session: &Session,
    context: &CompileContext,
) -> Result<Measures, Error> {
    let (clause, mut fields) = (resolver.clause, Vec::new());
    if clause.rows == RowsPerMatch::One && clause.measures.is_empty() && clause.partition_by.is_empty() {
        let error = Error::at(clause.at, "MATCH_RECOGNIZE returns no columns");
        return Err(error.expected("MEASURES, PARTITION BY or ALL ROWS PER MATCH"));
    }
    for (name, expr) in &clause.measures {
        let mut value = compile_expr(expr, &mut resolver)?;
        if shows_unmatched(clause) {
            let is_unmatched = is_null(Expr::Column(resolver.add(Reference::IsTimeout, true, Type::Boolean)));
            value.expr =
                retyped(&value.expr, Expr::Case(vec![(is_unmatched, NULL)], value.expr.clone().into()), context);
        }
        fields.push(field_of(session.column_alias(name, resolver.scope.rules), value));
    }
    let types: Vec<Type>;
    let passed = passed_columns(plan, resolver.columns.len());
    (plan.measures, types) = resolver.references.into_iter().unzip();
    let output_column = |index: usize| {
        let key = match &plan.measures[index].reference {
            Reference::Column(_, column) if constants.contains(column) => passed.iter().position(|it| it == column),
            _ => None,
        };
        key.unwrap_or(passed.len() + index)
    };
    fields.iter_mut().for_each(|field| field.expr.map_columns(&output_column));
    Ok(Measures { fields, types, time: time.map(output_column) })
}
