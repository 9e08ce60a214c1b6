//! Compiles the expressions of `DEFINE` and `MEASURES`. Their columns are references to the match,
//! which the operator provides: `LAST(A.x + A.y)` becomes `LAST(A.x) + LAST(A.y)`.

use super::argument::ArgumentResolver;
use super::variables::Variables;
use crate::compile::aggregate::{aggregate_call, counted_table, is_aggregate};
use crate::compile::bind::calc::NULL;
use crate::compile::call::arguments;
use crate::compile::context::CompileContext;
use crate::compile::logical::Hint;
use crate::compile::postgresql::retyped;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{Resolver, compile_expr, location_of};
use crate::optimize::expressions::{columns_of, is_trivial};
use crate::sql::walk::{function_name, operands, row_values};
use crate::sql::{Error, MatchClause};
use leat_plan::graph::{Measure, Navigation, Reference, RowsPerMatch};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};
use sqlparser::tokenizer::Location;
use std::collections::BTreeMap;

/// Collects the references of one condition, or of all measures.
#[derive(Clone)]
pub(super) struct MatchResolver<'a> {
    pub(super) clause: &'a MatchClause,
    pub(super) variables: &'a Variables,
    pub(super) scope: &'a Scope,
    /// The columns of the input.
    pub(super) columns: &'a [(String, Type)],
    /// The first sort key, if it is the operator's time.
    pub(super) time: Option<(usize, Type)>,
    /// The result of `MATCH_PROCTIME()` for a row, unless that is `time`.
    pub(super) processing_time: Option<TypedExpr>,
    pub(super) is_batch: bool,
    /// The variable whose condition is compiled.
    pub(super) defined: Option<usize>,
    pub(super) references: Vec<(Measure, Type)>,
}

pub(super) fn invalid_arguments(name: &str, parameters: &str, at: Location) -> Error {
    Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}"))
        .expected(format!("{name}({parameters})"))
}

/// The value and the offset of a navigation.
fn navigation_arguments<'e>(
    call: &'e ast::Function,
    name: &str,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<(&'e ast::Expr, Option<i32>), Error> {
    let is_plain = matches!(&call.args, FunctionArguments::List(list) if list.duplicate_treatment.is_none())
        && (&call.filter, &call.null_treatment, &call.over) == (&None, &None, &None)
        && call.within_group.is_empty();
    match arguments(call, at, context)?[..] {
        [value] if is_plain => Ok((value, None)),
        [value, offset] if is_plain => {
            let constant = compile_expr(offset, &mut ConstantResolver(rules, context)).ok();
            let constant = constant.filter(|it| matches!(it.data_type, Type::Integer | Type::BigInt));
            match constant.and_then(|it| i32::try_from(it.expr.eval(&[]).ok()?.as_int()?).ok()) {
                Some(rows @ 0..) => Ok((value, Some(rows))),
                _ => Err(Error::at(location_of(offset), format!("invalid offset for {name}"))
                    .expected("a constant INT that is not negative")),
            }
        }
        _ => Err(invalid_arguments(name, "value[, offset]", at)),
    }
}

impl<'a> MatchResolver<'a> {
    /// Returns the index of a reference.
    pub(super) fn add(&mut self, reference: Reference, is_final: bool, data_type: Type) -> usize {
        let measure = Measure { reference, is_final: is_final && self.clause.rows != RowsPerMatch::One };
        self.references.iter().position(|(other, _)| *other == measure).unwrap_or_else(|| {
            self.references.push((measure, data_type));
            self.references.len() - 1
        })
    }

    fn value(&mut self, reference: Reference, is_final: bool, data_type: Type) -> TypedExpr {
        TypedExpr::new(Expr::Column(self.add(reference, is_final, data_type.clone())), data_type)
    }

    fn argument_resolver(&self) -> ArgumentResolver<'a> {
        ArgumentResolver::new(self.scope, self.columns.len(), self.variables)
    }

    fn is_final(&self, at: Location) -> Result<bool, Error> {
        match self.clause.final_calls.contains(&at) {
            true if self.defined.is_some() => {
                Err(Error::at(at, "FINAL is not allowed in DEFINE, where the match is incomplete").expected("RUNNING"))
            }
            is_final => Ok(is_final),
        }
    }

    /// Replaces the columns of an argument by those of a row of the match.
    fn bind_to_row(&mut self, expr: &mut Expr, row: &Navigation, is_final: bool) {
        let mut indexes = BTreeMap::new();
        for column in columns_of(expr) {
            let (reference, data_type) = match self.columns.get(column) {
                Some((_, data_type)) => (Reference::Column(row.clone(), column), data_type.clone()),
                None if column == self.columns.len() => (Reference::Classifier(row.clone()), Type::String),
                None => (Reference::MatchNumber, Type::BigInt),
            };
            indexes.insert(column, self.add(reference, is_final, data_type));
        }
        expr.map_columns(&|column| indexes[&column]);
    }

    /// The value of an argument in a row, or null if there is no such row.
    fn navigate(&mut self, argument: &ast::Expr, mut row: Navigation, is_final: bool) -> Result<TypedExpr, Error> {
        let mut resolver = self.argument_resolver();
        let TypedExpr { mut expr, data_type } = compile_expr(argument, &mut resolver)?;
        let propagates_null = resolver.rows.is_some() && is_trivial(&expr) && !expr.is_constant();
        row.variables = resolver.rows.unwrap_or_default();
        // In its own condition, the last row of a variable is the current row.
        if !row.is_first && row.offset == 0 && self.defined.is_some_and(|own| row.variables.contains(&own)) {
            row.variables.clear();
        }
        self.bind_to_row(&mut expr, &row, is_final);
        if !propagates_null && (self.defined.is_none() || row != Navigation::default()) {
            let exists = self.value(Reference::Exists(row), is_final, Type::Boolean).expr;
            expr = retyped(&expr, Expr::Case(vec![(exists, expr.clone())], NULL.into()), &self.context());
        }
        Ok(TypedExpr::new(expr, data_type))
    }

    /// `FIRST` and `LAST`, which count the rows of a variable.
    fn logical_navigation(
        &mut self,
        call: &ast::Function,
        name: &str,
        shift: i32,
        at: Location,
    ) -> Result<TypedExpr, Error> {
        let (argument, offset) = navigation_arguments(call, name, self.rules(), at, &self.context())?;
        let offset = offset.map_or(0, i32::unsigned_abs);
        let row = Navigation { variables: Vec::new(), is_first: name == "FIRST", offset, shift };
        self.navigate(argument, row, self.is_final(at)?)
    }

    /// `PREV` and `NEXT`, which count the rows of the key.
    fn physical_navigation(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<TypedExpr, Error> {
        let (mut argument, offset) = navigation_arguments(call, name, self.rules(), at, &self.context())?;
        let shift = offset.unwrap_or(1) * if matches!(name, "PREV" | "LAG") { -1 } else { 1 };
        if shift > 0 && !self.is_batch {
            let error = Error::unsupported(at, format!("{name} is not supported in a continuous statement"));
            return Err(error.expected("a further pattern variable for that row, or a batch query"));
        }
        while let ast::Expr::Nested(inner) = argument {
            argument = inner;
        }
        match (argument, function_name(argument).as_deref()) {
            (ast::Expr::Function(inner), Some(name @ ("FIRST" | "LAST"))) => {
                self.logical_navigation(inner, name, shift, location_of(argument))
            }
            _ => self.navigate(argument, Navigation { shift, ..Navigation::default() }, false),
        }
    }

    fn aggregate(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<TypedExpr, Error> {
        let (mut resolver, written, mut call) =
            (self.argument_resolver(), ast::Expr::Function(call.clone()), call.clone());
        if let Some(variable) = counted_table(&call)
            && let FunctionArguments::List(list) = &mut call.args
        {
            resolver.read(Some(&variable), at)?;
            list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Wildcard)];
        }
        // This pass finds the variable.
        for operand in operands(&written).into_iter().flat_map(row_values) {
            compile_expr(operand, &mut resolver)?;
        }
        let (aggregate, finalizer) = aggregate_call(&resolver.scope(), &call, name, at)?;
        let data_type = aggregate.result_type.clone();
        let reference = Reference::Aggregate(resolver.rows.unwrap_or_default(), aggregate.into());
        finalizer.apply(self.value(reference, self.is_final(at)?, data_type), at, &self.context())
    }

    /// Snowflake's name for the running `COUNT(*)`.
    fn sequence_number(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<TypedExpr, Error> {
        let mut count = ast::Function { name: vec![ast::Ident::new("COUNT")].into(), ..call.clone() };
        match &mut count.args {
            FunctionArguments::List(list) if list.args.is_empty() => {
                list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Wildcard));
            }
            _ => return Err(invalid_arguments(name, "", at)),
        }
        self.aggregate(&count, "COUNT", at)
    }

    /// The functions that describe a complete match.
    fn match_property(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<TypedExpr, Error> {
        if self.defined.is_some() {
            return Err(Error::at(at, format!("{name} is not allowed in DEFINE")).expected("it in MEASURES"));
        }
        let parameters = if name == "MATCH_ROWTIME" { "[the first column of ORDER BY]" } else { "" };
        for argument in arguments(call, at, &self.context())? {
            let value = compile_expr(argument, &mut self.argument_resolver())?;
            if parameters.is_empty() || self.time.as_ref().is_some_and(|(time, _)| value.expr != Expr::Column(*time)) {
                return Err(invalid_arguments(name, parameters, at));
            }
        }
        match (name, self.processing_time.clone(), self.time.clone()) {
            ("MATCH_TIMED_OUT", ..) => Ok(self.value(Reference::IsTimeout, true, Type::Boolean)),
            ("MATCH_PROCTIME", Some(mut time), _) => {
                self.bind_to_row(&mut time.expr, &Navigation::default(), true);
                Ok(time)
            }
            (_, _, Some((_, data_type))) => Ok(self.value(Reference::Time, true, data_type)),
            _ => Err(super::order::needs_time(name, at)),
        }
    }
}

impl Resolver for MatchResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.scope.rules
    }

    fn context(&self) -> CompileContext {
        self.scope.context.clone()
    }

    fn hint(&self, expr: &Expr) -> Hint {
        let measures = self.references.iter().map(|(measure, _)| measure);
        self.scope.lineage.of_measures(measures, self.time.as_ref().map(|(column, _)| *column)).expr(expr)
    }

    /// The value of a subquery is the same in all rows, unless columns are compared with it.
    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        let mut resolver = self.argument_resolver();
        let Some(mut value) = resolver.compile_whole(expr)? else { return Ok(None) };
        if resolver.rows.is_some() {
            return self.navigate(expr, Navigation::default(), false).map(Some);
        }
        self.bind_to_row(&mut value.expr, &Navigation::default(), false);
        Ok(Some(value))
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        self.navigate(expr, Navigation::default(), false)
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        match name {
            "FIRST" | "LAST" => self.logical_navigation(call, name, 0, at),
            _ if is_aggregate(name) => self.aggregate(call, name, at),
            _ if self.is_final(at)? => {
                Err(Error::at(at, format!("FINAL cannot precede {name}"))
                    .expected("it before FIRST, LAST or an aggregate"))
            }
            "PREV" | "NEXT" | "LAG" | "LEAD" => self.physical_navigation(call, name, at),
            "MATCH_SEQUENCE_NUMBER" => self.sequence_number(call, name, at),
            "CLASSIFIER" => self.resolve_name(&ast::Expr::Function(call.clone())),
            "MATCH_NUMBER" if arguments(call, at, &self.context())?.is_empty() => {
                Ok(self.value(Reference::MatchNumber, false, Type::BigInt))
            }
            "MATCH_NUMBER" => Err(invalid_arguments(name, "", at)),
            "MATCH_ROWTIME" | "MATCH_PROCTIME" | "MATCH_TIMED_OUT" => self.match_property(call, name, at),
            _ => return Ok(None),
        }
        .map(Some)
    }
}
