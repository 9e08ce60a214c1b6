//! `UNION`, `INTERSECT` and `EXCEPT`.

use super::join::Condition;
use super::rank::unlimited_rank;
use super::relation::{Relation, column_of, field_of};
use super::time::{Time, WindowColumns};
use super::{Binder, Context};
use crate::compile::coercion;
use crate::compile::context::CompileContext;
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::strict;
use crate::compile::time::{is_temporal, to_millis};
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::RowResolver;
use crate::sql::walk::item_expr;
use crate::sql::{Error, Query, SetOperation, SetOperator};
use leat_plan::Field;
use leat_plan::graph::{JoinKind, NodeKind, Rank, RankFunction, RankMode};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// The columns that `*` includes.
pub(super) fn declared(relation: &Relation) -> Vec<Field> {
    relation.scope.declared_columns().map(|(_, (name, typed))| field_of(name.clone(), typed.clone())).collect()
}

/// Names the first columns of a relation like `fields`.
pub(super) fn with_names(mut relation: Relation, fields: &[Field], context: &CompileContext) -> Relation {
    let typed = |column: usize, data_type: &Type| TypedExpr::new(Expr::Column(column), data_type.clone());
    let columns = fields.iter().enumerate().map(|(column, field)| {
        let expr = postgresql::retyped(&field.expr, Expr::Column(column), context);
        (field.name.clone(), TypedExpr::new(expr, field.data_type.clone()))
    });
    let row_time = relation.time.row.map(|column| ("ROWTIME".to_owned(), typed(column, &Type::BigInt)));
    let record_time = relation.time.processing.first().copied();
    relation.scope = Scope::of_columns(
        relation.scope.rules,
        columns.collect(),
        row_time.into_iter().collect(),
        record_time,
        context,
    );
    relation
}

/// The columns of each operand, with the names of the first and the types that all have in common.
pub(super) fn unify(operands: &[(Relation, Location)], context: &CompileContext) -> Result<Vec<Vec<Field>>, Error> {
    let (mut common, rules) = (declared(&operands[0].0), operands[0].0.scope.rules);
    for (operand, at) in &operands[1..] {
        let fields = declared(operand);
        if fields.len() != common.len() {
            let message = format!("this query has {} columns, but the first one has {}", fields.len(), common.len());
            return Err(Error::of(SqlState::SYNTAX_ERROR, *at, message));
        }
        for (common, Field { name, data_type, .. }) in common.iter_mut().zip(fields) {
            let message = format!("'{name}' is a {data_type}, but '{}' is a {}", common.name, common.data_type);
            let error = || Error::of(SqlState::DATATYPE_MISMATCH, *at, message).expected("matching types; use CAST");
            common.data_type = strict::common_type(&common.data_type, &data_type, rules, context).ok_or_else(error)?;
        }
    }
    let dominant: Vec<_> = (0..common.len()).map(|column| dominant_type(operands, column)).collect();
    let convert = |(operand, at): &(Relation, Location)| {
        let fields = declared(operand).into_iter().zip(&common).zip(&dominant).map(|((field, common), to)| {
            let to = to.filter(|_| common.data_type.is_timestamp() || matches!(common.data_type, Type::Array(_)));
            let value = postgresql::converted(
                TypedExpr::new(field.expr, field.data_type),
                to,
                &RowResolver(&operand.scope),
                *at,
            )?;
            let expr = strict::coerce(value, &common.data_type, rules, *at, context)?;
            Ok(Field { expr, ..common.clone() })
        });
        fields.collect()
    };
    let mut converted = operands.iter().map(convert).collect::<Result<Vec<Vec<Field>>, Error>>()?;
    for (column, field) in common.iter().enumerate() {
        let values: Vec<Expr> = converted.iter().map(|fields| fields[column].expr.clone()).collect();
        converted[0][column].expr = postgresql::representative(&values, &field.data_type, context);
    }
    Ok(converted)
}

pub(super) fn dominant_type(operands: &[(Relation, Location)], column: usize) -> Option<PgType> {
    postgresql::common_dominant(operands.iter().map(|(operand, _)| {
        let (_, (_, value)) = operand.scope.declared_columns().nth(column)?;
        postgresql::dominant_type(value, &RowResolver(&operand.scope))
    }))
}

/// Gives the string literals that an operand selects the types that the other operands have there.
pub(super) fn convert_literals(
    operands: &mut [(Relation, Location)],
    index: usize,
    query: &Query,
    context: &CompileContext,
) -> Result<(), Error> {
    let (own, rules) = (declared(&operands[index].0), operands[index].0.scope.rules);
    for (column, (item, field)) in query.select.projection.iter().map_while(item_expr).zip(own).enumerate() {
        crate::compile::parameters::declare(
            item,
            || {
                let mut others = operands.iter().filter_map(|(it, _)| it.scope.declared_columns().nth(column));
                others.find_map(|(_, (_, typed))| postgresql::type_next_to(typed))
            },
            context,
        );
        let ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::SingleQuotedString(text), span }) = item else {
            continue;
        };
        let is_target =
            |it: &Type| is_temporal(it) || matches!(it, Type::Integer | Type::BigInt | Type::Double | Type::Boolean);
        let type_in =
            |it: &Relation| it.scope.declared_columns().nth(column).map(|(_, (_, typed))| typed.data_type.clone());
        let target = operands
            .iter()
            .filter_map(|(it, _)| type_in(it))
            .find(is_target)
            .or(dominant_type(operands, column).map(|_| Type::String));
        let Some(to) = target.filter(|_| rules.is_strict && field.data_type == Type::String) else { continue };
        let literal = postgresql::converted(
            crate::compile::call::value(text),
            dominant_type(operands, column),
            &ConstantResolver(rules, context),
            span.start,
        )?;
        let has_text = |(operand, _): &(Relation, Location)| {
            let value = operand.scope.declared_columns().nth(column).map(|(_, (_, value))| value);
            value
                .and_then(|it| coercion::implicit(it, &RowResolver(&operand.scope)))
                .is_some_and(|it| it.data_type == Type::String)
        };
        let literal = match postgresql::cast(literal, &to.into(), false, rules, span.start, context) {
            Err(_) if operands.iter().any(has_text) => continue,
            literal => literal?,
        };
        operands[index].0.scope.for_each_value(&mut |name, value| {
            if name == field.name && value.expr == field.expr {
                value.clone_from(&literal);
            }
        });
    }
    Ok(())
}

/// Applies the coercions without which a column would have no type in common with another operand's.
pub(super) fn coerce_columns(operands: &mut [(Relation, Location)]) {
    let columns = Vec::from_iter(operands.iter().map(|(operand, _)| declared(operand)));
    for (operand, _) in operands.iter_mut().filter(|(it, _)| it.scope.rules.has_coercible_columns) {
        let (lineage, mut column) = (operand.scope.lineage.clone(), 0);
        operand.scope.for_each_value(&mut |_, value| {
            let mut others = columns.iter().filter_map(|fields| Some(&fields.get(column)?.data_type));
            if let Some(other) = others.find(|it| crate::compile::coerce::common_type(it, &value.data_type).is_none()) {
                *value = coercion::assigned(value.clone(), &lineage.expr(&value.expr), other);
            }
            column += 1;
        });
    }
}

/// The time attributes that all operands of a union have at the same positions.
fn common_time(operands: &[(Relation, Vec<Field>)]) -> Time {
    let column_count = operands[0].1.len();
    let in_all = |has: &dyn Fn(&Time, &[Field]) -> bool| operands.iter().all(|(it, fields)| has(&it.time, fields));
    let positions = |is_attribute: fn(&Time, &Expr) -> bool| -> Vec<usize> {
        (0..column_count).filter(|&column| in_all(&|time, fields| is_attribute(time, &fields[column].expr))).collect()
    };
    // The first operand's window, if every operand has the bounds of one in its place.
    let (first, fields) = &operands[0];
    let position = |column: usize| fields.iter().position(|field| column_of(&field.expr) == Some(column));
    let windows = first.time.windows.iter().filter_map(|window| Some((position(window.start)?, position(window.end)?)));
    let is_common = |&(start, end): &(usize, usize)| {
        in_all(&|time, fields| {
            let is_at = |column, position: usize| fields[position].expr == Expr::Column(column);
            time.windows.iter().any(|window| is_at(window.start, start) && is_at(window.end, end))
        })
    };
    let can_switch = in_all(&|time, _| !time.unused_scans.is_empty());
    Time {
        row: None,
        is_delayed: operands.iter().any(|(operand, _)| operand.time.is_delayed),
        event: positions(|time, expr| match expr {
            Expr::Cast { operand, from: Type::Timestamp, to: Type::TimestampMicros, .. } => time.is_event_time(operand),
            _ => time.is_event_time(expr),
        }),
        micros: Vec::new(),
        processing: positions(Time::is_processing_time),
        unused_scans: operands.iter().filter(|_| can_switch).flat_map(|(it, _)| it.time.unused_scans.clone()).collect(),
        // The caller appends the time of each window.
        windows: windows.filter(is_common).map(|(start, end)| WindowColumns { start, end, time: end }).collect(),
    }
}

impl Binder<'_> {
    pub(super) fn set_operations(
        &mut self,
        first: &Query,
        operations: &[SetOperation],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let context = self.context;
        let mut result = self.set_operand(first, cx)?;
        let mut leading = Some(first);
        let is_union = |operator| matches!(operator, SetOperator::Union | SetOperator::UnionAll);
        for run in operations.chunk_by(|a, b| a.operator == b.operator && is_union(a.operator)) {
            self.trace(&mut result);
            let mut operands = vec![(result, first.at)];
            for operation in run {
                operands.push((self.set_operand(&operation.query, cx)?, operation.query.at));
            }
            let others = run.iter().map(|operation| &*operation.query).zip(1..);
            for (query, index) in leading.take().map(|query| (query, 0)).into_iter().chain(others) {
                convert_literals(&mut operands, index, query, context)?;
            }
            coerce_columns(&mut operands);
            let fields = unify(&operands, context)?;
            let operands: Vec<_> = operands.into_iter().map(|(operand, _)| operand).zip(fields).collect();
            result = match run[0].operator {
                SetOperator::UnionAll => self.union(operands)?,
                SetOperator::Union => {
                    let all = self.union(operands)?;
                    let fields = declared(&all);
                    with_names(self.distinct(all, &fields)?, &fields, context)
                }
                SetOperator::Intersect => self.match_rows(operands, JoinKind::Semi, cx)?,
                SetOperator::Except => self.match_rows(operands, JoinKind::Anti, cx)?,
                SetOperator::IntersectAll => self.match_copies(operands, JoinKind::Semi, cx)?,
                SetOperator::ExceptAll => self.match_copies(operands, JoinKind::Anti, cx)?,
            };
        }
        Ok(result)
    }

    fn set_operand(&mut self, query: &Query, cx: Context<'_>) -> Result<Relation, Error> {
        if !query.partition_by.is_empty() {
            let error = Error::unsupported(query.at, "PARTITION BY is not supported before UNION, INTERSECT or EXCEPT");
            return Err(error.expected("PARTITION BY after the last SELECT"));
        }
        let operand = self.subquery_table(query, &[], cx)?;
        self.normalize_for(operand, cx.changes)
    }

    fn union(&mut self, operands: Vec<(Relation, Vec<Field>)>) -> Result<Relation, Error> {
        let (names, rules, scan) = (operands[0].1.clone(), operands[0].0.scope.rules, operands[0].0.scan);
        let mut time = common_time(&operands);
        let has_row_time = operands.iter().all(|(operand, _)| operand.time.row.is_some());
        let has_record_time = operands.iter().all(|(operand, _)| !operand.time.processing.is_empty());
        let mut inputs = Vec::new();
        for (operand, mut fields) in operands {
            let row_time = operand.time.row.filter(|_| has_row_time);
            let record_time = operand.time.processing.first().copied().filter(|_| has_record_time);
            let hidden = row_time.into_iter().chain(record_time);
            fields.extend(hidden.map(|it| Field {
                name: "time".to_owned(),
                data_type: Type::BigInt,
                expr: Expr::Column(it),
            }));
            inputs.push(self.project(operand, &fields)?);
        }
        let columns = self.columns(inputs[0]).to_vec();
        time.row = has_row_time.then_some(names.len());
        time.event.extend(time.row);
        time.processing.splice(..0, has_record_time.then_some(columns.len() - 1));
        let mut union =
            Relation::new(self.add(NodeKind::Union, inputs, columns)?, Scope::empty(rules, self.context), scan);
        let has_micros = |column: &mut usize| names.get(*column).is_some_and(|it| it.data_type.is_micros());
        for column in time.event.extract_if(.., has_micros).collect::<Vec<_>>() {
            let ms = to_millis(TypedExpr::new(Expr::Column(column), Type::TimestampMicros));
            time.add_micros(column, self.append_one(&mut union, "time", ms.expr, ms.data_type)?);
        }
        for window in &mut time.windows {
            let last_ms = crate::compile::aggregate::minus_ms(Expr::Column(window.end), 1);
            window.time = self.append_one(&mut union, "window_time", last_ms, names[window.end].data_type.clone())?;
            time.event.push(window.time);
        }
        Ok(with_names(Relation { time, ..union }, &names, self.context))
    }

    /// Like [`Binder::match_rows`], with duplicates: the n-th copy of a row matches its n-th copy in
    /// the other operand.
    pub(super) fn match_copies(
        &mut self,
        operands: Vec<(Relation, Vec<Field>)>,
        kind: JoinKind,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        self.session.corrections().require_extended_syntax("INTERSECT ALL or EXCEPT ALL", super::STATEMENT)?;
        let mut sides = Vec::new();
        for (operand, fields) in operands {
            let (scope, scan) = (Scope::empty(operand.scope.rules, self.context), operand.scan);
            let rows = with_names(Relation::new(self.project(operand, &fields)?, scope, scan), &fields, self.context);
            self.note_document_keys(&rows, 0..fields.len());
            let mode = if self.is_append_only(&rows) { RankMode::OnArrival } else { RankMode::Changes };
            let rank =
                Rank { mode, ..unlimited_rank((0..fields.len()).collect(), Vec::new(), RankFunction::RowNumber) };
            let (copies, number) = self.add_rank(rows, rank, Vec::new())?;
            let mut key = declared(&copies);
            key.push(self.field(&copies, number));
            sides.push((copies, key));
        }
        let ((right, right_key), (left, left_key)) = (sides.remove(1), sides.remove(0));
        Ok(self.join_subquery(left, right, kind, Condition::not_distinct(left_key, right_key), cx)?.0)
    }

    /// The distinct rows of the first operand that the second has too, or lacks.
    fn match_rows(
        &mut self,
        operands: Vec<(Relation, Vec<Field>)>,
        kind: JoinKind,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let mut sides = Vec::new();
        for (operand, fields) in operands {
            sides.push(with_names(self.distinct(operand, &fields)?, &fields, self.context));
        }
        let (right, left) = (sides.remove(1), sides.remove(0));
        let condition = Condition::not_distinct(declared(&left), declared(&right));
        Ok(self.join_subquery(left, right, kind, condition, cx)?.0)
    }
}
