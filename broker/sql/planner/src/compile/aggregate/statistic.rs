//! The types and range checks of sums, averages, statistics and bit aggregates.

use super::call::{CallCompiler, new_call, pack_columns};
use super::finalizer::Step;
use super::result::{coerce_and_infer_type, empty_result};
use crate::compile::coerce::precision_and_scale;
use crate::compile::scope::TypedExpr;
use crate::sql::Error;
use leat_plan::{AggregateCall, Function, Statistic};
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::Expr;
use leat_values::expr::function::postgresql::operator::UNSCALED;
use leat_values::value::Type;

/// The digits after the point of a variance that is a decimal.
const SCALE: u8 = 16;

/// The sum of fewer than 2^63 decimals of this precision cannot overflow.
const SAFE_PRECISION_MAX: u8 = 19;

/// With more places, the digits of ordinary numbers would not fit a double.
const EXACT_VARIANCE_SCALE_MAX: u8 = 6;

fn is_number(value: &TypedExpr) -> bool {
    matches!(value.data_type, Type::Double | Type::Null) || precision_and_scale(&value.data_type).is_some()
}

impl CallCompiler<'_> {
    /// Whether a function of earlier releases is computed by its [`Statistic`].
    pub(super) fn needs_statistic(&self, function: Function) -> bool {
        let data_type = self.arguments.first().map(|argument| &argument.data_type);
        let rules = self.scope.rules;
        let is_right = match (function, data_type) {
            (Function::Sum, Some(Type::Decimal(precision, _))) => *precision <= SAFE_PRECISION_MAX,
            (Function::Avg, Some(Type::Integer | Type::BigInt)) => !rules.has_postgres_aggregates,
            _ => false,
        };
        self.syntax.is_distinct
            || data_type.is_some_and(Type::is_interval)
            || (rules.is_strict && rules.corrections.has_exact_statistics && !is_right)
    }

    /// Whether a decimal stands for an integer, in a dialect in which integers average to a double.
    pub(super) fn averages_as_double(&self, value: &TypedExpr) -> bool {
        !self.scope.rules.integer_average_is_integer
            && self.scope.lineage.expr(&value.expr).is_wide_integer(&value.data_type)
    }

    /// The arguments of a regression, as one.
    pub(super) fn pair(&self) -> Result<TypedExpr, Error> {
        let pair: [TypedExpr; 2] = self.exact_arguments("y, x")?;
        // CORRELATION has always parsed strings.
        match pair.iter().find(|value| !is_number(value) && self.name != "CORRELATION") {
            Some(other) => Err(self.undefined_for(other).expected("a number")),
            None => pack_columns(&pair, true, self.at),
        }
    }

    /// `function` is the statistic itself, or the function of earlier releases that it replaces.
    pub(super) fn statistic(&mut self, statistic: Statistic, function: Function) -> Result<AggregateCall, Error> {
        let variance = self.exact_variance(statistic);
        let (statistic, argument, result_type) = match statistic.takes_pairs() {
            true => (statistic, self.pair()?, Type::Double),
            false => self.statistic_of_value(statistic, function)?,
        };
        let message = format!("the result of {} is out of range", self.name);
        self.finalizer.0.push(Step::CheckRange(match result_type {
            Type::Integer | Type::BigInt => format!("{message} for {result_type}: cast its argument to DECIMAL(38, 0)"),
            Type::Double | Type::Interval | Type::IntervalMicros => format!("{message} for {result_type}"),
            _ => format!("{message} for DECIMAL: cast its argument to DOUBLE"),
        }));
        if statistic == Statistic::SumAndCount {
            self.finalizer.0.push(Step::Divide(self.scope.rules));
        }
        self.finalizer.0.extend(variance);
        let empty_result = empty_result(function, self.name, &result_type, self.scope.rules);
        let function = Function::Statistic { statistic, is_distinct: self.syntax.is_distinct };
        Ok(AggregateCall { empty_result, ..new_call(function, argument, result_type) })
    }

    /// The last step of a variance or a standard deviation that PostgreSQL computes as a `numeric`.
    fn exact_variance(&self, statistic: Statistic) -> Option<Step> {
        let (_, scale) = precision_and_scale(&self.arguments.first()?.data_type)?;
        let is_sample = matches!(statistic, Statistic::VarSamp | Statistic::StddevSamp);
        let is_root = matches!(statistic, Statistic::StddevPop | Statistic::StddevSamp);
        let is_exact = self.scope.rules.has_postgres_aggregates && scale <= EXACT_VARIANCE_SCALE_MAX;
        (is_exact && (is_sample || is_root || statistic == Statistic::VarPop)).then_some(Step::Variance {
            scale,
            is_sample,
            is_root,
        })
    }

    fn statistic_of_value(
        &self,
        statistic: Statistic,
        function: Function,
    ) -> Result<(Statistic, TypedExpr, Type), Error> {
        let ([value], rules) = (self.exact_arguments("value")?, self.scope.rules);
        let numeric = precision_and_scale(&value.data_type).filter(|_| rules.has_postgres_aggregates);
        let result_type = match (statistic, &value.data_type, numeric) {
            (Statistic::BitAnd | Statistic::BitOr | Statistic::BitXor, data_type, _) => match data_type {
                Type::Integer | Type::Null => Type::Integer,
                Type::BigInt => Type::BigInt,
                _ => return Err(self.undefined_for(&value).expected("an integer")),
            },
            (Statistic::Sum | Statistic::Avg, Type::Interval | Type::IntervalMicros, _) => value.data_type.clone(),
            (Statistic::Sum, Type::BigInt, Some(_)) => Type::Decimal(DIGITS_MAX, 0),
            _ if self.exact_variance(statistic).is_some() => {
                let fields =
                    vec![("spread".to_owned(), Type::Decimal(DIGITS_MAX, 0)), ("count".to_owned(), Type::BigInt)];
                let digits = TypedExpr::new(Expr::Call(&UNSCALED, vec![value.expr], None), Type::Double);
                return Ok((Statistic::SpreadAndCount, digits, Type::Struct(fields)));
            }
            (Statistic::Avg, _, Some((_, scale))) => {
                let fields =
                    vec![("sum".to_owned(), Type::Decimal(DIGITS_MAX, scale)), ("count".to_owned(), Type::BigInt)];
                return Ok((Statistic::SumAndCount, value, Type::Struct(fields)));
            }
            (Statistic::Avg, ..) if self.averages_as_double(&value) => Type::Double,
            _ => {
                let (value, result_type) = coerce_and_infer_type(function, self.name, value, rules, self.at)?;
                let is_numeric = numeric.is_some() && result_type == Type::Double;
                if is_numeric {
                    crate::compile::postgresql::note(
                        &format!(
                            "{} of a NUMERIC with more than {EXACT_VARIANCE_SCALE_MAX} places has the precision of a double, and {SCALE} places: ROUND its argument",
                            self.name
                        ),
                        &self.scope.context,
                    );
                }
                return Ok((statistic, value, if is_numeric { Type::Decimal(DIGITS_MAX, SCALE) } else { result_type }));
            }
        };
        Ok((statistic, value, result_type))
    }
}
