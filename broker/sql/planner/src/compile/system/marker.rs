//! Carries the types of the catalog through a query, as a call around the value.
//!
//! The value of a `regclass` and its like is the object's name, so that it reads the same wherever
//! it loses its type. It becomes an OID where it meets a number.

use super::types::array_element;
use crate::compile::scope::TypedExpr;
use leat_plan::graph::{Graph, NodeKind};
use leat_values::expr::Expr;
use leat_values::expr::function::postgresql::system::SYSTEM_TYPE;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::compile) struct Marker {
    pub(in crate::compile) pg_type: PgType,
    /// It is a vector such as `pg_index.indkey`, or was cast from one.
    pub(in crate::compile) is_zero_based: bool,
}

impl Marker {
    pub(in crate::compile) fn new(pg_type: PgType) -> Marker {
        Marker { pg_type, is_zero_based: matches!(pg_type, PgType::INT2VECTOR | PgType::OIDVECTOR) }
    }

    pub(in crate::compile) fn of(expr: &Expr) -> Option<Marker> {
        let Expr::Call(function, arguments, _) = expr else { return None };
        match arguments.as_slice() {
            [_, Expr::Literal(Value::Int(oid)), Expr::Literal(Value::Bool(is_zero_based))]
                if **function == SYSTEM_TYPE =>
            {
                Some(Marker { pg_type: PgType::from_oid(*oid as u32)?, is_zero_based: *is_zero_based })
            }
            _ => None,
        }
    }

    /// The marker that all of these have, except for nulls.
    pub(in crate::compile) fn common<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> Option<Marker> {
        let mut markers = exprs.into_iter().filter(|it| !matches!(it, Expr::Literal(Value::Null))).map(Marker::of);
        let first = markers.next()?;
        first.filter(|_| markers.all(|other| other == first))
    }

    pub(in crate::compile) fn apply(self, expr: Expr) -> Expr {
        let [oid, base] = [Value::Int(self.pg_type.oid().into()), Value::Bool(self.is_zero_based)].map(Expr::Literal);
        Expr::Call(&SYSTEM_TYPE, vec![unmarked(expr), oid, base], None)
    }

    pub(in crate::compile) fn typed(self, expr: Expr) -> TypedExpr {
        TypedExpr::new(self.apply(expr), self.value_type())
    }

    pub(in crate::compile) fn value_type(self) -> Type {
        value_type(self.pg_type)
    }

    /// The type of a result column. The name of an object is sent as text.
    pub(in crate::compile) fn result_type(self) -> PgType {
        if is_object_name(self.pg_type) { PgType::of(&self.value_type().into()) } else { self.pg_type }
    }
}

/// Whether it is one of the `reg*` types, or an array of one.
pub(super) fn is_object_name(pg_type: PgType) -> bool {
    pg_type.sql_name().starts_with("reg")
}

pub(super) fn value_type(pg_type: PgType) -> Type {
    match array_element(pg_type) {
        Some(element) => Type::Array(value_type(element).into()),
        None if is_object_name(pg_type) => Type::String,
        None => pg_type.logical_type().data_type(),
    }
}

pub(in crate::compile) fn unmarked(expr: Expr) -> Expr {
    match expr {
        Expr::Call(function, mut arguments, _) if *function == SYSTEM_TYPE => arguments.swap_remove(0),
        other => other,
    }
}

/// Lets the optimizer see the columns again.
pub(in crate::compile) fn remove_markers(graph: &mut Graph) {
    fn remove(expr: &mut Expr) {
        expr.for_each_child_mut(&mut remove);
        *expr = unmarked(std::mem::replace(expr, Expr::Column(0)));
    }
    for node in &mut graph.nodes {
        match &mut node.kind {
            NodeKind::Calc(calc) => calc.filters.iter_mut().chain(&mut calc.projection).for_each(remove),
            NodeKind::Join(join) => join.condition.iter_mut().for_each(remove),
            _ => {}
        }
    }
}
