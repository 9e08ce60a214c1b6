//! The key of a table whose selected columns do not identify its rows: a hash of the row, and its
//! number among the rows with that hash. The number alone makes the key unique, so a collision is
//! harmless. Stored tables depend on the names and types of both columns.

use super::rank::unlimited_rank;
use super::relation::{Record, Relation, Selection};
use super::{Binder, STATEMENT};
use crate::compile::catalog::HIDDEN_KEY_PREFIX;
use crate::compile::fields::ResultFields;
use crate::compile::scope::TypedExpr;
use crate::sql::Error;
use leat_plan::Field;
use leat_plan::graph::{NodeKind, Rank, RankFunction, RankMode};
use leat_values::expr::{CallContext, Expr, function};
use leat_values::value::Type;

/// The name of a hidden column at this position of the key.
pub(super) fn hidden_name(position: usize) -> String {
    format!("{HIDDEN_KEY_PREFIX}{position}")
}

fn call(id: &str, argument: Expr, data_type: Type) -> Result<Expr, Error> {
    let function = function::with_id(id).ok_or_else(|| Error::at(STATEMENT, format!("there is no function {id}")))?;
    Ok(Expr::Call(function, vec![argument], Some(Box::new(CallContext::Types(vec![data_type])))))
}

fn row_hash(fields: &[Field]) -> Result<Expr, Error> {
    let row = Expr::Struct(fields.iter().map(|field| field.expr.clone()).collect());
    let types = fields.iter().enumerate().map(|(index, field)| (index.to_string(), field.data_type.clone()));
    let json = call("All TO_JSON_STRING(Any)", row, Type::Struct(types.collect()))?;
    Ok(Expr::OrNull(call("All MD5(TextOrBytes)", json, Type::String)?.into()))
}

/// Whether a selected column has the name of a key field, but another value.
pub(super) fn is_shadowed(key: &Field, selected: &[Field]) -> bool {
    selected.iter().any(|field| field.name == key.name && !is_copy(&field.expr, &key.expr))
}

fn is_copy(expr: &Expr, original: &Expr) -> bool {
    expr == original
        || match expr {
            Expr::OrNull(inner) => is_copy(inner, original),
            Expr::Call(function, arguments, _) => function.name() == "AS_VALUE" && arguments.first() == Some(original),
            _ => false,
        }
}

impl Selection {
    /// Hides the key fields that a reader would otherwise get in place of a selected column.
    pub(super) fn hide_shadowed_keys(&mut self) {
        let bounds = self.relation.record.window_bounds().map_or(0, |bounds| bounds.len());
        let selected = self.fields.selected();
        for field in self.fields.key.iter_mut().rev().skip(bounds).filter(|field| is_shadowed(field, &selected)) {
            field.name.insert_str(0, HIDDEN_KEY_PREFIX);
        }
    }
}

impl Binder<'_> {
    /// Keys the results by hidden columns. All selected columns are then in the value.
    pub(super) fn add_hidden_key(&mut self, selection: Selection) -> Result<Selection, Error> {
        let mut input = self.normalize(selection.relation)?;
        let selected = selection.fields.selected();
        let columns = self.append(&mut input, &selected)?;
        let mut fields = ResultFields::new(Vec::new());
        for (field, column) in selected.into_iter().zip(columns) {
            crate::compile::postgresql::note_stored(&field, self.context);
            fields.add_to_value(&field.name, TypedExpr::new(Expr::Column(column), field.data_type));
        }
        let hash = self.append_one(&mut input, &hidden_name(0), row_hash(&fields.value)?, Type::String)?;
        let mode = if self.is_append_only(&input) { RankMode::OnArrival } else { RankMode::Changes };
        let rank = Rank { mode, ..unlimited_rank(vec![hash], Vec::new(), RankFunction::RowNumber) };
        let (mut columns, number) = (self.columns(input.node).to_vec(), self.width(input.node));
        columns.push((hidden_name(1), Type::BigInt));
        let node = self.add(NodeKind::Rank(rank), vec![input.node], columns)?;
        let mut relation = Relation::new(node, input.scope, input.scan);
        let key = vec![self.field(&relation, hash), self.field(&relation, number)];
        relation.record = Record { is_key_unique: true, ..Record::keyed_by(key.clone()) };
        Ok(Selection::new(relation, fields.with_key(key)))
    }
}
