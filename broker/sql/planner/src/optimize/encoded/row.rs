//! The companions of the expressions over one row. A value has one as long as it is only moved or chosen.

use std::cell::{Cell, RefCell};

use leat_plan::{AggregateCall, Function};
use leat_values::expr::function::{ENCODED_FIELD, Returns};
use leat_values::expr::{Expr, Lambda, LambdaOp, NumericType, Operator};
use leat_values::value::{Type, Value};

use super::aggregated::{finished, pair_of, unless_null};
use super::nanos::{ComputedColumns, Precision, has_nanos};

/// Starts the field names in the companion of a constructed struct, which has null for the fields without one.
const PARTIAL_FIELD_PREFIX: &str = "_companion_";

/// How many further pairs an aggregate with a limit keeps, for values that differ only in their companions.
const VARIANTS_MAX: usize = 1_000;

/// Whether an expression has a call that only [`resolve`](super::resolve) makes exact.
pub(crate) fn reads_encoded_field(expr: &Expr) -> bool {
    let mut is_found = match expr {
        Expr::Call(function, ..) => **function == ENCODED_FIELD,
        Expr::Lambda(lambda) => converts(&lambda.op),
        _ => false,
    };
    expr.for_each_child(&mut |child| is_found |= reads_encoded_field(child));
    is_found
}

fn converts(op: &LambdaOp) -> bool {
    match op {
        LambdaOp::Transform(body) | LambdaOp::Filter(body) | LambdaOp::Reduce(_, body) => reads_encoded_field(body),
        LambdaOp::TransformMap(key, value) => reads_encoded_field(key) || reads_encoded_field(value),
    }
}

/// Whether calls have found a companion.
#[derive(Default, PartialEq)]
pub(super) struct Outcome {
    pub(super) has_resolved: Cell<bool>,
    pub(super) miss_count: Cell<usize>,
    /// One of the calls asks for nanoseconds.
    pub(super) reads_nanos: Cell<bool>,
    pub(super) precision: Precision,
    pub(super) columns: ComputedColumns,
    /// See [`add_integer_fields`](super::nanos::add_integer_fields).
    pub(super) integer_fields: RefCell<Vec<(Type, usize, bool)>>,
    /// How many keys, orders and operands have nanoseconds, and whether one of them cannot use those.
    pub(super) nanos_count: Cell<usize>,
    pub(super) has_inexact_key: Cell<bool>,
    /// Whether groups are split by nanoseconds, and whether only some keys could be.
    pub(super) has_finer_groups: Cell<bool>,
    pub(super) has_mixed_keys: Cell<bool>,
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
            && let [value, substitute, Expr::Literal(name)] = &mut arguments[..]
        {
            let unresolved = value.clone();
            self.resolve(value);
            let found = self.companion(value).filter(|(_, it)| name.as_str() == Some(&it.to_string()));
            if found.is_none() && matches!(substitute, Expr::Lambda(_)) {
                // The elements may still have what is asked for.
                *expr = substitute.clone();
                return self.resolve(expr);
            }
            if found.is_none()
                && let Some(converted) =
                    self.convert_branches(value, &with_operand(substitute.clone(), &unresolved, value), name)
            {
                *expr = converted;
                return self.outcome.has_resolved.set(true);
            }
            let is_nanos = found.as_ref().map_or(name.as_str() == Some("BIGINT"), |it| has_nanos(&it.1));
            self.outcome.reads_nanos.update(|reads| reads || is_nanos);
            let Some((companion, _)) = found else { return self.outcome.miss_count.update(|count| count + 1) };
            *expr = companion;
            return self.outcome.has_resolved.set(true);
        }
        expr.for_each_child_mut(&mut |child| self.resolve(child));
        self.refine(expr);
        match expr {
            Expr::Lambda(lambda) if converts(&lambda.op) => self.resolve_lambda(expr),
            Expr::Lambda(_) => self.refine_lambda(expr),
            _ => {}
        }
    }

    /// For a choice among values of which some never had an encoded form, such as a literal.
    fn convert_branches(&self, value: &Expr, substitute: &Expr, type_name: &Value) -> Option<Expr> {
        let mut converted = value.clone();
        let branches: Vec<&mut Expr> = match &mut converted {
            Expr::Coalesce(values) => values.iter_mut().collect(),
            Expr::Case(branches, otherwise) => {
                branches.iter_mut().map(|it| &mut it.1).chain([&mut **otherwise]).collect()
            }
            _ => return None,
        };
        let mut has_companion = false;
        for branch in branches {
            let found = self.companion(branch).filter(|(_, it)| type_name.as_str() == Some(&it.to_string()));
            let substitute = with_operand(substitute.clone(), value, branch);
            let found = found.map(|it| it.0).or_else(|| self.convert_branches(branch, &substitute, type_name));
            has_companion |= found.is_some();
            *branch = found.unwrap_or(substitute);
        }
        has_companion.then_some(converted)
    }

    pub(super) fn resolve_call(&self, call: &mut AggregateCall) {
        call.argument.iter_mut().chain(&mut call.filter).for_each(|expr| self.resolve(expr));
        self.refine_call(call);
    }

    pub(super) fn companion(&self, expr: &Expr) -> Option<(Expr, Type)> {
        let mut companion = expr.clone();
        let data_type = self.replace(&mut companion)?;
        Some((companion, data_type))
    }

    /// Turns an expression into its companion, and returns the type of that.
    pub(super) fn replace(&self, expr: &mut Expr) -> Option<Type> {
        match expr {
            Expr::Literal(Value::Null) => Some(Type::Null),
            Expr::Column(column) => {
                let companion = self.column(*column)?;
                let data_type;
                (*expr, data_type) = finished(*column, &companion).unwrap_or((Expr::Column(companion.0), companion.1));
                Some(data_type)
            }
            _ if shifted_time(expr).is_some() => {
                *expr = compute(Operator::Add, nanos_of(expr), self.dropped_nanos(expr)?);
                Some(Type::BigInt)
            }
            // The new element can equal one that stays, so only their positions tell them apart.
            Expr::Call(function, values, None)
                if let ("ARRAY_REPLACE", [array, old, new]) = (function.name(), &values[..]) =>
            {
                let stays = Expr::Distinct(Expr::Column(0).into(), Expr::Column(1).into());
                let op = LambdaOp::Transform(Expr::Case(vec![(stays, Expr::Column(0))], Expr::Column(2).into()));
                let lambda = Lambda { op, collection: array.clone(), captures: vec![old.clone(), new.clone()] };
                *expr = Expr::Lambda(lambda.into());
                self.replace_collection(expr)
            }
            Expr::Call(function, values, None) if let Some(arrays) = element_sources(function.name(), values) => {
                self.replace_elements(expr, arrays)
            }
            Expr::Call(function, values, _) if matches!(function.name(), "NULLIF" | "CANONICAL") => {
                let (companion, data_type) = self.companion(values.first()?)?;
                *expr = unless_null(expr.clone(), companion);
                Some(data_type)
            }
            Expr::Call(function, values, _) if let Returns::Entries(key, value) = function.result => {
                let Type::Map(keys, values) = self.replace(values.first_mut()?)? else { return None };
                Some(Type::Array(Type::Struct(vec![(key.to_owned(), *keys), (value.to_owned(), *values)]).into()))
            }
            Expr::OrNull(operand) => self.replace(operand),
            Expr::Field(operand, index) => match self.replace(operand)? {
                // No conversion asks for them, and a comparison would take them for nanoseconds.
                fields if self.is_plain_field(&fields, *index) => None,
                Type::Struct(fields) => fields.into_iter().nth(*index).map(|it| it.1),
                _ => None,
            },
            Expr::Element(operand, _) | Expr::Entry(operand, _) => element(self.replace(operand)?),
            Expr::Case(branches, otherwise) => {
                self.any_of(branches.iter_mut().map(|it| &mut it.1).chain([&mut **otherwise]))
            }
            Expr::Coalesce(values) => self.any_of(values),
            Expr::Array(values) => Some(Type::Array(self.any_of(values)?.into())),
            Expr::Map(entries) => {
                Some(Type::Map(Type::String.into(), self.any_of(entries.iter_mut().skip(1).step_by(2))?.into()))
            }
            Expr::Struct(values) => self.replace_fields(values),
            Expr::Lambda(_) => self.replace_collection(expr),
            Expr::Call(function, ..) if function.name() == "ARRAY_SORT" => self.replace_collection(expr),
            Expr::Call(function, values, None) => match function.name() {
                "GREATEST" | "LEAST" => self.any_of(values).filter(is_comparable),
                "ARRAY_MIN" | "ARRAY_MAX" => element(self.replace(values.first_mut()?)?).filter(is_comparable),
                "ARRAY_CONCAT" | "ARRAY_CAT" | "MAP_UNION" => self.any_of(values).filter(is_collection),
                "CHECK_SIZE" => self.replace(values.first_mut()?),
                "ARRAY_REVERSE" | "ARRAY_SLICE" | "SLICE" | "[:]" => {
                    self.replace(values.first_mut()?).filter(is_collection)
                }
                "[]" | "ELEMENT" => element(self.replace(values.first_mut()?)?),
                "MAP_VALUES" => Some(Type::Array(element(self.replace(values.first_mut()?)?)?.into())),
                _ => None,
            },
            _ => None,
        }
    }

    fn is_plain_field(&self, fields: &Type, index: usize) -> bool {
        let known = self.outcome.integer_fields.borrow();
        let has = |is_nanos| known.iter().any(|it| (&it.0, it.1, it.2) == (fields, index, is_nanos));
        let is_plain = self.outcome.precision != Precision::Nowhere && has(false);
        // The structs of two sources can have the same type.
        self.outcome.has_inexact_key.update(|inexact| inexact || (is_plain && has(true)));
        is_plain
    }

    /// What the microseconds of a time, or of a sum of times and intervals, lack.
    pub(super) fn dropped_nanos(&self, time: &Expr) -> Option<Expr> {
        let Some(operand) = shifted_time(time) else {
            let (exact, _) = self.companion(time).filter(|it| it.1 == Type::BigInt)?;
            return Some(compute(Operator::Subtract, exact, nanos_of(time)));
        };
        let dropped = self.dropped_nanos(operand)?;
        Some(match time {
            Expr::Arithmetic(op, _, _, right) if let Some(other) = self.dropped_nanos(right) => {
                compute(*op, dropped, other)
            }
            _ => dropped,
        })
    }

    fn replace_fields(&self, values: &mut [Expr]) -> Option<Type> {
        let mut fields = Vec::new();
        for (index, value) in values.iter_mut().enumerate() {
            // No conversion asks for a boolean.
            let (companion, data_type) = self.companion(value).unwrap_or((Expr::Literal(Value::Null), Type::Boolean));
            *value = companion;
            fields.push((format!("{PARTIAL_FIELD_PREFIX}{index}"), data_type));
        }
        fields.iter().any(|it| !matches!(it.1, Type::Boolean | Type::Null)).then_some(Type::Struct(fields))
    }

    fn any_of<'e>(&self, values: impl IntoIterator<Item = &'e mut Expr>) -> Option<Type> {
        values.into_iter().try_fold(Type::Null, |common, value| either(common, self.replace(value)?))
    }

    /// The call that chooses among the companions, and its result type.
    pub(super) fn call(&self, call: &AggregateCall) -> Option<(AggregateCall, Type)> {
        let argument = call.argument.as_ref()?;
        let over =
            |(argument, data_type)| Some(AggregateCall { argument: Some(argument), ..retyped(call, data_type)? });
        let chosen = |value: &Expr, data_type: &Type| {
            let companion = self.companion(value)?;
            Some(if is_distinct(call) { pair_of((value.clone(), data_type.clone()), companion) } else { companion })
        };
        let whole =
            chosen(argument, &call.argument_type).filter(|_| !matches!(call.function, Function::SortedList { .. }));
        let call = whole.and_then(over).or_else(|| over(sorted_row(argument, &call.argument_type, &chosen)?))?;
        let result_type = call.result_type.clone();
        Some((call, result_type))
    }

    /// Like [`Row::call`], with a column as the argument.
    pub(super) fn call_over_column(&self, call: &AggregateCall, column: usize) -> Option<(AggregateCall, Type)> {
        let over = |argument| self.call(&AggregateCall { argument: Some(argument), ..call.clone() });
        over(Expr::Column(column)).or_else(|| {
            let Type::Struct(fields) = &call.argument_type else { return None };
            let values = (0..fields.len()).map(|index| Expr::Field(Expr::Column(column).into(), index));
            over(unless_null(Expr::Column(column), Expr::Struct(values.collect())))
        })
    }
}

/// The companion of a value of some type, and its type.
type Companion<'a> = &'a dyn Fn(&Expr, &Type) -> Option<(Expr, Type)>;

/// For a call such as `MAX_BY`, which orders structs that end with the value.
fn sorted_row(argument: &Expr, data_type: &Type, companion: Companion<'_>) -> Option<(Expr, Type)> {
    let (mut argument, Type::Struct(mut fields)) = (argument.clone(), data_type.clone()) else { return None };
    let row = match &mut argument {
        Expr::Case(_, row) => &mut **row,
        row => row,
    };
    let (Expr::Struct(values), (_, data_type)) = (row, fields.last_mut()?) else { return None };
    let value = values.last_mut()?;
    (*value, *data_type) = companion(value, data_type)?;
    Some((argument, Type::Struct(fields)))
}

/// An expression with `new` in place of `old`.
fn with_operand(mut expr: Expr, old: &Expr, new: &Expr) -> Expr {
    if expr == *old {
        return new.clone();
    }
    expr.for_each_child_mut(&mut |child| {
        *child = with_operand(std::mem::replace(child, Expr::Literal(Value::Null)), old, new)
    });
    expr
}

fn compute(op: Operator, left: Expr, right: Expr) -> Expr {
    Expr::Arithmetic(op, NumericType::BigInt, left.into(), right.into())
}

fn nanos_of(micros: &Expr) -> Expr {
    compute(Operator::Multiply, micros.clone(), Expr::Literal(Value::Int(1_000)))
}

/// The operand of an expression that can be a step in adding an interval to a time.
pub(super) fn shifted_time(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Arithmetic(Operator::Add | Operator::Subtract, _, time, _) => Some(time),
        Expr::Cast { operand, from, to, .. } if from.is_micros() && to.is_micros() => Some(operand),
        Expr::Call(function, values, _) => {
            values.last().filter(|_| matches!(function.name(), "TIMEADD" | "TIMESUB" | "WITH_MICROS" | "JUSTIFY_HOURS"))
        }
        _ => None,
    }
}

/// The arrays from which a function that compares elements takes those of its result.
fn element_sources(function: &str, arguments: &[Expr]) -> Option<Vec<Expr>> {
    Some(match (function, arguments) {
        ("ARRAY_DISTINCT" | "ARRAY_EXCEPT" | "ARRAY_INTERSECT" | "ARRAY_REMOVE", [array, ..]) => vec![array.clone()],
        ("ARRAY_UNION", arrays) => arrays.to_vec(),
        ("ARRAY_APPEND", [array, added]) => {
            vec![array.clone(), Expr::Array(vec![added.clone()])]
        }
        ("ARRAY_PREPEND", [added, array]) => vec![Expr::Array(vec![added.clone()]), array.clone()],
        _ => return None,
    })
}

/// Whether a call drops duplicates, which its companion must not tell apart.
fn is_distinct(call: &AggregateCall) -> bool {
    use Function::{Set, SortedList, TopKDistinct};
    matches!(call.function, Set { .. } | TopKDistinct { .. } | SortedList { is_distinct: true, .. })
}

/// The type of a companion that is one of two.
pub(super) fn either(first: Type, second: Type) -> Option<Type> {
    match (first, second) {
        (Type::Null, other) | (other, Type::Null) => Some(other),
        (first, second) => (first == second).then_some(first),
    }
}

/// The companion of an array or map is none if it is the text of the whole.
pub(super) fn is_collection(companion: &Type) -> bool {
    matches!(companion, Type::Array(_) | Type::Map(..))
}

pub(super) fn element(collection: Type) -> Option<Type> {
    if let Type::Array(item) | Type::Map(_, item) = collection { Some(*item) } else { None }
}

/// Whether companions of this type have all that a comparison of their values depends on.
fn is_comparable(data_type: &Type) -> bool {
    match data_type {
        Type::Array(item) | Type::Map(_, item) => is_comparable(item),
        Type::Struct(fields) => fields.iter().all(|it| !it.0.starts_with(PARTIAL_FIELD_PREFIX) && is_comparable(&it.1)),
        _ => true,
    }
}

/// The same call for another type of argument, if it only chooses among its arguments.
fn retyped(call: &AggregateCall, argument_type: Type) -> Option<AggregateCall> {
    use Function::{Earliest, Latest, Max, Min};
    let result_type = match call.function {
        // A pair is ordered by its value.
        Function::Set { .. } | Function::TopKDistinct { .. } => Type::Array(argument_type.clone().into()),
        _ if !is_comparable(&argument_type) && !matches!(call.function, Earliest { .. } | Latest { .. }) => {
            return None;
        }
        Function::SortedList { .. } => {
            let Type::Struct(fields) = &argument_type else { return None };
            Type::Array(fields.last()?.1.clone().into())
        }
        Min | Max | Earliest { count: None, .. } | Latest { count: None, .. } => argument_type.clone(),
        Function::Mode { .. } | Function::Attr => argument_type.clone(),
        Function::Percentile(it) if !it.is_continuous => argument_type.clone(),
        Earliest { .. } | Latest { .. } | Function::TopK { .. } => Type::Array(argument_type.clone().into()),
        _ => return None,
    };
    let function = match call.function {
        Function::Set { limit, include_nulls } => {
            Function::Set { limit: limit.saturating_add(VARIANTS_MAX), include_nulls }
        }
        Function::TopKDistinct { k } => Function::TopKDistinct { k: k.saturating_add(VARIANTS_MAX) },
        other => other,
    };
    Some(AggregateCall { function, argument_type, result_type, ..call.clone() })
}
