//! Renders an expression for `EXPLAIN`. The text resembles SQL, but is not meant to be parsed.

use super::{Comparison, Expr, Lambda, LambdaOp, format_value};
use crate::value::{Type, Value};

/// How tightly an expression binds its operands, from the weakest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Or,
    And,
    Not,
    Predicate,
    Sum,
    Product,
    Atom,
}

impl Expr {
    /// The expression as text, with `names` for its columns. A column without a name is `$` and its
    /// index. Struct fields are numbered from 1; see [`Expr::display_typed`].
    pub fn display(&self, names: &[String]) -> String {
        let columns: Vec<(String, Type)> = names.iter().map(|name| (name.clone(), Type::Null)).collect();
        self.display_typed(&columns)
    }

    /// Like [`Expr::display`], but takes the names of struct fields from the columns' types.
    pub fn display_typed(&self, columns: &[(String, Type)]) -> String {
        Columns(columns).text(self)
    }
}

#[derive(Clone, Copy)]
struct Columns<'a>(&'a [(String, Type)]);

impl<'a> Columns<'a> {
    fn text(self, expr: &Expr) -> String {
        use Precedence::{And, Atom, Not, Or, Product, Sum};
        match expr {
            Expr::Column(index) => self.0.get(*index).map_or_else(|| format!("${index}"), |(name, _)| name.clone()),
            Expr::Outer { level, column } => format!("${level}.{column}"),
            Expr::Literal(value) => literal(value),
            Expr::Negate(_, operand) => format!("-{}", self.operand(operand, Atom)),
            Expr::Arithmetic(op, _, left, right) => {
                let (own, tighter) = if precedence(expr) == Sum { (Sum, Product) } else { (Product, Atom) };
                format!("{} {} {}", self.operand(left, own), op.symbol(), self.operand(right, tighter))
            }
            Expr::Compare(op, left, right) => self.infix(left, comparison_symbol(*op), right, Sum),
            Expr::And(left, right) => self.infix(left, "AND", right, And),
            Expr::Or(left, right) => self.infix(left, "OR", right, Or),
            Expr::Not(operand) => match &**operand {
                Expr::IsNull(operand) => format!("{} IS NOT NULL", self.operand(operand, Sum)),
                _ => format!("NOT {}", self.operand(operand, Not)),
            },
            Expr::IsNull(operand) => format!("{} IS NULL", self.operand(operand, Sum)),
            Expr::Distinct(left, right) => self.infix(left, "IS DISTINCT FROM", right, Sum),
            Expr::Between(operand, low, high) => {
                format!("{} BETWEEN {}", self.operand(operand, Sum), self.infix(low, "AND", high, Sum))
            }
            Expr::In(operand, list) => format!("{} IN ({})", self.operand(operand, Sum), self.list(list)),
            Expr::Case(branches, otherwise) => {
                let branch =
                    |(when, then): &(Expr, Expr)| format!("WHEN {} THEN {} ", self.text(when), self.text(then));
                format!("CASE {}ELSE {} END", branches.iter().map(branch).collect::<String>(), self.text(otherwise))
            }
            Expr::Cast { operand, to, lenient, .. } => {
                format!("{}CAST({} AS {to})", if *lenient { "TRY_" } else { "" }, self.text(operand))
            }
            Expr::Field(operand, index) => {
                let name = self.field(operand, *index).map_or_else(|| (index + 1).to_string(), |field| field.0.clone());
                format!("{}.{name}", self.operand(operand, Atom))
            }
            Expr::Element(operand, key) | Expr::Entry(operand, key) => {
                format!("{}[{}]", self.operand(operand, Atom), self.text(key))
            }
            Expr::Array(list) => format!("ARRAY[{}]", self.list(list)),
            Expr::Map(list) => format!("MAP[{}]", self.list(list)),
            Expr::Struct(list) => format!("ROW({})", self.list(list)),
            // The dialect implies it, and the statement does not spell it out.
            Expr::OrNull(operand) => self.text(operand),
            Expr::Coalesce(list) => format!("COALESCE({})", self.list(list)),
            Expr::Call(function, arguments, _) if function.is_comparison_key() => self.text(&arguments[0]),
            Expr::Call(_, arguments, Some(context)) if let super::CallContext::Closure(closure) = &**context => {
                format!("{}({})", closure.name, self.list(arguments))
            }
            Expr::Call(function, arguments, _) => format!("{}({})", function.name(), self.list(arguments)),
            Expr::Lambda(lambda) => self.lambda(lambda),
            Expr::Matches(operand, pattern) => {
                format!("REGEXP({}, {})", self.text(operand), quote(pattern.regex().as_str()))
            }
        }
    }

    /// An operand, in parentheses if it binds less tightly than `min`.
    fn operand(self, expr: &Expr, min: Precedence) -> String {
        if precedence(expr) < min { format!("({})", self.text(expr)) } else { self.text(expr) }
    }

    fn infix(self, left: &Expr, symbol: &str, right: &Expr, min: Precedence) -> String {
        format!("{} {symbol} {}", self.operand(left, min), self.operand(right, min))
    }

    fn list(self, list: &[Expr]) -> String {
        list.iter().map(|expr| self.text(expr)).collect::<Vec<_>>().join(", ")
    }

    /// The name and type of a field, if the struct is a column or a part of one.
    fn field(self, expr: &Expr, index: usize) -> Option<&'a (String, Type)> {
        if let Type::Struct(fields) = self.type_of(expr)? { fields.get(index) } else { None }
    }

    fn type_of(self, expr: &Expr) -> Option<&'a Type> {
        match expr {
            Expr::Column(index) => self.0.get(*index).map(|(_, data_type)| data_type),
            Expr::Field(operand, index) => self.field(operand, *index).map(|(_, data_type)| data_type),
            Expr::Element(operand, _) | Expr::Entry(operand, _) => match self.type_of(operand)? {
                Type::Array(item) | Type::Map(_, item) => Some(item),
                _ => None,
            },
            Expr::OrNull(operand) => self.type_of(operand),
            _ => None,
        }
    }

    /// A lambda's body refers to its parameters, and then to its captures, by index.
    fn lambda(self, lambda: &Lambda) -> String {
        let body = |expr| Columns(&[]).text(expr);
        let (name, arguments) = match &lambda.op {
            LambdaOp::Transform(item) => ("TRANSFORM", format!("=> {}", body(item))),
            LambdaOp::TransformMap(key, value) => ("TRANSFORM", format!("=> {}, => {}", body(key), body(value))),
            LambdaOp::Filter(predicate) => ("FILTER", format!("=> {}", body(predicate))),
            LambdaOp::Reduce(state, next) => ("REDUCE", format!("{}, => {}", self.text(state), body(next))),
        };
        let using = if lambda.captures.is_empty() { "" } else { " USING " };
        format!("{name}({}, {arguments}{using}{})", self.text(&lambda.collection), self.list(&lambda.captures))
    }
}

fn precedence(expr: &Expr) -> Precedence {
    match expr {
        Expr::Or(..) => Precedence::Or,
        Expr::And(..) => Precedence::And,
        Expr::Not(_) => Precedence::Not,
        Expr::Compare(..) | Expr::IsNull(_) | Expr::Distinct(..) | Expr::Between(..) | Expr::In(..) => {
            Precedence::Predicate
        }
        Expr::Arithmetic(super::Operator::Add | super::Operator::Subtract, ..) => Precedence::Sum,
        Expr::Arithmetic(..) | Expr::Negate(..) => Precedence::Product,
        Expr::OrNull(operand) => precedence(operand),
        _ => Precedence::Atom,
    }
}

fn comparison_symbol(op: Comparison) -> &'static str {
    match op {
        Comparison::Eq => "=",
        Comparison::NotEq => "<>",
        Comparison::Lt => "<",
        Comparison::LtEq => "<=",
        Comparison::Gt => ">",
        Comparison::GtEq => ">=",
    }
}

/// A literal has no type, so a time appears as its number.
fn literal(value: &Value) -> String {
    let list = |values: &[Value]| values.iter().map(literal).collect::<Vec<_>>().join(", ");
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Bool(bool) => bool.to_string().to_uppercase(),
        Value::Int(_) | Value::Decimal(..) => format_value(value, &Type::Null),
        Value::Double(double) => super::format_double(*double),
        Value::String(text) => quote(text),
        Value::Bytes(bytes) => format!("X'{}'", bytes.iter().map(|byte| format!("{byte:02X}")).collect::<String>()),
        Value::Array(values) => format!("ARRAY[{}]", list(values)),
        Value::Struct(values) => format!("ROW({})", list(values)),
        Value::Map(entries) => {
            let entries = entries.iter().map(|(key, value)| format!("{}, {}", quote(key), literal(value)));
            format!("MAP[{}]", entries.collect::<Vec<_>>().join(", "))
        }
    }
}

fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::expr::{NumericType, Operator};

    #[test]
    fn parentheses_appear_only_where_needed() {
        let column = |index| Box::new(Expr::Column(index));
        let arithmetic = |op, left, right| Box::new(Expr::Arithmetic(op, NumericType::Int64, left, right));
        let difference = || arithmetic(Operator::Subtract, column(0), Box::new(Expr::Field(column(1), 0)));
        let left = arithmetic(Operator::Subtract, difference(), difference());
        let right = arithmetic(Operator::Multiply, Box::new(Expr::OrNull(difference())), column(2));
        let is_listed = Expr::In(column(0), vec![Expr::Literal(Value::string("it's")), Expr::Literal(Value::Null)]);
        let either = Expr::Or(is_listed.into(), Expr::Not(Expr::IsNull(column(0)).into()).into());
        let expr = Expr::And(Expr::Compare(Comparison::LtEq, left, right).into(), either.into());
        let text = "a - s.x - (a - s.x) <= (a - s.x) * $2 AND (a IN ('it''s', NULL) OR a IS NOT NULL)";
        let columns = [("a".into(), Type::BigInt), ("s".into(), Type::Struct(vec![("x".into(), Type::BigInt)]))];
        assert_eq!(expr.display_typed(&columns), text);
        assert_eq!(expr.display(&["a".into(), "s".into()]), text.replace(".x", ".1"));
    }
}
