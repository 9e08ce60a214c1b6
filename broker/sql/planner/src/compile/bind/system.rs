//! Binds a relation of the system catalog as the numbers of its rows, from which each column is
//! computed. So the plan holds no copy of the rows, and an unused column costs nothing.

use super::Binder;
use super::relation::Relation;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::system::{self, Marker};
use crate::sql::{Error, Identifier};
use leat_plan::Field;
use leat_plan::graph::Values;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};

impl Binder<'_> {
    pub(super) fn system_table(&mut self, name: &Identifier, rules: DialectRules) -> Result<Relation, Error> {
        let context = self.context;
        let Some(definition) = system::find(name) else {
            let message = format!("the system catalog has no relation '{}'", name.text);
            return Err(Error::of(SqlState::UNDEFINED_TABLE, name.at, message));
        };
        let catalog = context.system(&definition.name, name.at)?;
        let table = catalog.table(definition);
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        for (index, column) in definition.columns.iter().enumerate() {
            let (marker, expr) =
                (Marker::new(column.pg_type), system::column_expr(definition, column, name.at, context)?);
            let (name, data_type) = (column.name.clone(), marker.value_type());
            let value = match rules.has_postgres_types && column.pg_type != PgType::of(&data_type.clone().into()) {
                true => marker.typed(Expr::Column(index)),
                false => TypedExpr::new(Expr::Column(index), data_type.clone()),
            };
            columns.push((name.clone(), value));
            fields.push(Field { name, data_type, expr });
        }
        let hidden = vec![("tableoid".to_owned(), Marker::new(PgType::OID).typed(Expr::Column(fields.len())))];
        let expr = Expr::Literal(Value::Int(definition.oid().into()));
        fields.push(Field { name: "tableoid".to_owned(), data_type: Type::BigInt, expr });
        let values =
            self.add_values(Values::Range(table.row_count as u64), vec![("row".to_owned(), Type::BigInt)], rules)?;
        let node = self.project(values, &fields)?;
        Ok(Relation::new(node, Scope::of_columns(rules, columns, hidden, None, context), self.scans.len()))
    }
}
