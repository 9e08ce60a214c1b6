use leat_rows::codec::put_value;
use leat_rows::{Batch, Meta};
use leat_samples::Samples;
use leat_values::expr::function::{self, Semantics};
use leat_values::expr::{CastRules, Comparison, Lambda, LambdaOp, NumericType, Operator, Pattern};
use leat_values::value::{Type, Value};

use super::*;

const SCALARS: [Type; 7] =
    [Type::Boolean, Type::Integer, Type::BigInt, Type::Double, Type::Decimal(6, 2), Type::String, Type::Bytes];

/// Generates well-typed expressions, and the columns that they use.
struct Generator {
    samples: Samples,
    columns: Vec<Type>,
}

impl Generator {
    fn expr(&mut self, of: &Type, depth: usize) -> Expr {
        let Some(depth) = depth.checked_sub(1) else { return self.leaf(of) };
        let boxed = |this: &mut Generator, of: &Type| Box::new(this.expr(of, depth));
        match self.samples.below(14) {
            0 => self.leaf(of),
            1 => Expr::Case(vec![(self.expr(&Type::Boolean, depth), self.expr(of, depth))], boxed(self, of)),
            2 => Expr::Coalesce(self.list(of, depth)),
            3 => Expr::OrNull(boxed(self, of)),
            4 | 5 => {
                let fields = vec![("a".into(), self.samples.data_type(1)), ("b".into(), of.clone())];
                Expr::Field(boxed(self, &Type::Struct(fields)), 1)
            }
            6 => Expr::Element(boxed(self, &Type::Array(of.clone().into())), boxed(self, &Type::Integer)),
            7 => Expr::Entry(boxed(self, &Type::string_keyed_map(of.clone())), boxed(self, &Type::String)),
            8 if SCALARS.contains(of) => {
                let casts = self.samples.pick(&[CastRules::V1, CastRules::Ksql, CastRules::Flink]);
                let from = Some(self.samples.pick(&SCALARS)).filter(|from| casts.can_cast(from, of));
                let (from, lenient) = (from.unwrap_or(Type::String), self.samples.one_in(2));
                Expr::Cast { operand: boxed(self, &from), from, to: of.clone(), lenient, casts }
            }
            _ => self.operation(of, depth),
        }
    }

    fn leaf(&mut self, of: &Type) -> Expr {
        if self.samples.one_in(3) {
            return Expr::Literal(self.samples.value(of));
        }
        let known = self.columns.iter().position(|column| column == of).filter(|_| self.samples.one_in(2));
        Expr::Column(known.unwrap_or_else(|| {
            self.columns.push(of.clone());
            self.columns.len() - 1
        }))
    }

    fn list(&mut self, of: &Type, depth: usize) -> Vec<Expr> {
        (0..=self.samples.below(5)).map(|_| self.expr(of, depth)).collect()
    }

    fn operation(&mut self, of: &Type, depth: usize) -> Expr {
        use Operator::{Add, Divide, Modulo, Multiply, Subtract};
        let numeric_type = match of {
            Type::Integer => self.samples.pick(&[NumericType::Integer, NumericType::Int32]),
            Type::BigInt if self.samples.one_in(3) => return self.call("MOD", &[Type::BigInt, Type::BigInt], depth),
            Type::BigInt => self.samples.pick(&[NumericType::BigInt, NumericType::Int64]),
            Type::Double => NumericType::Double,
            Type::Decimal(precision, scale) => NumericType::Decimal(*precision, *scale),
            Type::Boolean => return self.predicate(depth),
            Type::String => {
                return match self.samples.below(3) {
                    0 => self.call("LOWER", &[Type::String], depth),
                    1 => self.call("SPLIT_INDEX", &[Type::String, Type::String, Type::Integer], depth),
                    _ => self.call("GREATEST", &[const { Type::String }; 5], depth),
                };
            }
            Type::Array(item) if self.samples.one_in(2) => return Expr::Array(self.list(item, depth)),
            Type::Array(item) => {
                let op = LambdaOp::Transform(Expr::Coalesce(vec![Expr::Column(0), Expr::Column(1)]));
                let (collection, captures) = (self.expr(of, depth), vec![self.expr(item, depth)]);
                return Expr::Lambda(Box::new(Lambda { op, collection, captures }));
            }
            Type::Map(_, item) => return Expr::Map(vec![self.expr(&Type::String, depth), self.expr(item, depth)]),
            Type::Struct(fields) => return Expr::Struct(fields.iter().map(|(_, it)| self.expr(it, depth)).collect()),
            _ => return self.leaf(of),
        };
        let (op, left) = (self.samples.pick(&[Add, Subtract, Multiply, Divide, Modulo]), self.expr(of, depth).into());
        match self.samples.one_in(5) {
            true => Expr::Negate(numeric_type, left),
            false => Expr::Arithmetic(op, numeric_type, left, self.expr(of, depth).into()),
        }
    }

    fn call(&mut self, name: &str, types: &[Type], depth: usize) -> Expr {
        let arguments = types.iter().map(|of| self.expr(of, depth)).collect();
        Expr::Call(function::find(name, Semantics::All)[0], arguments, None)
    }

    fn predicate(&mut self, depth: usize) -> Expr {
        use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let of = if self.samples.one_in(6) { self.samples.data_type(1) } else { self.samples.pick(&SCALARS) };
        let (kind, op) = (self.samples.below(10), self.samples.pick(&[Eq, NotEq, Lt, LtEq, Gt, GtEq]));
        let mut boxed = |of: &Type| Box::new(self.expr(of, depth));
        match kind {
            0 => Expr::And(boxed(&Type::Boolean), boxed(&Type::Boolean)),
            1 => Expr::Or(boxed(&Type::Boolean), boxed(&Type::Boolean)),
            2 => Expr::Not(boxed(&Type::Boolean)),
            3 => Expr::IsNull(boxed(&of)),
            4 => Expr::Distinct(boxed(&of), boxed(&of)),
            5 => Expr::Between(boxed(&of), boxed(&of), boxed(&of)),
            6 => Expr::In(boxed(&of), self.list(&of, depth)),
            7 => Expr::Matches(boxed(&Type::String), Pattern::new("a").unwrap()),
            _ => Expr::Compare(op, boxed(&of), boxed(&of)),
        }
    }
}

#[test]
fn results_and_failures_equal_those_of_expressions() {
    for seed in leat_tests::tier::seeds(16_000) {
        let mut generator = Generator { samples: Samples(seed), columns: Vec::new() };
        let of = if seed % 2 == 0 { Type::Boolean } else { generator.samples.data_type(1) };
        let expr = generator.expr(&of, 3);
        let (evaluator, failures) = (Evaluator::new(&expr), SuppressedFailures::default());
        for _ in 0..4 {
            let values: Vec<Value> = generator.columns.iter().map(|of| generator.samples.value(of)).collect();
            let batch = leat_samples::batch_of(&values);
            let (row, _) = batch.get(0).unwrap();
            let (expected, has_failed) =
                (expr.eval_with(&values, &failures).map(|it| it.into_owned()), failures.take());
            let int = expected.clone().map(|value| value.as_int());
            let actual = (evaluator.int(row, &failures), failures.take());
            assert_eq!(actual, (int, has_failed), "seed {seed}: {expr:?} of {values:?}");

            let is_true = expected.clone().map(|value| value == Value::Bool(true));
            assert_eq!((evaluator.is_true(row, &failures), failures.take()), (is_true, has_failed), "seed {seed}");

            let (mut field, mut expected_field) = (Vec::new(), Vec::new());
            let written = evaluator.write(row, &failures, &mut field).map(|()| field);
            let expected = expected.map(|value| put_value(&mut expected_field, &value)).map(|()| expected_field);
            assert_eq!((written, failures.take()), (expected, has_failed), "seed {seed}");
        }
    }
}

#[test]
fn a_constant_is_folded_unless_it_fails() {
    let int = |int| Box::new(Expr::Literal(Value::Int(int)));
    let quotient = |divisor| Expr::Arithmetic(Operator::Divide, NumericType::Int64, int(6), int(divisor));
    assert!(matches!(Evaluator::new(&quotient(2)).node, Node::Constant(Value::Int(3))));
    assert!(matches!(Evaluator::new(&quotient(0)).node, Node::Arithmetic(..)));
    assert!(matches!(Evaluator::new(&Expr::OrNull(quotient(0).into())).node, Node::OrNull(_)));
}

/// The filters and columns are drawn from a few expressions, so that calls recur and paths are
/// adjacent.
#[test]
fn a_projection_equals_its_expressions_one_by_one() {
    for seed in leat_tests::tier::seeds(8_000) {
        let mut generator = Generator { samples: Samples(seed), columns: Vec::new() };
        let inner = Type::Struct((0..3).map(|index| (format!("f{index}"), generator.samples.data_type(1))).collect());
        generator.columns = vec![Type::BigInt, Type::Struct(vec![("a".into(), inner), ("b".into(), Type::String)])];
        let field = |parent: &Expr, index| Expr::Field(parent.clone().into(), index);
        let inner = field(&Expr::Column(1), 0);
        let mut pool = vec![Expr::Column(0), Expr::Column(1), inner.clone(), field(&Expr::Column(1), 1)];
        pool.extend((0..3).map(|index| field(&inner, index)));
        let (text, number) = (generator.operation(&Type::String, 2), generator.operation(&Type::BigInt, 2));
        let filters =
            Vec::from_iter(generator.samples.one_in(2).then(|| Expr::Not(Expr::IsNull(text.clone().into()).into())));
        pool.extend([text.clone(), Expr::OrNull(number.clone().into()), number, Expr::Coalesce(vec![text])]);
        let mut columns = Vec::new();
        for _ in 0..4 {
            let (start, count) = (generator.samples.below(pool.len()), generator.samples.below(4));
            columns.extend(pool.iter().skip(start).take(count).cloned());
        }
        let (mut projection, failures) = (Projection::new(&filters, &columns), SuppressedFailures::default());
        for _ in 0..4 {
            let values: Vec<Value> = generator.columns.iter().map(|of| generator.samples.value(of)).collect();
            let eval = |expr: &Expr| expr.eval_with(&values, &failures).map(|value| value.into_owned());
            let expected = filters.first().map_or(Ok(Value::Bool(true)), eval).and_then(|passes| {
                (passes == Value::Bool(true))
                    .then(|| columns.iter().map(eval).collect::<Result<Vec<_>, _>>())
                    .transpose()
            });
            let expected = (expected.map(|row| row.map(|row| fields(&leat_samples::batch_of(&row)))), failures.take());
            let (input, mut out) = (leat_samples::batch_of(&values), Batch::new(columns.len()));
            let actual = projection
                .apply(input.get(0).unwrap().0, &failures, &mut out)
                .map(|passes| passes.then(|| out.finish_row(Meta::new(1, 0)).map(|()| fields(&out)).unwrap()));
            assert_eq!((actual, failures.take()), expected, "seed {seed}: {columns:?} of {values:?}");
        }
    }
}

fn fields(batch: &Batch) -> Vec<Vec<u8>> {
    let (row, _) = batch.get(0).unwrap();
    (0..row.arity()).map(|column| row.field(column).to_vec()).collect()
}

#[test]
fn calls_that_differ_in_the_scale_of_a_literal_are_not_common() {
    let call = |text| {
        let literal = Expr::Literal(leat_values::decimal::Decimal::parse(text).unwrap().into());
        Expr::Call(function::find("GREATEST", Semantics::All)[0], vec![Expr::Column(0), literal], None)
    };
    let common = |calls: [Expr; 2]| {
        let common = CommonCalls::of(calls.iter());
        [&calls[0], &calls[1], &Expr::Column(0)].map(|expr| common.position(expr).is_some())
    };
    assert_eq!(common([call("1.0"), call("1.0")]), [true, true, false]);
    assert_eq!(common([call("1.0"), call("1.00")]), [false, false, true]);
}

/// Times approach and cross the starts of years, changes of offset, and the limits of the calendar.
#[test]
fn a_reused_result_equals_that_of_the_call() {
    let text = |text: &str| Expr::Literal(Value::string(text));
    let call = |name, arguments: Vec<Expr>, time_index: usize| {
        let takes_time = |it: &&function::Function| {
            matches!(it.parameter(time_index), Some(function::Parameter::Timestamp | function::Parameter::Instant))
        };
        let function = function::find(name, Semantics::All).into_iter().find(takes_time).unwrap();
        let context = function.prepare(&arguments, &[], false).unwrap();
        Expr::Call(function, arguments, context.map(Box::new))
    };
    let mut calls = Vec::new();
    for unit in ["MILLISECOND", "SECOND", "minute", "HOUR", "day", "WEEK", "MONTH", "QUARTER", "YEAR", "EON"] {
        calls.push(call("DATE_TRUNC", vec![text(unit), Expr::Column(0)], 1));
        calls.push(call("FLOOR", vec![Expr::Column(0), text(unit)], 0));
    }
    for pattern in "yuMLdDHhkKmsSnAQqaEzZXxV".chars().map(String::from).chain(["d[ m]".to_owned()]) {
        for zone in ["UTC", "Europe/Oslo", "Africa/Monrovia", "+05:45"] {
            calls.push(call("FORMAT_TIMESTAMP", vec![Expr::Column(0), text(&pattern), text(zone)], 0));
        }
    }
    assert!(calls.iter().filter(|call| matches!(Evaluator::new(call).node, Node::TimeCall(_))).count() > 100);
    let (mut samples, failures) = (Samples(1), SuppressedFailures::default());
    for call in calls {
        let evaluator = Evaluator::new(&call);
        for center in [0, 63_593_070_000, 1_767_225_600_000, 1_774_746_000_000, 1 << 47, 253_402_207_200_000] {
            for _ in 0..40 {
                let range = samples.pick(&[3, 2_000, 120_000, 7_200_000, 200_000_000]);
                let time = center + samples.below(2 * range) as i64 - range as i64;
                let values = [if samples.one_in(10) { Value::Null } else { Value::Int(time) }];
                let (mut field, mut expected_field) = (Vec::new(), Vec::new());
                let written = evaluator.write(leat_samples::batch_of(&values).get(0).unwrap().0, &failures, &mut field);
                let expected = call.eval(&values).map(|value| put_value(&mut expected_field, &value));
                assert_eq!((written, field), (expected, expected_field), "{call:?} of {values:?}");
            }
        }
    }
}

#[test]
fn a_projection_of_a_chunk_equals_that_of_each_row() {
    for seed in leat_tests::tier::seeds(6_000) {
        let mut generator = Generator { samples: Samples(seed), columns: Vec::new() };
        let depth = generator.samples.below(3);
        let filters: Vec<_> = (0..generator.samples.below(3)).map(|_| generator.predicate(depth)).collect();
        let [a, b] = [(); 2].map(|()| generator.samples.pick(&SCALARS[1..5]));
        let (op, scale) = (generator.samples.pick(&[Operator::Subtract, Operator::Multiply]), seed as u8 % 3 * 2);
        let (left, right) = (generator.leaf(&a), generator.leaf(&b));
        let mixed =
            Expr::Arithmetic(op, NumericType::CheckedDecimal(9, scale), left.clone().into(), right.clone().into());
        let computed = [mixed, generator.expr(&a, depth + 1), left.clone()];
        let columns = [right, generator.samples.pick(&computed), left];
        let mut input = Batch::new(generator.columns.len());
        for time in 0..generator.samples.pick(&[8, 13, 64]) {
            generator.columns.iter().for_each(|of| input.push_value(&generator.samples.value(of)));
            input.finish_row(Meta::new(1, time)).unwrap();
        }
        let (mut projection, failures) = (Projection::new(&filters, &columns), SuppressedFailures::default());
        let chunk = input.chunk(0).unwrap();
        let (results, mut gathered) = (projection.evaluate(chunk), Batch::new(columns.len()));
        let is_gathered = projection.gather(chunk, &results, &mut gathered);
        let mut gathered = gathered.iter().map(|(row, meta)| (row.bytes().to_vec(), *meta));
        for (index, (row, meta)) in input.iter().enumerate() {
            let [actual, expected] = [&results, &ChunkResults::NONE].map(|results| {
                let mut out = Batch::new(columns.len());
                let passes = projection.apply_with(results, index, row, &failures, &mut out);
                (passes.map(|passes| passes.then(|| (out.pending().bytes().to_vec(), *meta))), failures.take())
            });
            assert_eq!(actual, expected, "seed {seed}, row {index}: {filters:?} {columns:?}");
            if is_gathered && expected != (Ok(None), false) {
                assert_eq!((Ok(gathered.next()), false), expected, "seed {seed}, row {index}");
            }
        }
        assert_eq!(gathered.next(), None, "seed {seed}");
    }
}
