//! The rows of a relation of the catalog. Most columns are the same in all of them, and are kept once.

use super::marker::{is_object_name, value_type};
use super::relation::{Column, Relation};
use crate::compile::context::CompileContext;
use crate::sql::Error;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

/// Adds a row. Every row of a table names the same columns; the others get their defaults.
macro_rules! row {
    ($table:expr, $($column:ident = $value:expr),+ $(,)?) => {
        $table.push(&[$(stringify!($column)),+], vec![$($crate::compile::system::table::IntoValue::into_value($value)),+])
    };
}
pub(super) use row;

#[derive(Debug, Default)]
pub(in crate::compile) struct Table {
    names: &'static [&'static str],
    /// The values of each column; only one as long as all are equal.
    columns: Vec<Vec<Value>>,
    pub(in crate::compile) row_count: usize,
}

impl Table {
    pub(super) fn push(&mut self, names: &'static [&'static str], row: Vec<Value>) {
        self.names = names;
        self.columns.resize(row.len(), Vec::new());
        for (column, value) in self.columns.iter_mut().zip(row) {
            match column.as_slice() {
                [only] if *only == value => continue,
                [only] => *column = vec![only.clone(); self.row_count],
                _ => {}
            }
            column.push(value);
        }
        self.row_count += 1;
    }
}

/// The value of a column, in the row whose number is in column 0.
pub(in crate::compile) fn column_expr(
    relation: &'static Relation,
    column: &Column,
    at: Location,
    context: &CompileContext,
) -> Result<Expr, Error> {
    let catalog = context.system(&relation.name, at)?;
    let table = catalog.table(relation);
    let Some(index) = table.names.iter().position(|name| *name == column.name) else {
        return Ok(Expr::Literal(default(column)));
    };
    if let [only] = table.columns[index].as_slice() {
        return Ok(Expr::Literal(only.clone()));
    }
    let name = format!("{}.{}", relation.name, column.name);
    let value = super::expression::closure(
        name,
        vec![Expr::Column(0)],
        at,
        move |catalog, row| {
            let values = &catalog.table(relation).columns[index];
            Ok(row[0].as_int().and_then(|row| values.get(row as usize)).cloned().unwrap_or_default())
        },
        context,
    )?;
    // This tells the optimizer that it cannot fail.
    Ok(Expr::OrNull(value.into()))
}

fn default(column: &Column) -> Value {
    match value_type(column.pg_type) {
        Type::Boolean => Value::Bool(false),
        _ if !column.is_not_null => Value::Null,
        Type::String => Value::string(if is_object_name(column.pg_type) { "-" } else { "" }),
        Type::Integer | Type::BigInt => Value::Int(0),
        Type::Double => Value::Double(0.0),
        Type::Array(_) => Value::Array(Box::default()),
        _ => Value::Null,
    }
}

pub(super) trait IntoValue {
    fn into_value(self) -> Value;
}

macro_rules! into_value {
    ($($type:ty: $it:ident => $value:expr;)*) => {
        $(impl IntoValue for $type {
            fn into_value(self) -> Value {
                let $it = self;
                $value
            }
        })*
    };
}

into_value! {
    bool: it => Value::Bool(it);
    i32: it => Value::Int(it.into());
    u32: it => Value::Int(it.into());
    usize: it => Value::Int(it as i64);
    f64: it => Value::Double(it);
    char: it => Value::string(&it.to_string());
    &str: it => Value::string(it);
    &String: it => Value::string(it);
    String: it => Value::String(it.into());
}

impl<T: IntoValue> IntoValue for Option<T> {
    fn into_value(self) -> Value {
        self.map_or(Value::Null, T::into_value)
    }
}

impl<T: IntoValue> IntoValue for Vec<T> {
    fn into_value(self) -> Value {
        Value::Array(self.into_iter().map(T::into_value).collect())
    }
}
