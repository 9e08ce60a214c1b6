//! PostgreSQL's types within an expression.
//!
//! A plan has no `smallint`, `real` or `char(n)`, and no `numeric` whose scale differs by row. Such
//! a value is wrapped in a call that gives it the nearest type of a plan. The next operation
//! recognizes that call, and continues with the original.

use crate::compile::coerce::precision_and_scale;
use crate::compile::scope::TypedExpr;
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::function::postgresql::NUMERIC;
use leat_values::expr::function::postgresql::operator::{CAST, CHAR, FIXED_SCALE, REAL, REAL_TO_TEXT, SMALLINT};
use leat_values::expr::{CallContext, CastRules, Expr, Function};
use leat_values::guard;
use leat_values::value::{Type, Value};

/// The scale of a column of numbers that can have any scale.
pub(in crate::compile) const WIDE_SCALE: u8 = 20;

/// A constant that needs more memory is not computed at compile time.
const CONSTANT_BYTES_MAX: usize = 64 << 10;

/// A number converts implicitly to the numeric kinds after its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// `NULL` or a string literal, which takes its type from its context.
    Unknown,
    SmallInt,
    Integer,
    BigInt,
    Numeric,
    Real,
    Double,
    Char,
    Text,
    Other,
}

impl Kind {
    pub(super) fn of(data_type: &Type) -> Kind {
        match data_type {
            Type::Null => Kind::Unknown,
            Type::Integer => Kind::Integer,
            Type::BigInt => Kind::BigInt,
            Type::Decimal(..) => Kind::Numeric,
            Type::Double => Kind::Double,
            Type::String => Kind::Text,
            _ => Kind::Other,
        }
    }

    pub(super) fn data_type(self) -> Type {
        match self {
            Kind::SmallInt | Kind::Integer => Type::Integer,
            Kind::BigInt => Type::BigInt,
            Kind::Numeric => NUMERIC,
            Kind::Real | Kind::Double => Type::Double,
            Kind::Char | Kind::Text => Type::String,
            Kind::Unknown | Kind::Other => Type::Null,
        }
    }

    pub(super) fn is_integer(self) -> bool {
        (Kind::SmallInt..=Kind::BigInt).contains(&self)
    }

    pub(super) fn is_number(self) -> bool {
        (Kind::SmallInt..=Kind::Double).contains(&self)
    }

    pub(super) fn is_string(self) -> bool {
        matches!(self, Kind::Char | Kind::Text)
    }
}

/// How the scale of a `numeric` relates to that of its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// They are equal.
    Fixed,
    /// Each value has its own, which is at most that of the type unless that is [`WIDE_SCALE`].
    Varying,
    /// It varied, but the value has been stored in a column since, so its text is not known.
    Padded,
}

#[derive(Debug, Clone)]
pub(super) struct Operand {
    pub(super) expr: Expr,
    pub(super) data_type: Type,
    pub(super) kind: Kind,
    pub(super) scale: Scale,
}

impl From<TypedExpr> for Operand {
    fn from(TypedExpr { expr, data_type }: TypedExpr) -> Operand {
        let kind = apparent_kind(&expr, &data_type);
        let (expr, scale) = match expr {
            Expr::Call(function, mut arguments, _) if *function == FIXED_SCALE => (arguments.remove(0), Scale::Varying),
            Expr::Call(function, mut arguments, _) if *function == CHAR => (arguments.remove(0), Scale::Fixed),
            Expr::Literal(_) => (expr, Scale::Fixed),
            _ if data_type == Type::Decimal(DIGITS_MAX, WIDE_SCALE) => (expr, Scale::Padded),
            _ => (expr, Scale::Fixed),
        };
        Operand { expr, data_type, kind, scale }
    }
}

/// The original of a value that is wrapped in a call for its type.
pub(in crate::compile) fn wrapped_mut(expr: &mut Expr) -> Option<&mut Expr> {
    let Expr::Call(function, arguments, _) = expr else { return None };
    arguments.first_mut().filter(|_| [&FIXED_SCALE, &CHAR, &SMALLINT, &REAL].contains(&*function))
}

fn apparent_kind(expr: &Expr, data_type: &Type) -> Kind {
    match (expr, data_type) {
        (Expr::Literal(Value::String(_)), Type::String) => Kind::Unknown,
        (Expr::Call(function, ..), Type::Integer) if **function == SMALLINT => Kind::SmallInt,
        (Expr::Call(function, ..), _) if **function == REAL => Kind::Real,
        (Expr::Call(function, ..), _) if **function == CHAR => Kind::Char,
        _ => Kind::of(data_type),
    }
}

impl Operand {
    pub(super) fn new(expr: Expr, data_type: Type) -> Operand {
        Operand { expr, kind: Kind::of(&data_type), data_type, scale: Scale::Fixed }
    }

    /// A `numeric` of varying scale. A constant gets the type of its value instead.
    pub(super) fn varying(expr: Expr, scale_max: u8) -> Operand {
        if let Some(decimal) = constant(&expr).and_then(|value| value.as_decimal()) {
            return Operand::new(Expr::Literal(decimal.into()), Type::Decimal(decimal.precision(), decimal.scale()));
        }
        Operand { scale: Scale::Varying, ..Operand::new(expr, Type::Decimal(DIGITS_MAX, scale_max.min(WIDE_SCALE))) }
    }

    /// A `numeric` that is computed from a [`Scale::Padded`] one.
    pub(super) fn padded(expr: Expr) -> Operand {
        let data_type = Type::Decimal(DIGITS_MAX, WIDE_SCALE);
        Operand { scale: Scale::Padded, ..Operand::new(opaque(fixed(expr, WIDE_SCALE), &data_type), data_type) }
    }

    /// The scale of its type.
    pub(super) fn places(&self) -> u8 {
        precision_and_scale(&self.data_type).map_or(0, |(_, scale)| scale)
    }

    /// The type of what its expression evaluates to.
    pub(super) fn value_type(&self) -> Type {
        if self.scale == Scale::Varying { NUMERIC } else { self.data_type.clone() }
    }

    pub(super) fn type_name(&self) -> String {
        match self.kind {
            Kind::SmallInt | Kind::Numeric | Kind::Real | Kind::Char => format!("{:?}", self.kind).to_uppercase(),
            _ => self.data_type.to_string(),
        }
    }

    pub(super) fn into_typed(self) -> TypedExpr {
        let places = self.places();
        let expr = match self.kind {
            _ if self.scale == Scale::Varying => fixed(self.expr, places),
            Kind::Char => apply(&CHAR, self.expr),
            kind if kind == apparent_kind(&self.expr, &self.data_type) => self.expr,
            Kind::SmallInt => apply(&SMALLINT, self.expr),
            Kind::Real => apply(&REAL, self.expr),
            _ => opaque(self.expr, &self.data_type),
        };
        TypedExpr::new(expr, self.data_type)
    }
}

/// Types an expression whose value is a `numeric` of any scale.
pub(in crate::compile) fn numeric(expr: Expr) -> TypedExpr {
    Operand::varying(expr, WIDE_SCALE).into_typed()
}

/// A result column as a client sees it: `char(n)` with its padding, and `real` with its own digits.
pub(in crate::compile) fn displayed(expr: Expr) -> Expr {
    match expr {
        Expr::Call(function, mut arguments, _) if *function == CHAR => arguments.remove(0),
        Expr::Call(function, ..) if *function == REAL => {
            typed_call(&CAST, vec![apply(&REAL_TO_TEXT, expr)], vec![Type::String, Type::Double])
        }
        _ => expr,
    }
}

/// Keeps an expression from being taken for a literal or a wrapper. It costs nothing at run time.
pub(super) fn opaque(expr: Expr, data_type: &Type) -> Expr {
    Expr::Cast {
        operand: expr.into(),
        from: data_type.clone(),
        to: data_type.clone(),
        lenient: false,
        casts: CastRules::V1,
    }
}

pub(super) fn fixed(expr: Expr, scale: u8) -> Expr {
    Expr::Call(&FIXED_SCALE, vec![expr, Expr::Literal(Value::Int(scale.into()))], None)
}

pub(super) fn apply(function: &'static Function, argument: Expr) -> Expr {
    Expr::Call(function, vec![argument], None)
}

pub(super) fn typed_call(function: &'static Function, arguments: Vec<Expr>, types: Vec<Type>) -> Expr {
    Expr::Call(function, arguments, Some(Box::new(CallContext::Types(types))))
}

pub(super) fn integer(int: i64) -> Operand {
    Operand::new(Expr::Literal(Value::Int(int)), Type::Integer)
}

/// The value of a constant, unless it fails: that is an error only for the rows that reach it.
pub(in crate::compile) fn constant(expr: &Expr) -> Option<Value> {
    let evaluate = || guard::run_with_limit(CONSTANT_BYTES_MAX, || expr.eval(&[]).map(|value| value.into_owned()));
    expr.is_constant().then(evaluate)?.ok()?.ok()
}
