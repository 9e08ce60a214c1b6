//! The result of a join as ksqlDB defines it: its record key, that key's name and format, and the
//! implicit condition on the windows of windowed sources.
//!
//! A single join of a stream with a table keeps the key and names of semantics version 2.

use super::condition::{Condition, Equality, shifted};
use super::result::joined_value;
use crate::compile::bind::relation::{Record, Relation, Selection, column_of, field_of};
use crate::compile::column_namer::unused_name;
use crate::compile::context::CompileContext;
use crate::compile::fields::ResultFields;
use crate::compile::scope::TypedExpr;
use crate::sql::Error;
use leat_plan::graph::JoinKind;
use leat_plan::{Field, Format, KeyWindow};
use leat_values::expr::Expr;
use sqlparser::tokenizer::Location;

/// The name of a key that no column of a source equals.
const SYNTHETIC_KEY: &str = "ROWKEY";

/// What a join's conditions say about the single column of its record key.
#[derive(Debug, Clone, Default)]
pub(in crate::compile::bind) struct JoinKey {
    /// The operands that were equated with the key, directly or through earlier joins. An operand
    /// is null instead where its side has no row.
    operands: Vec<Expr>,
    /// The format of the first source that is keyed by it.
    pub(in crate::compile::bind) format: Option<Format>,
}

/// A join on one equality.
pub(super) struct KsqlJoin {
    equality: Equality,
    /// The equalities of the windows' starts and ends, if both sides have windowed keys.
    bounds: Vec<Equality>,
    /// What each side was keyed by before the join.
    records: [Record; 2],
}

impl KsqlJoin {
    /// `None` unless the sides are of the ksqlDB dialect and `ON`, which `condition` holds so far,
    /// has one equality. Adds the condition that windowed rows have the same window.
    pub(super) fn new(
        sides: &[Relation; 2],
        condition: &mut Condition,
        at: Location,
        context: &CompileContext,
    ) -> Result<Option<KsqlJoin>, Error> {
        let [equality] = &condition.equalities[..] else { return Ok(None) };
        if !sides.iter().all(|side| side.scope.rules.has_ksql_joins) {
            return Ok(None);
        }
        let (equality, records) = (equality.clone(), sides.each_ref().map(|side| side.record.clone()));
        let mut bounds = Condition::default();
        if let [Some(left), Some(right)] = records.each_ref().map(Record::window_bounds)
            && !mentions_any(condition, [left, right])
        {
            for (left, right) in left.iter().zip(right) {
                let operand =
                    |it: &Field| (Some(it.name.clone()), TypedExpr::new(it.expr.clone(), it.data_type.clone()));
                bounds.add_equality([operand(left), operand(right)], false, sides[0].scope.rules, at, context)?;
            }
            condition.equalities.extend_from_slice(&bounds.equalities[..compared_bounds(&records, at)?]);
        }
        Ok(Some(KsqlJoin { equality, bounds: bounds.equalities, records }))
    }

    pub(super) fn is_windowed(&self) -> bool {
        !self.bounds.is_empty()
    }

    /// Whether the join key is the whole record key of a side.
    fn is_on_key(&self, side: usize) -> bool {
        let (record, operand) = (&self.records[side], &self.equality.operands[side].1.expr);
        let is_key = |key: &Field| key.expr == *operand || self.earlier_operands(side).contains(operand);
        matches!(&record.key[..record.key.len().saturating_sub(self.bounds.len())], [key] if is_key(key))
    }

    fn earlier_operands(&self, side: usize) -> &[Expr] {
        self.records[side].join_key.as_ref().map_or(&[], |key| &key.operands)
    }

    /// The format of a side's key, if the join keeps that key.
    fn kept_format(&self, side: usize) -> Option<Format> {
        let record = &self.records[side];
        let format = record.join_key.as_ref().map_or(record.key_format, |key| key.format);
        format.filter(|format| *format != Format::None && self.is_on_key(side))
    }

    /// Gives the joined rows their key. `is_regular` says that no row of a side expires, and `fallback`
    /// is the key format of the first source that has one.
    pub(super) fn set_key(
        self,
        joined: &mut Relation,
        kind: JoinKind,
        first_right: usize,
        is_regular: bool,
        fallback: Option<Format>,
        context: &CompileContext,
    ) {
        let is_of_tables = is_regular && self.records.iter().all(|it| it.is_key_unique) && self.is_on_key(1);
        if is_of_tables && !self.is_on_key(0) && matches!(kind, JoinKind::Inner | JoinKind::Left) {
            // A foreign-key join has one row for each left row.
            let [left, _] = self.records;
            joined.record = Record { source_key: None, source_record: None, headers: None, is_final: None, ..left };
            return;
        }
        let operands = if kind == JoinKind::Full { Vec::new() } else { self.operands(first_right) };
        let value = joined_value(&self.equality, kind, first_right, context);
        let has_column = operands.iter().any(|operand| column_of(operand).is_some());
        let names = self.equality.operands.iter().filter(|(_, operand)| column_of(&operand.expr).is_some());
        let name = match names.filter_map(|(name, _)| name.clone()).next() {
            Some(name) if has_column => name,
            _ => unused_name(SYNTHETIC_KEY, &joined.scope),
        };
        if !has_column {
            joined.scope.add_synthetic_key(name.clone(), value.clone());
        }
        let bound = |it: &Equality| field_of(it.field(0).name, joined_value(it, kind, first_right, context));
        let key_window = self.records[0].key_window.filter(|_| !self.bounds.is_empty());
        joined.record = Record {
            key: std::iter::once(field_of(name, value)).chain(self.bounds.iter().map(bound)).collect(),
            is_key_unique: is_of_tables && self.is_on_key(0),
            is_windowed: !self.bounds.is_empty(),
            key_window: key_window.map(|window| KeyWindow { key_columns: 1, ..window }),
            omits_null_key: true,
            join_key: Some(JoinKey { operands, format: self.kept_format(0).or(self.kept_format(1)) }),
            key_format: fallback,
            ..Record::default()
        };
    }

    /// The operands that equal the key, in the order in which ksqlDB prefers them as its name.
    fn operands(&self, first_right: usize) -> Vec<Expr> {
        let of_side = |side: usize| {
            let (earlier, operand) = (self.earlier_operands(side), &self.equality.operands[side].1.expr);
            if earlier.contains(operand) { earlier.to_vec() } else { vec![operand.clone()] }
        };
        of_side(0).into_iter().chain(of_side(1).into_iter().map(|operand| shifted(operand, first_right))).collect()
    }
}

/// Whether a condition uses a window bound of either side, and so relates the windows itself.
fn mentions_any(condition: &Condition, bounds: [&[Field; 2]; 2]) -> bool {
    let is_bound = |side: usize, column| bounds[side].iter().any(|bound| bound.expr == Expr::Column(column));
    let is_any_bound = |column: usize| match column.checked_sub(super::RIGHT) {
        Some(column) => is_bound(1, column),
        None => is_bound(0, column),
    };
    let mut all = condition.equalities.iter().map(Equality::to_expr).chain(condition.others.iter().cloned());
    all.any(|expr| crate::compile::bind::calc::uses_column(&expr, is_any_bound))
}

/// How many of the start and the end two windows are matched by. Kafka Streams compares the bytes
/// of the keys, in which a time window has only its start.
fn compared_bounds(records: &[Record; 2], at: Location) -> Result<usize, Error> {
    match records.each_ref().map(|record| record.key_window.map(|window| window.kind.size_ms())) {
        [Some(Some(left_ms)), Some(Some(right_ms))] if left_ms != right_ms => Ok(1),
        [Some(left), Some(right)] if left != right => {
            let error = Error::at(at, "sessions cannot be joined with time windows");
            Err(error.expected("the same kind of window on both sides, or a condition on WINDOWSTART in ON"))
        }
        _ => Ok(2),
    }
}

impl Selection {
    /// Makes the first selected column that the join equated with the key the name of the key, and
    /// so removes it from the value. Only for results that go to a topic: the key is not null where
    /// an outer join makes that column null.
    pub(in crate::compile::bind) fn select_join_key(&mut self) {
        let record = &self.relation.record;
        let (Some(join_key), Some(key)) = (&record.join_key, record.key.first()) else { return };
        let selected = self.fields.selected();
        let mut columns = join_key.operands.iter().filter(|operand| column_of(operand).is_some());
        let Some(chosen) = columns.find_map(|column| selected.iter().position(|field| field.expr == *column)) else {
            return;
        };
        let mut fields = ResultFields::new(record.key.clone());
        for (index, Field { name, data_type, expr }) in selected.into_iter().enumerate() {
            match index == chosen {
                true => fields.add(&name, TypedExpr::new(key.expr.clone(), key.data_type.clone()), true),
                false => fields.add_to_value(&name, TypedExpr::new(expr, data_type)),
            }
        }
        self.fields = fields;
    }
}
