//! Lowers a plan in which each row becomes a record.

use leat_plan::graph::{Graph, SinkKey};
use leat_plan::{Column, ColumnOrigin, Field, KeySource, Placement, Plan, TombstonePolicy};
use leat_values::expr::Expr;
use leat_values::value::Type;

use super::{input, sink};
use crate::compile::chain::{Chain, NULL, append, field};
use crate::optimize::expressions::{can_fail, columns_of, deleted_unless};

pub(super) fn pipeline(plan: &Plan) -> Graph {
    let (key_count, key_source) = (plan.body.fields().0.len(), plan.output.key_source);
    let mut metadata = Vec::new();
    let mut read = |name: &str, data_type, origin| {
        metadata.push(Column { name: name.to_owned(), data_type, origin });
        plan.source.columns.len() + metadata.len() - 1
    };
    let needs_key = key_source == KeySource::Record || (key_source == KeySource::Legacy && key_count == 0);
    let record_key = needs_key.then(|| read("record_key", Type::Bytes, ColumnOrigin::RawKey));
    let header = Type::Struct(vec![("key".to_owned(), Type::String), ("value".to_owned(), Type::Bytes)]);
    let headers = plan.output.keeps_headers.then(|| read("headers", Type::Array(header.into()), ColumnOrigin::Headers));
    let tombstone = writes_tombstones(plan).then(|| read("deleted", Type::Boolean, ColumnOrigin::IsTombstone));

    let (mut chain, (mut sink, fields)) = (Chain::scan(&input(plan), metadata, None), sink(plan));
    let mut fields: Vec<Field> = fields.iter().map(|field| chain.field(field)).collect();
    let mut filter = plan.filter.as_ref().map(|filter| chain.expr(filter));
    if let Some(deleted) = tombstone {
        if let Some(filter) = filter.take() {
            let mut row: Vec<Field> = (0..chain.columns().len()).map(|column| chain.column(column)).collect();
            row[deleted] = field("deleted", Type::Boolean, deleted_unless(Expr::Column(deleted), filter));
            chain.calc(Vec::new(), row);
        }
        // A tombstone has only those fields of its key that derive from the source's key.
        let is_key = |column: usize| matches!(plan.source.columns[column].origin, ColumnOrigin::Key(_));
        for (index, field) in fields.iter_mut().enumerate() {
            if index >= key_count || !columns_of(&field.expr).into_iter().all(is_key) {
                field.expr = Expr::Case(vec![(Expr::Column(deleted), NULL)], field.expr.clone().into());
            }
        }
    }
    let [record_key, headers, deleted] =
        [record_key, headers, tombstone].map(|column| column.map(|it| append(&mut fields, chain.column(it))));
    match &mut sink.key {
        SinkKey::Fields { unless_null, .. } if key_count > 0 => *unless_null = record_key,
        key => *key = record_key.map_or(SinkKey::None, SinkKey::Raw),
    }
    (sink.headers, sink.deleted, sink.output.placement) = (headers, deleted, Placement::RecordKey);
    chain.calc(Vec::from_iter(filter), fields);
    chain.write(sink)
}

/// A client gets no tombstones. A key that fails rejects its row even if it is not selected.
pub(super) fn query(plan: &Plan, selected: &[Field]) -> Chain {
    let mut chain = Chain::scan(&input(plan), Vec::new(), None);
    let key = plan.body.fields().0.iter().filter(|field| can_fail(&field.expr));
    let fields = selected.iter().chain(key).map(|field| chain.field(field)).collect();
    let filters = plan.filter.iter().map(|filter| chain.expr(filter)).collect();
    chain.calc(filters, fields);
    chain
}

fn writes_tombstones(plan: &Plan) -> bool {
    match plan.source.tombstones {
        TombstonePolicy::Reject => false,
        TombstonePolicy::Forward => plan.filter.is_none() && plan.explode.is_empty(),
        TombstonePolicy::Delete => true,
    }
}
