//! Typed expressions over one row.
//!
//! Expressions are evaluated row by row, because a failure rejects only its own row. They depend
//! only on the row: not on a clock, random numbers or a locale, and only on time zones that the
//! statement names.

mod cast;
mod display;
mod error;
mod eval;
mod failures;
pub mod function;
pub(crate) mod json;
mod lambda;
pub mod operations;
mod pattern;
mod stored;
pub mod time;

pub use cast::{CastRules, cast, format_value};
pub use cast::{format_double, parse_bool, shorten};
pub use error::{Diagnosis, ErrorClass, EvalError};
pub use failures::SuppressedFailures;
pub use function::{CallContext, Function};
pub use json::JsonPath;
pub use lambda::{Lambda, LambdaOp};
pub use pattern::{Pattern, memory as pattern_memory};
pub use time::Format as TimeFormat;

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::value::{Type, Value};

/// A compiled expression: columns are indexes into the row, functions are resolved, and types are
/// checked.
#[derive(Debug, Clone, PartialEq)]
pub enum Expr {
    /// The row's value at this index.
    Column(usize),
    /// A column of an enclosing query. The planner replaces it, so it is never evaluated or stored.
    Outer {
        /// The nesting depth of that query.
        level: usize,
        /// The index in that query's row.
        column: usize,
    },
    /// A constant.
    Literal(Value),
    /// `-x`.
    Negate(NumericType, Box<Expr>),
    /// An arithmetic operation, such as `x + y`, on two values of one numeric kind.
    Arithmetic(Operator, NumericType, Box<Expr>, Box<Expr>),
    /// A comparison, such as `x = y`, of two values of one type.
    Compare(Comparison, Box<Expr>, Box<Expr>),
    /// `x AND y`.
    And(Box<Expr>, Box<Expr>),
    /// `x OR y`.
    Or(Box<Expr>, Box<Expr>),
    /// `NOT x`.
    Not(Box<Expr>),
    /// `x IS NULL`.
    IsNull(Box<Expr>),
    /// `x IS DISTINCT FROM y`.
    Distinct(Box<Expr>, Box<Expr>),
    /// `x BETWEEN low AND high`.
    Between(Box<Expr>, Box<Expr>, Box<Expr>),
    /// `x IN (...)`.
    In(Box<Expr>, Vec<Expr>),
    /// `CASE WHEN condition THEN value ... ELSE value END`.
    Case(Vec<(Expr, Expr)>, Box<Expr>),
    /// `CAST(x AS type)` or `TRY_CAST(x AS type)`.
    Cast {
        /// The operand.
        operand: Box<Expr>,
        /// The source type.
        from: Type,
        /// The target type.
        to: Type,
        /// Whether this is `TRY_CAST`, for which a failure yields null.
        lenient: bool,
        /// The cast rules to apply.
        casts: CastRules,
    },
    /// A struct's field, by index.
    Field(Box<Expr>, usize),
    /// An array element by its 1-based position, counted from the end if negative; null if there is
    /// none.
    Element(Box<Expr>, Box<Expr>),
    /// A map's value for a key; null if there is none.
    Entry(Box<Expr>, Box<Expr>),
    /// `ARRAY[...]`.
    Array(Vec<Expr>),
    /// `MAP(...)`: alternating string keys and values. For duplicate keys the last one wins.
    Map(Vec<Expr>),
    /// `STRUCT(...)`, `ROW(...)`.
    Struct(Vec<Expr>),
    /// Turns a failure into null, as in ksqlDB.
    OrNull(Box<Expr>),
    /// The first non-null value.
    Coalesce(Vec<Expr>),
    /// A scalar function call: the function, its arguments, and what was prepared for the call at
    /// compile time. The result is null if an argument is null, unless the function takes nulls.
    Call(&'static Function, Vec<Expr>, Option<Box<CallContext>>),
    /// A call of a function that takes a lambda.
    Lambda(Box<Lambda>),
    /// `LIKE`: whether the string matches.
    Matches(Box<Expr>, Pattern),
}

/// The numeric type of an arithmetic operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NumericType {
    /// 32 bits; overflow is an error.
    Integer,
    /// 64 bits; overflow is an error. Also used for times and intervals.
    BigInt,
    /// Doubles; a result is never infinite or NaN.
    Double,
    /// 32 bits; overflow wraps around, as in Java.
    Int32,
    /// 64 bits; overflow wraps around, as in Java.
    Int64,
    /// Decimals; the result has this precision and scale, or is null on overflow.
    Decimal(u8, u8),
    /// Decimals; the result has this precision and scale, and overflow is an error.
    CheckedDecimal(u8, u8),
    /// Doubles; overflow is an error, but an operand can be infinite or NaN.
    CheckedDouble,
}

/// An operator between two numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Modulo,
}

impl Operator {
    fn symbol(self) -> char {
        match self {
            Operator::Add => '+',
            Operator::Subtract => '-',
            Operator::Multiply => '*',
            Operator::Divide => '/',
            Operator::Modulo => '%',
        }
    }
}

/// A comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// `=`
    Eq,
    /// `<>`
    NotEq,
    /// `<`
    Lt,
    /// `<=`
    LtEq,
    /// `>`
    Gt,
    /// `>=`
    GtEq,
}

impl Comparison {
    /// Whether the comparison is true for operands in this order.
    #[inline]
    pub fn accepts(self, order: Ordering) -> bool {
        match self {
            Comparison::Eq => order.is_eq(),
            Comparison::NotEq => order.is_ne(),
            Comparison::Lt => order.is_lt(),
            Comparison::LtEq => order.is_le(),
            Comparison::Gt => order.is_gt(),
            Comparison::GtEq => order.is_ge(),
        }
    }
}

impl Expr {
    /// Calls `visit` for each direct operand.
    pub fn for_each_child<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        match self {
            Expr::Column(_) | Expr::Outer { .. } | Expr::Literal(_) => {}
            Expr::Negate(_, operand) | Expr::Not(operand) | Expr::IsNull(operand) | Expr::OrNull(operand) => {
                visit(operand)
            }
            Expr::Cast { operand, .. } | Expr::Field(operand, _) | Expr::Matches(operand, _) => visit(operand),
            Expr::Arithmetic(_, _, a, b) | Expr::Compare(_, a, b) | Expr::And(a, b) | Expr::Or(a, b) => {
                visit(a);
                visit(b);
            }
            Expr::Distinct(a, b) | Expr::Element(a, b) | Expr::Entry(a, b) => {
                visit(a);
                visit(b);
            }
            Expr::Between(a, b, c) => {
                visit(a);
                visit(b);
                visit(c);
            }
            Expr::In(operand, list) => {
                visit(operand);
                list.iter().for_each(visit);
            }
            Expr::Array(list) | Expr::Map(list) | Expr::Struct(list) => list.iter().for_each(visit),
            Expr::Coalesce(list) | Expr::Call(_, list, _) => list.iter().for_each(visit),
            Expr::Lambda(lambda) => lambda.operands().for_each(visit),
            Expr::Case(branches, otherwise) => {
                for (condition, value) in branches {
                    visit(condition);
                    visit(value);
                }
                visit(otherwise);
            }
        }
    }

    /// Calls `visit` for each direct operand.
    pub fn for_each_child_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        match self {
            Expr::Column(_) | Expr::Outer { .. } | Expr::Literal(_) => {}
            Expr::Negate(_, operand) | Expr::Not(operand) | Expr::IsNull(operand) | Expr::OrNull(operand) => {
                visit(operand)
            }
            Expr::Cast { operand, .. } | Expr::Field(operand, _) | Expr::Matches(operand, _) => visit(operand),
            Expr::Arithmetic(_, _, a, b) | Expr::Compare(_, a, b) | Expr::And(a, b) | Expr::Or(a, b) => {
                visit(a);
                visit(b);
            }
            Expr::Distinct(a, b) | Expr::Element(a, b) | Expr::Entry(a, b) => {
                visit(a);
                visit(b);
            }
            Expr::Between(a, b, c) => {
                visit(a);
                visit(b);
                visit(c);
            }
            Expr::In(operand, list) => {
                visit(operand);
                list.iter_mut().for_each(visit);
            }
            Expr::Array(list) | Expr::Map(list) | Expr::Struct(list) => list.iter_mut().for_each(visit),
            Expr::Coalesce(list) | Expr::Call(_, list, _) => list.iter_mut().for_each(visit),
            Expr::Lambda(lambda) => lambda.operands_mut().for_each(visit),
            Expr::Case(branches, otherwise) => {
                for (condition, value) in branches {
                    visit(condition);
                    visit(value);
                }
                visit(otherwise);
            }
        }
    }

    /// Calls `visit` with the index of each referenced column.
    pub fn for_each_column(&self, visit: &mut dyn FnMut(usize)) {
        if let Expr::Column(index) = self {
            visit(*index);
        }
        self.for_each_child(&mut |child| child.for_each_column(visit));
    }

    /// Renumbers the column references: `new_index` maps each old index to the new one.
    pub fn map_columns(&mut self, new_index: &dyn Fn(usize) -> usize) {
        if let Expr::Column(index) = self {
            *index = new_index(*index);
        }
        self.for_each_child_mut(&mut |child| child.map_columns(new_index));
    }

    /// Whether the expression references no columns.
    pub fn is_constant(&self) -> bool {
        let mut constant = !matches!(self, Expr::Column(_) | Expr::Outer { .. });
        self.for_each_child(&mut |child| constant = constant && child.is_constant());
        constant
    }
}

#[cfg(test)]
mod tests;
