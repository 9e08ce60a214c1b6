//! The companions of the expressions over one row. A value has one as long as it is only moved or chosen.

use std::cell::Cell;

use leat_plan::{AggregateCall, Function};
use leat_values::expr::function::ENCODED_FIELD;
use leat_values::expr::{Expr, Lambda, LambdaOp};
use leat_values::value::{Type, Value};

/// Whether an expression has a call that only [`resolve`](super::resolve) makes exact.
pub(crate) fn reads_encoded_field(expr: &Expr) -> bool {
    let mut is_found = match expr {
        Expr::Call(function, ..) => **function == ENCODED_FIELD,
        Expr::Lambda(lambda) => match &lambda.op {
            LambdaOp::Transform(body) | LambdaOp::Filter(body) | LambdaOp::Reduce(_, body) => reads_encoded_field(body),
            LambdaOp::TransformMap(key, value) => reads_encoded_field(key) || reads_encoded_field(value),
        },
        _ => false,
    };
    expr.for_each_child(&mut |child| is_found |= reads_encoded_field(child));
    is_found
}

/// Whether calls have found a companion.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) has_resolved: Cell<bool>,
    pub(super) has_missed: Cell<bool>,
}

/// `width` columns, followed by companions.
#[derive(Clone)]
pub(super) struct Row<'a> {
    pub(super) width: usize,
    /// The column that each belongs to, and its type.
    pub(super) companions: Vec<(usize, Type)>,
    pub(super) outcome: &'a Outcome,
}

impl<'a> Row<'a> {
    pub(super) fn new(width: usize, outcome: &'a Outcome) -> Row<'a> {
        Row { width, companions: Vec::new(), outcome }
    }

    /// The position and the type of a column's companion.
    pub(super) fn column(&self, column: usize) -> Option<(usize, Type)> {
        let index = self.companions.iter().position(|it| it.0 == column)?;
        Some((self.width + index, self.companions[index].1.clone()))
    }

    /// Replaces each call by the companion of its value.
    pub(super) fn resolve(&self, expr: &mut Expr) {
        if let Expr::Call(function, arguments, _) = expr
            && **function == ENCODED_FIELD
            && let [value, _, Expr::Literal(name)] = &mut arguments[..]
        {
            self.resolve(value);
            let found = self.companion(value).filter(|(_, it)| name.as_str() == Some(&it.to_string()));
            let Some((companion, _)) = found else { return self.outcome.has_missed.set(true) };
            *expr = companion;
            return self.outcome.has_resolved.set(true);
        }
        expr.for_each_child_mut(&mut |child| self.resolve(child));
        if matches!(expr, Expr::Lambda(_))
            && reads_encoded_field(expr)
            && let Expr::Lambda(lambda) = expr
        {
            self.resolve_body(lambda);
        }
    }

    /// A body over an array can get the companions of the elements, in place of the elements.
    fn resolve_body(&self, lambda: &mut Lambda) {
        // Only the type of the collection tells how many parameters a reduction has.
        let elements = self.companion(&lambda.collection);
        let (body, parameter) = match (&mut lambda.op, &elements) {
            (LambdaOp::Transform(body), _) => (body, 0),
            (LambdaOp::Reduce(_, body), Some((_, Type::Array(_)))) => (body, 1),
            _ => return self.outcome.has_missed.set(true),
        };
        let first = parameter + 1;
        let mut row = Row::new(first + lambda.captures.len(), self.outcome);
        for column in first..row.width {
            if let Some((companion, data_type)) = self.companion(&lambda.captures[column - first]) {
                lambda.captures.push(companion);
                row.companions.push((column, data_type));
            }
        }
        if let Some((elements, Type::Array(item))) = elements {
            let (mut swapped, mut with_element) = (body.clone(), row.clone());
            with_element.companions.push((parameter, *item));
            with_element.resolve(&mut swapped);
            if !crate::optimize::expressions::columns_of(&swapped).contains(&parameter) {
                let element = first + lambda.captures.len();
                swapped.map_columns(&|column| if column == element { parameter } else { column });
                (*body, lambda.collection) = (swapped, elements);
                return;
            }
        }
        row.resolve(body);
    }

    pub(super) fn resolve_call(&self, call: &mut AggregateCall) {
        call.argument.iter_mut().chain(&mut call.filter).for_each(|expr| self.resolve(expr));
    }

    pub(super) fn companion(&self, expr: &Expr) -> Option<(Expr, Type)> {
        let mut companion = expr.clone();
        let data_type = self.replace(&mut companion)?;
        Some((companion, data_type))
    }

    /// Turns an expression into its companion, and returns the type of that.
    fn replace(&self, expr: &mut Expr) -> Option<Type> {
        match expr {
            Expr::Literal(Value::Null) => Some(Type::Null),
            Expr::Column(column) => {
                let data_type;
                (*column, data_type) = self.column(*column)?;
                Some(data_type)
            }
            Expr::OrNull(operand) => self.replace(operand),
            Expr::Field(operand, index) => match self.replace(operand)? {
                Type::Struct(fields) => fields.into_iter().nth(*index).map(|it| it.1),
                _ => None,
            },
            Expr::Element(operand, _) | Expr::Entry(operand, _) => element(self.replace(operand)?),
            Expr::Case(branches, otherwise) => {
                self.any_of(branches.iter_mut().map(|it| &mut it.1).chain([&mut **otherwise]))
            }
            Expr::Coalesce(values) => self.any_of(values),
            Expr::Array(values) => Some(Type::Array(self.any_of(values)?.into())),
            Expr::Call(function, values, None) => match function.name() {
                "GREATEST" | "LEAST" | "NULLIF" | "ARRAY_CONCAT" | "ARRAY_CAT" => self.any_of(values),
                "CHECK_SIZE" | "ARRAY_SORT" | "ARRAY_REVERSE" | "ARRAY_SLICE" | "SLICE" | "[:]" => {
                    self.replace(values.first_mut()?)
                }
                "[]" | "ELEMENT" | "ARRAY_MIN" | "ARRAY_MAX" => element(self.replace(values.first_mut()?)?),
                _ => None,
            },
            _ => None,
        }
    }

    fn any_of<'e>(&self, values: impl IntoIterator<Item = &'e mut Expr>) -> Option<Type> {
        values.into_iter().try_fold(Type::Null, |common, value| either(common, self.replace(value)?))
    }

    /// The call that chooses among the companions, and its result type.
    pub(super) fn call(&self, call: &AggregateCall) -> Option<(AggregateCall, Type)> {
        let argument = call.argument.as_ref()?;
        let (argument, data_type) =
            self.companion(argument).or_else(|| self.sorted_row(argument, &call.argument_type))?;
        let call = AggregateCall { argument: Some(argument), ..retyped(call, data_type)? };
        let result_type = call.result_type.clone();
        Some((call, result_type))
    }

    /// For a call such as `MAX_BY`, which orders structs that end with the value.
    fn sorted_row(&self, argument: &Expr, data_type: &Type) -> Option<(Expr, Type)> {
        let (mut argument, Type::Struct(mut fields)) = (argument.clone(), data_type.clone()) else { return None };
        let row = match &mut argument {
            Expr::Case(_, row) => &mut **row,
            row => row,
        };
        let Expr::Struct(values) = row else { return None };
        fields.last_mut()?.1 = self.replace(values.last_mut()?)?;
        Some((argument, Type::Struct(fields)))
    }
}

/// The type of a companion that is one of two.
pub(super) fn either(first: Type, second: Type) -> Option<Type> {
    match (first, second) {
        (Type::Null, other) | (other, Type::Null) => Some(other),
        (first, second) => (first == second).then_some(first),
    }
}

fn element(collection: Type) -> Option<Type> {
    if let Type::Array(item) | Type::Map(_, item) = collection { Some(*item) } else { None }
}

/// The same call for another type of argument, if it only chooses among its arguments.
pub(super) fn retyped(call: &AggregateCall, argument_type: Type) -> Option<AggregateCall> {
    use Function::{Earliest, Latest, Max, Min};
    let result_type = match call.function {
        Min | Max | Earliest { count: None, .. } | Latest { count: None, .. } => argument_type.clone(),
        Function::Mode { .. } => argument_type.clone(),
        Function::Percentile(it) if !it.is_continuous => argument_type.clone(),
        Earliest { .. } | Latest { .. } | Function::TopK { .. } => Type::Array(argument_type.clone().into()),
        _ => return None,
    };
    Some(AggregateCall { argument_type, result_type, ..call.clone() })
}
