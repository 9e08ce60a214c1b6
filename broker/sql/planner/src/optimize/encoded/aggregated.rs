//! Where rows with equal values can have different companions, an aggregate collects the variants. The
//! names of its struct's fields tell how they are turned into a companion afterwards.

use leat_plan::{AggregateCall, Function};
use leat_values::expr::Expr;
use leat_values::expr::function::ENCODED_ELEMENTS;
use leat_values::value::{Type, Value};

const PAIR_FIELDS: [&str; 2] = ["_own", "_companion"];
const KEY_FIELD: &str = "_key_companion";

/// `value`, unless `guard` is null.
pub(super) fn unless_null(guard: Expr, value: Expr) -> Expr {
    Expr::Case(vec![(Expr::IsNull(guard.into()), Expr::Literal(Value::Null))], value.into())
}

/// The argument of an aggregate that drops duplicates: a value with its companion, or null.
pub(super) fn pair_of(own: (Expr, Type), companion: (Expr, Type)) -> (Expr, Type) {
    let fields = PAIR_FIELDS.map(str::to_owned).into_iter().zip([own.1, companion.1]);
    (unless_null(own.0.clone(), Expr::Struct(vec![own.0, companion.0])), Type::Struct(fields.collect()))
}

/// Collects two of the companions that a group's key has, which is enough to know whether they differ.
pub(super) fn variants_of_key(companion: usize, data_type: Type, retracts: bool) -> AggregateCall {
    let argument_type = Type::Struct(vec![(KEY_FIELD.to_owned(), data_type)]);
    AggregateCall {
        function: Function::TopKDistinct { k: 2 },
        argument: Some(Expr::Struct(vec![Expr::Column(companion)])),
        result_type: Type::Array(argument_type.clone().into()),
        argument_type,
        filter: None,
        empty_result: Value::Null,
        retracts,
    }
}

/// The companion of a column, if another has the variants that were collected for it.
pub(super) fn finished(column: usize, (collected, data_type): &(usize, Type)) -> Option<(Expr, Type)> {
    let Type::Array(item) = data_type else { return None };
    let Type::Struct(fields) = &**item else { return None };
    let (own, collected) = (Expr::Column(column), Expr::Column(*collected));
    match &fields[..] {
        [_, (name, item)] if name == PAIR_FIELDS[1] => {
            Some((Expr::Call(&ENCODED_ELEMENTS, vec![own, collected], None), Type::Array(item.clone().into())))
        }
        // Any variant stands for a value, but no outlier for the nulls and other outliers in its group.
        [(name, data_type)] if name == KEY_FIELD => {
            let variant = |n| Expr::Element(collected.clone().into(), Expr::Literal(Value::Int(n)).into());
            let first = Expr::Field(variant(1).into(), 0);
            let is_alone = Expr::IsNull(variant(2).into());
            Some((Expr::Case(vec![(is_alone, first.clone())], unless_null(own, first).into()), data_type.clone()))
        }
        _ => None,
    }
}
