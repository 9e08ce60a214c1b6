//! The table that `MATCH_RECOGNIZE` returns: its columns and its time attributes.

use crate::compile::bind::Binder;
use crate::compile::bind::relation::{Record, Relation, column_of, field_of};
use crate::compile::context::CompileContext;
use crate::compile::postgresql::retyped;
use crate::compile::scope::{PSEUDO_COLUMNS, Scope, TypedExpr};
use crate::sql::walk::function_name;
use crate::sql::{Error, Identifier, MatchClause};
use leat_plan::Field;
use leat_plan::graph::{MatchRecognize, NodeKind, RowsPerMatch};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;

/// The compiled `MEASURES`, over the output of the node.
pub(super) struct Measures {
    pub(super) fields: Vec<Field>,
    /// The types of [`MatchRecognize::measures`].
    pub(super) types: Vec<Type>,
    /// The column with the time of the match.
    pub(super) time: Option<usize>,
}

impl Binder<'_> {
    /// Adds the node. `keys` and `order` are over its input.
    pub(super) fn add_match(
        &mut self,
        input: Relation,
        clause: &MatchClause,
        plan: MatchRecognize,
        [keys, order]: [Vec<Field>; 2],
        measures: Measures,
    ) -> Result<Relation, Error> {
        let context = self.context;
        let passed = crate::optimize::expressions::passed_columns(&plan, self.width(input.node));
        let mut columns = Vec::from_iter(passed.iter().map(|&column| self.columns(input.node)[column].clone()));
        columns.extend(measures.types.into_iter().enumerate().map(|(index, it)| (format!("match_{index}"), it)));
        let is_one_row = plan.rows == RowsPerMatch::One;
        let key_columns = if is_one_row { (0..keys.len()).collect() } else { plan.keys.clone() };
        let row_time = plan.time.or(input.time.row);
        let node = self.add(NodeKind::MatchRecognize(Box::new(plan)), vec![input.node], columns)?;
        let mut relation = match row_time {
            Some(time) if !is_one_row => input.ordered_by_time(node, time),
            _ => Relation::new(node, input.scope, input.scan),
        };
        (relation.record, relation.lenient_from) = (Record::keyed_by(in_columns(&keys, key_columns, context)), None);
        if let Some(column) = measures.time {
            self.add_match_time(&mut relation, column)?;
        }
        let measures = in_columns(&measures.fields, self.append(&mut relation, &measures.fields)?, context);
        for ((_, expr), measure) in clause.measures.iter().zip(&measures) {
            let is_processing_time = function_name(expr).is_some_and(|name| name == "MATCH_PROCTIME");
            relation.time.processing.extend(column_of(&measure.expr).filter(|_| is_processing_time));
        }
        relation.time.is_delayed = true;
        let [before, after] = match is_one_row {
            true => [relation.record.key.clone(), Vec::new()],
            false => split_input_columns(&relation.scope, keys.iter().chain(&order)),
        };
        check_names(clause, &measures, before.iter().chain(&after))?;
        relation.scope = output_scope(&relation, [before, measures, after].concat(), clause, context);
        self.trace(&mut relation);
        Ok(relation)
    }

    /// Makes the time of the match an event time.
    fn add_match_time(&mut self, relation: &mut Relation, column: usize) -> Result<(), Error> {
        let exact = TypedExpr::new(Expr::Column(column), self.field(relation, column).data_type);
        let TypedExpr { expr, data_type } = crate::compile::time::to_millis(exact);
        let millisecond = self.append_one(relation, "match_time", expr, data_type)?;
        if millisecond == column {
            relation.time.event.push(column);
        } else {
            relation.time.add_micros(column, millisecond);
        }
        relation.time.row.get_or_insert(millisecond);
        Ok(())
    }
}

/// Fields whose values are in these columns.
fn in_columns(fields: &[Field], columns: Vec<usize>, context: &CompileContext) -> Vec<Field> {
    let moved = |(field, column): (&Field, usize)| Field {
        expr: retyped(&field.expr, Expr::Column(column), context),
        ..field.clone()
    };
    fields.iter().zip(columns).map(moved).collect()
}

/// The input's columns before and after the measures: first those that are partition or sort keys.
fn split_input_columns<'f>(scope: &Scope, keys: impl Iterator<Item = &'f Field>) -> [Vec<Field>; 2] {
    let mut after = Vec::from_iter(scope.declared_columns().map(|(_, it)| field_of(it.0.clone(), it.1.clone())));
    let before =
        keys.filter_map(|key| after.iter().position(|it| it == key).map(|index| after.remove(index))).collect();
    [before, after]
}

fn check_names<'f>(
    clause: &MatchClause,
    measures: &'f [Field],
    others: impl Iterator<Item = &'f Field>,
) -> Result<(), Error> {
    let mut others = Vec::from_iter(others);
    for ((name, _), measure) in clause.measures.iter().zip(measures) {
        if others.iter().any(|other| other.name == measure.name) {
            let message = format!("MATCH_RECOGNIZE already returns a column '{}'", name.text);
            return Err(
                Error::of(SqlState::DUPLICATE_COLUMN, name.at, message).expected("another name for the measure")
            );
        }
        others.push(measure);
    }
    Ok(())
}

/// `relation` still has the scope of the input.
fn output_scope(relation: &Relation, fields: Vec<Field>, clause: &MatchClause, context: &CompileContext) -> Scope {
    let pseudo_column = |name: &str| {
        let value = match clause.rows {
            RowsPerMatch::One => {
                TypedExpr::new(Expr::Column(relation.time.row.filter(|_| name == "ROWTIME")?), Type::BigInt)
            }
            RowsPerMatch::All { .. } => relation
                .scope
                .find(&Identifier { text: name.to_owned(), quoted: true, schema: None, at: clause.at })?
                .clone(),
        };
        Some((name.to_owned(), value))
    };
    let hidden = PSEUDO_COLUMNS.iter().filter_map(|(name, _)| pseudo_column(name)).collect();
    let declared = fields.into_iter().map(|it| (it.name, TypedExpr::new(it.expr, it.data_type))).collect();
    Scope::of_columns(relation.scope.rules, declared, hidden, relation.time.processing.first().copied(), context)
}
