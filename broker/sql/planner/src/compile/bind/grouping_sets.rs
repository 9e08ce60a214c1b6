//! Aggregates by grouping sets: each row is repeated for each set, with nulls for the keys that the
//! set lacks, and with the number of the set as its last key.

use super::Binder;
use super::calc::NULL;
use super::relation::Relation;
use crate::compile::aggregate::GroupingSets;
use crate::sql::Error;
use leat_plan::Field;
use leat_plan::graph::{Aggregate, NodeId, NodeKind, Unnest};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

/// Each copy of a row carries the array that it is repeated for, so longer ones are nested.
const ARRAY_LENGTH_MAX: usize = 16;

impl Binder<'_> {
    /// Repeats each row for some values, and returns their column.
    fn repeat(&mut self, relation: &mut Relation, values: Vec<Value>, data_type: Type) -> Result<usize, Error> {
        let array_type = Type::Array(Box::new(data_type.clone()));
        let array = if values.len() <= ARRAY_LENGTH_MAX {
            self.append_one(relation, "sets", Expr::Literal(Value::Array(values.into())), array_type)?
        } else {
            let chunks = values.chunks(ARRAY_LENGTH_MAX).map(|chunk| Value::Array(chunk.into())).collect();
            self.repeat(relation, chunks, array_type)?
        };
        let (mut columns, element) = (self.columns(relation.node).to_vec(), self.width(relation.node));
        columns.extend([("set".to_owned(), data_type), ("position".to_owned(), Type::Integer)]);
        let unnest = Unnest { arrays: vec![array], is_outer: false };
        relation.node = self.add(NodeKind::Unnest(unnest), vec![relation.node], columns)?;
        Ok(element)
    }

    /// Repeats the rows for the first `count` sets, and returns the columns of their keys. The last
    /// of `keys` is a placeholder for the number of the set.
    pub(super) fn expand_sets(
        &mut self,
        input: &mut Relation,
        keys: &[usize],
        sets: &GroupingSets,
        count: usize,
    ) -> Result<Vec<usize>, Error> {
        let last = keys.len() - 1;
        // A set is a struct of a flag for each key, and its number.
        let describe = |number: usize| {
            let flags = (0..last).map(|key| Value::Bool(sets.contains(number, key)));
            Value::Struct(flags.chain([Value::Int(number as i64)]).collect())
        };
        let flags = (0..last).map(|key| (format!("has_key_{key}"), Type::Boolean));
        let data_type = Type::Struct(flags.chain([("number".to_owned(), Type::Integer)]).collect());
        let set = self.repeat(input, (1..=count).map(describe).collect(), data_type)?;
        let of_set = |index: usize| Expr::Field(Expr::Column(set).into(), index);
        let mut fields: Vec<Field> = keys.iter().map(|&key| self.field(input, key)).collect();
        for key in (0..last).filter(|&key| !sets.all_contain(key)) {
            fields[key].expr = Expr::Case(vec![(of_set(key), Expr::Column(keys[key]))], NULL.into());
        }
        fields[last].expr = of_set(last);
        self.append(input, &fields)
    }

    /// Aggregates by sets of which some are empty. Those have a row even without input, so they
    /// come from an aggregate without keys.
    pub(super) fn aggregate_with_totals(
        &mut self,
        mut input: Relation,
        mut aggregate: Aggregate,
        keys: &[Field],
        sets: &GroupingSets,
    ) -> Result<Relation, Error> {
        let (having, keyed_count) = (aggregate.having.take(), sets.count() - sets.empty_count());
        let total =
            Aggregate { keys: Vec::new(), keeps_empty_groups: true, emits_empty_result: true, ..aggregate.clone() };
        let total = self.add_aggregate(input.clone(), total, &[], None)?;
        let totals = self.totals(total, keys, keyed_count + 1..=sets.count())?;
        aggregate.keys = self.expand_sets(&mut input, &aggregate.keys, sets, keyed_count)?;
        let mut groups = self.add_aggregate(input, aggregate, keys, None)?;
        groups.node = self.add(NodeKind::Union, vec![groups.node, totals], self.columns(groups.node).to_vec())?;
        self.filter(&mut groups, Vec::from_iter(having))?;
        Ok(groups)
    }

    /// The group rows of the empty sets with these numbers.
    fn totals(
        &mut self,
        mut total: Relation,
        keys: &[Field],
        numbers: std::ops::RangeInclusive<usize>,
    ) -> Result<NodeId, Error> {
        let mut fields: Vec<Field> = keys.iter().map(|key| Field { expr: NULL, ..key.clone() }).collect();
        fields.extend((0..self.width(total.node)).map(|column| self.field(&total, column)));
        let numbers = numbers.map(|number| Value::Int(number as i64)).collect();
        fields[keys.len() - 1].expr = Expr::Column(self.repeat(&mut total, numbers, Type::Integer)?);
        self.project(total, &fields)
    }
}
