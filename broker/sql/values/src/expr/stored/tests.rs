use std::collections::BTreeSet;

use super::*;
use crate::decimal::Decimal;
use crate::expr::TimeFormat;
use crate::expr::function::{Function, Semantics};

fn round_trip(expr: &Expr) -> Expr {
    serde_json::from_str(&serde_json::to_string(expr).unwrap()).unwrap()
}

fn column(index: usize) -> Box<Expr> {
    Box::new(Expr::Column(index))
}

fn call(name: &str, context: CallContext) -> Expr {
    let function = function::find(name, Semantics::Flink)[0];
    Expr::Call(function, (0..function.required).map(Expr::Column).collect(), Some(Box::new(context)))
}

fn every_type() -> Type {
    use Type::{BigInt, Boolean, Bytes, Date, Double, Integer, Interval, Null, Time, Timestamp};
    let scalars = [Boolean, Integer, BigInt, Double, Type::Decimal(5, 2), Bytes, Timestamp, Date, Time, Interval, Null];
    let fields = scalars.into_iter().zip('a'..).map(|(data_type, name)| (name.to_string(), data_type));
    Type::Array(Type::string_keyed_map(Type::Struct(fields.collect())).into())
}

fn every_value() -> Value {
    let doubles = [0.1, -0.0, f64::NAN, f64::INFINITY].map(Value::Double);
    let decimals = ["-1.10", "0.00000000000000000000000000000000000001"].map(|it| Decimal::parse(it).unwrap().into());
    let others =
        [Value::Null, Value::Bool(true), Value::Int(i64::MIN), Value::string("é"), Value::Bytes([0, 255].into())];
    let entry = ("k".into(), Value::Array(doubles.into_iter().chain(decimals).collect()));
    Value::Struct(others.into_iter().chain([Value::Map([entry].into())]).collect())
}

/// One expression for each operation, and for each variant of what it contains.
fn every_operation() -> Vec<Expr> {
    use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    use NumericType::{BigInt, Double, Int32, Int64, Integer};
    use Operator::{Add, Divide, Modulo, Multiply, Subtract};
    let list = || vec![*column(1), *column(2)];
    let time = |zone, is_v1| CallContext::Time(TimeFormat::with_zone_name(Some("HH z"), Some(zone), is_v1).unwrap());
    let mut all = vec![
        Expr::Literal(every_value()),
        Expr::Negate(NumericType::Decimal(5, 2), column(0)),
        Expr::And(column(0), column(1)),
        Expr::Or(column(0), column(1)),
        Expr::Not(column(0)),
        Expr::IsNull(column(0)),
        Expr::Distinct(column(0), column(1)),
        Expr::Between(column(0), column(1), column(2)),
        Expr::In(column(0), list()),
        Expr::Case(vec![(*column(0), *column(1)), (*column(2), *column(3))], column(4)),
        Expr::Cast { operand: column(0), from: every_type(), to: Type::String, lenient: true, casts: CastRules::V1 },
        Expr::Field(column(0), 3),
        Expr::Element(column(0), column(1)),
        Expr::Entry(column(0), column(1)),
        Expr::Array(list()),
        Expr::Map(list()),
        Expr::Struct(list()),
        Expr::OrNull(column(0)),
        Expr::Coalesce(list()),
        Expr::Matches(column(0), Pattern::like("a%", None, true).unwrap()),
        call("REGEXP_EXTRACT", CallContext::Regex(Pattern::new("(a+)").unwrap())),
        call("JSON_VALUE", CallContext::Path(JsonPath::new("lax $.a[*]['b c']").unwrap())),
        call("TYPEOF", CallContext::Types(vec![Type::Date])),
        call("SQRT", CallContext::Finite),
    ];
    all.extend(["UTC", "PST", "GMT-02:30", "gmt"].map(|zone| call("FORMAT_TIMESTAMP", time(zone, zone == "UTC"))));
    let arithmetic = [(Add, Integer), (Subtract, BigInt), (Multiply, Double), (Divide, Int32), (Modulo, Int64)];
    all.extend(arithmetic.map(|(op, numeric_type)| Expr::Arithmetic(op, numeric_type, column(0), column(1))));
    all.extend([Eq, NotEq, Lt, LtEq, Gt, GtEq].map(|op| Expr::Compare(op, column(0), column(1))));
    let cast = |casts| Expr::Cast { operand: column(0), from: Type::Date, to: Type::String, lenient: false, casts };
    all.extend([CastRules::Ksql, CastRules::Flink].map(cast));
    let lambdas = [
        LambdaOp::Transform(*column(3)),
        LambdaOp::TransformMap(*column(3), *column(4)),
        LambdaOp::Filter(*column(3)),
        LambdaOp::Reduce(*column(3), *column(4)),
    ];
    all.extend(lambdas.map(|op| Expr::Lambda(Box::new(Lambda { op, collection: *column(0), captures: list() }))));
    all
}

#[test]
fn stored_expressions_keep_their_form() {
    let golden = include_str!("golden.jsonl");
    let written: String = every_operation().iter().map(|expr| serde_json::to_string(expr).unwrap() + "\n").collect();
    assert!(written == golden, "golden.jsonl differs from:\n{written}");
    let read: Vec<Expr> = golden.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(read, every_operation());
}

#[test]
fn every_overload_round_trips_and_keeps_its_id() {
    for function in function::storable() {
        let expr = Expr::Call(function, (0..function.required).map(Expr::Column).collect(), None);
        assert_eq!(round_trip(&expr), expr, "another overload has the id {}", function.id());
    }
    let ids: BTreeSet<String> = function::storable().map(Function::id).collect();
    let listed: BTreeSet<String> = include_str!("overloads.txt").lines().map(str::to_owned).collect();
    let lost: Vec<&String> = listed.difference(&ids).collect();
    assert!(lost.is_empty(), "stored plans can call {lost:?}; add an overload instead of changing one");
    let new: Vec<&str> = ids.difference(&listed).map(String::as_str).collect();
    assert!(new.is_empty(), "add to overloads.txt:\n{}\n", new.join("\n"));
}

#[test]
fn an_earlier_plan_still_rounds_an_integer_as_a_double_and_warns() {
    let round = function::with_id("All ROUND(Number, Integer)").unwrap();
    let arguments = [1_234_567_890_123_456_789, -1].map(|int| std::borrow::Cow::Owned(Value::Int(int)));
    let (result, overflows) = crate::overflow::watch(|| round.value(None, &arguments).unwrap());
    assert_eq!((result, overflows.has_wrapped), (Value::Int(1_234_567_890_123_456_768), true));
}

#[test]
fn an_expression_can_be_deeper_than_json() {
    let deep = (0..200).fold(Expr::Column(0), |left, _| Expr::And(left.into(), column(1)));
    assert_eq!(round_trip(&deep), deep);
}

#[test]
fn a_damaged_expression_is_an_error() {
    for (text, reason) in [
        ("[]", "operands"),
        (r#"[["Not",1]]"#, "operands"),
        (r#"[[{"Column":0},0],["And",1]]"#, "operands"),
        (r#"[[{"Column":0},0],[{"Column":0},0]]"#, "operands"),
        (r#"[[{"Column":0},0],[{"Column":0},1]]"#, "operands"),
        (r#"[[{"Call":["All ABS(Number)",null]},0]]"#, "operands"),
        (r#"[[{"Call":["All LATER()",null]},0]]"#, "no function All LATER()"),
        (r#"[[{"Column":0},0],[{"Matches":"("},1]]"#, "not a regular expression"),
        (r#"[[{"Literal":{"Decimal":"1x"}},0]]"#, "not a decimal"),
    ] {
        let error = serde_json::from_str::<Expr>(text).unwrap_err().to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }
}
