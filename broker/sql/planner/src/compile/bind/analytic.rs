//! Window functions that do not follow a watermark: one operator for each partitioning and order.

use super::calc::{NULL, boolean, is_null, not};
use super::order::sort_key;
use super::relation::{Relation, field_of};
use super::{Binder, Context};
use crate::compile::aggregate::{aggregate_call, is_aggregate};
use crate::compile::coerce::{coerce, common_type};
use crate::compile::coercion;
use crate::compile::insert::eval_constant;
use crate::compile::named_window::resolve_window;
use crate::compile::over::partition_keys;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::compile::{call, conventions, postgresql};
use crate::notice::{Code, Notice};
use crate::sql::walk::called_name;
use crate::sql::{Error, Query};
use leat_plan::Field;
use leat_plan::graph::{Analytic, Exclusion, NodeKind, Reach, WindowBound, WindowCall, WindowFrame, WindowFunction};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, FunctionArgumentClause, NullTreatment, WindowSpec};
use sqlparser::tokenizer::Location;

/// The functions that exist only with `OVER`, and their parameters.
static FUNCTIONS: [(&str, WindowFunction, &str); 9] = [
    ("ROW_NUMBER", WindowFunction::RowNumber, ""),
    ("RANK", WindowFunction::Rank, ""),
    ("DENSE_RANK", WindowFunction::DenseRank, ""),
    ("PERCENT_RANK", WindowFunction::PercentRank, ""),
    ("CUME_DIST", WindowFunction::CumeDist, ""),
    ("NTILE", WindowFunction::Ntile, "buckets"),
    ("LAG", WindowFunction::Lag, "value[, rows[, default]]"),
    ("LEAD", WindowFunction::Lead, "value[, rows[, default]]"),
    ("NTH_VALUE", WindowFunction::NthValue, "value, position"),
];

pub(in crate::compile) fn is_window_function(name: &str) -> bool {
    FUNCTIONS.iter().any(|(other, ..)| *other == name)
}

/// A call with its resolved window.
struct CallSite<'q> {
    expr: &'q ast::Expr,
    function: &'q ast::Function,
    spec: WindowSpec,
    exclusion: Exclusion,
    /// It counts rows without an order of its own, so that of the subquery applies.
    inherits_order: bool,
}

/// A call, the type of its column, and its value as an expression over that column.
type CompiledCall = (WindowCall, Type, TypedExpr);

/// The values that an operator reads. Until they are columns, its plan has their indexes.
pub(super) struct Inputs<'a> {
    pub(super) scope: &'a Scope,
    pub(super) fields: Vec<Field>,
}

/// Whether a call has `IGNORE NULLS`, inside or after its parentheses, and the call without it.
fn split_null_treatment(function: &ast::Function) -> (bool, ast::Function) {
    let (mut plain, mut treatment) = (function.clone(), function.null_treatment);
    if let ast::FunctionArguments::List(list) = &mut plain.args {
        list.clauses.retain(|clause| {
            let FunctionArgumentClause::IgnoreOrRespectNulls(inner) = clause else { return true };
            treatment = Some(*inner);
            false
        });
    }
    (treatment == Some(NullTreatment::IgnoreNulls), plain)
}

impl Inputs<'_> {
    pub(super) fn compile(&self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        compile_expr(expr, &mut RowResolver(self.scope))
    }

    pub(super) fn add(&mut self, name: &str, value: TypedExpr) -> usize {
        self.fields.push(field_of(name.to_owned(), value));
        self.fields.len() - 1
    }

    fn integer(&self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        Ok(TypedExpr::new(
            coerce(
                coercion::signed(self.compile(expr)?, &RowResolver(self.scope)),
                &Type::BigInt,
                location_of(expr),
                &self.scope.context,
            )?,
            Type::BigInt,
        ))
    }

    fn aggregate(
        &mut self,
        function: &ast::Function,
        name: &str,
        frame: WindowFrame,
        at: Location,
    ) -> Result<CompiledCall, Error> {
        conventions::check_name(name, function, self.scope.rules, &self.scope.context);
        let (mut aggregate, finalizer) = aggregate_call(self.scope, function, name, at)?;
        let mut argument = match aggregate.argument.take() {
            Some(argument) => TypedExpr::new(argument, aggregate.argument_type.clone()),
            None => TypedExpr::new(boolean(true), Type::Boolean),
        };
        let filter = aggregate.filter.take();
        if let Some(filter) = &filter {
            // The argument must not fail for a row that the filter excludes.
            argument.expr = Expr::Case(vec![(filter.clone(), argument.expr)], NULL.into());
        }
        let data_type = aggregate.result_type.clone();
        let call = WindowCall {
            function: WindowFunction::Aggregate(Box::new(aggregate)),
            arguments: vec![self.add("argument", argument)],
            filter: filter.map(|filter| self.add("filter", TypedExpr::new(filter, Type::Boolean))),
            frame: Some(frame),
        };
        Ok((
            call,
            data_type.clone(),
            finalizer.apply(TypedExpr::new(Expr::Column(0), data_type), at, &self.scope.context)?,
        ))
    }

    /// The value, offset and default of `LAG` or `LEAD`.
    fn neighbor_arguments(&self, arguments: &[&ast::Expr], at: Location) -> Result<Vec<TypedExpr>, Error> {
        let context = &self.scope.context;
        let value = coercion::Usage::Computation.preferred(self.compile(arguments[0])?, &RowResolver(self.scope));
        let one = TypedExpr::new(Expr::Literal(Value::Int(1)), Type::BigInt);
        let offset = arguments.get(1).map_or(Ok(one), |offset| self.integer(offset))?;
        let default = arguments.get(2).map_or(Ok(TypedExpr::new(NULL, Type::Null)), |default| self.compile(default))?;
        let mut both = coercion::align_default([value, default], &RowResolver(self.scope));
        postgresql::align(&mut both, &RowResolver(self.scope), at)?;
        crate::compile::strict::align(&mut both, self.scope.rules, context);
        let [value, default] = both;
        let (default, data_type) = match common_type(&value.data_type, &default.data_type) {
            None if default.expr.is_constant() => (
                Expr::Literal(eval_constant(arguments[2], &value.data_type, self.scope.rules, context)?),
                value.data_type.clone(),
            ),
            common => {
                let data_type = common.unwrap_or_else(|| value.data_type.clone());
                (coerce(default, &data_type, at, context)?, data_type)
            }
        };
        Ok(vec![
            TypedExpr::new(coerce(value, &data_type, at, context)?, data_type.clone()),
            offset,
            TypedExpr::new(default, data_type),
        ])
    }

    fn call(&mut self, written: &ast::Function, frame: WindowFrame, at: Location) -> Result<CompiledCall, Error> {
        let context = &self.scope.context;
        use WindowFunction::{CumeDist, DenseRank, Lag, Lead, NthValue, Ntile, PercentRank, Rank, RowNumber};
        let name = called_name(written);
        if is_aggregate(&name) {
            return self.aggregate(written, &name, frame, at);
        }
        let Some((_, function, parameters)) = FUNCTIONS.iter().find(|(other, ..)| *other == name) else {
            let error = Error::of(
                SqlState::WRONG_OBJECT_TYPE,
                at,
                format!("{name} is neither an aggregate nor a window function"),
            );
            return Err(error.suggest(&name, FUNCTIONS.iter().map(|(name, ..)| *name)));
        };
        let (ignores_nulls, plain) = split_null_treatment(written);
        let arguments = call::arguments(&plain, at, context)?;
        let (values, data_type) = match (function, arguments.len(), ignores_nulls) {
            (RowNumber | Rank | DenseRank, 0, false) => (Vec::new(), Some(Type::BigInt)),
            (PercentRank | CumeDist, 0, false) => (Vec::new(), Some(Type::Double)),
            (Ntile, 1, false) if self.scope.rules.has_postgres_types => {
                (vec![self.integer(arguments[0])?], Some(Type::Integer))
            }
            (Ntile, 1, false) => (vec![self.integer(arguments[0])?], Some(Type::BigInt)),
            (Lag | Lead, 1..=3, _) => (self.neighbor_arguments(&arguments, at)?, None),
            (NthValue, 2, _) => (vec![self.compile(arguments[0])?, self.integer(arguments[1])?], None),
            _ => {
                return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}"))
                    .expected(format!("{name}({parameters})")));
            }
        };
        let data_type = data_type.unwrap_or_else(|| values[0].data_type.clone());
        let original = match function {
            Lag | Lead => {
                postgresql::representative(&[values[0].expr.clone(), values[2].expr.clone()], &data_type, context)
            }
            NthValue => values[0].expr.clone(),
            _ => NULL,
        };
        let has_value = ignores_nulls.then(|| TypedExpr::new(not(is_null(values[0].expr.clone())), Type::Boolean));
        let call = WindowCall {
            function: function.clone(),
            arguments: values.into_iter().map(|value| self.add("argument", value)).collect(),
            filter: has_value.map(|has_value| self.add("filter", has_value)),
            frame: (*function == NthValue).then_some(frame),
        };
        Ok((
            call,
            data_type.clone(),
            TypedExpr::new(postgresql::retyped(&original, Expr::Column(0), context), data_type),
        ))
    }
}

impl Binder<'_> {
    /// Computes calls with `OVER`.
    pub(super) fn analytic(
        &mut self,
        query: &Query,
        mut input: Relation,
        calls: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let mut windows: Vec<Vec<CallSite<'_>>> = Vec::new();
        for &expr in calls {
            let ast::Expr::Function(function @ ast::Function { over: Some(over), .. }) = expr else { continue };
            let (mut spec, exclusion) = resolve_window(query, over, true)?;
            let counts_rows = match called_name(function).as_str() {
                "ROW_NUMBER" | "NTILE" | "LAG" | "LEAD" => true,
                "NTH_VALUE" if spec.order_by.is_empty() && spec.window_frame.is_none() => {
                    // All rows are peers, so the frame must not depend on an inherited order.
                    spec.window_frame = Some(ast::WindowFrame {
                        units: ast::WindowFrameUnits::Rows,
                        start_bound: ast::WindowFrameBound::Preceding(None),
                        end_bound: Some(ast::WindowFrameBound::Following(None)),
                    });
                    exclusion.is_none()
                }
                name => {
                    (is_aggregate(name) || name == "NTH_VALUE")
                        && exclusion.is_none()
                        && spec.window_frame.as_ref().is_some_and(|it| it.units == ast::WindowFrameUnits::Rows)
                }
            };
            if counts_rows && spec.order_by.is_empty() && input.scope.has_lost_order {
                self.context.note(Notice::warning(
                    Code::Semantics,
                    "a join or UNNEST loses the order of a subquery: write ORDER BY in OVER.",
                ));
            }
            let has_row_order = input.scope.rules.is_strict && !input.scope.row_order.is_empty();
            let inherits_order = counts_rows && spec.order_by.is_empty() && has_row_order;
            let is_alike =
                |other: &WindowSpec| other.partition_by == spec.partition_by && other.order_by == spec.order_by;
            let index =
                windows.iter().position(|sites| is_alike(&sites[0].spec) && sites[0].inherits_order == inherits_order);
            let site =
                CallSite { expr, inherits_order, function, spec, exclusion: exclusion.unwrap_or(Exclusion::NoOthers) };
            match index {
                Some(index) if windows[index].iter().any(|other| other.expr == expr) => {}
                Some(index) => windows[index].push(site),
                None => windows.push(vec![site]),
            }
        }
        if self.is_batch {
            self.require_append_only(&mut input, "OVER", query.at)?;
        }
        windows.iter().try_fold(input, |input, sites| self.add_analytic(input, sites, cx))
    }

    fn add_analytic(
        &mut self,
        mut input: Relation,
        sites: &[CallSite<'_>],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        input.scope.lineage = self.lineage(input.node);
        let (scope, spec) = (&input.scope, &sites[0].spec);
        let keys = Vec::from_iter(spec.partition_by.iter().filter(|key| !matches!(key, ast::Expr::Value(_))).cloned());
        let mut inputs = Inputs { scope, fields: partition_keys(&keys, scope, cx.session)? };
        let reach = (!self.is_batch).then(Reach::default);
        let mut plan =
            Analytic { partition: (0..inputs.fields.len()).collect(), order: Vec::new(), calls: Vec::new(), reach };
        for order in &spec.order_by {
            let value = postgresql::sorted(inputs.compile(&order.expr)?, &RowResolver(inputs.scope));
            plan.order.push(sort_key(order, inputs.add("order", value), scope.rules)?);
        }
        for (value, mut key) in scope.row_order.iter().filter(|_| sites[0].inherits_order).cloned() {
            key.column = inputs.add("order", value);
            plan.order.push(key);
        }
        let mut results = Vec::new();
        for site in sites {
            let at = location_of(site.expr);
            let frame = inputs.frame(site.spec.window_frame.as_ref(), site.exclusion, &plan.order, at)?;
            let (call, data_type, value) = inputs.call(site.function, frame, at)?;
            if let Some(reach) = &mut plan.reach {
                self.extend_reach(reach, &call, &inputs.fields, at)?;
            }
            plan.calls.push(call);
            results.push((data_type, value));
        }
        let fields = inputs.fields;
        let appended = self.append(&mut input, &fields)?;
        plan.for_each_column(|column| *column = appended[*column]);
        let mut columns = self.columns(input.node).to_vec();
        input.lenient_from = input.lenient_from.or(Some(columns.len()));
        for (site, (data_type, mut value)) in sites.iter().zip(results) {
            value.expr.map_columns(&|_| columns.len());
            input.scope.add_computed(site.expr, value);
            columns.push((site.function.name.to_string().to_lowercase(), data_type));
        }
        // Whether a query is continuous by default depends on this, and must not change.
        let is_by_distance =
            |call: &WindowCall| call.frame.is_some_and(|it| matches!(it.start, WindowBound::Range { .. }));
        self.is_flat &= plan.order.is_empty() || plan.calls.iter().all(is_by_distance);
        let (node, time) =
            (self.add(NodeKind::Analytic(Box::new(plan)), vec![input.node], columns)?, input.time.clone());
        Ok(input.subset(node, time))
    }
}
