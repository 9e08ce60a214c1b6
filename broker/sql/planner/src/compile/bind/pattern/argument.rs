//! Compiles what is evaluated on one row of a match: the argument of a navigation or an aggregate.
//! That row has the input's columns, then its classifier, then the match number.

use super::variables::Variables;
use crate::compile::aggregate::is_aggregate;
use crate::compile::bind::is_subquery;
use crate::compile::call::arguments;
use crate::compile::context::CompileContext;
use crate::compile::logical::Hint;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, RowResolver, compile_expr, location_of};
use crate::sql::walk::operands;
use crate::sql::{Error, Identifier, to_identifier};
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// Whether the result of a function depends on more than the columns of one row.
pub(super) fn reads_match(name: &str) -> bool {
    is_aggregate(name) || super::is_pattern_function(name) || matches!(name, "FIRST" | "LAST" | "LAG" | "LEAD")
}

pub(super) struct ArgumentResolver<'a> {
    variables: &'a Variables,
    /// The number of input columns.
    width: usize,
    input: &'a Scope,
    /// The variables that the argument names; empty for all rows, and `None` for a constant.
    pub(super) rows: Option<Vec<usize>>,
    qualifiers: Vec<String>,
    calls: Vec<(ast::Expr, TypedExpr)>,
}

impl<'a> ArgumentResolver<'a> {
    pub(super) fn new(input: &'a Scope, width: usize, variables: &'a Variables) -> ArgumentResolver<'a> {
        ArgumentResolver { variables, width, input, rows: None, qualifiers: Vec::new(), calls: Vec::new() }
    }

    /// A scope in which the expressions that were compiled so far mean the same.
    pub(super) fn scope(&self) -> Scope {
        let mut scope = self.input.clone();
        self.calls.iter().for_each(|(call, value)| scope.add_computed(call, value.clone()));
        if self.qualifiers.is_empty() { scope } else { scope.qualified(self.qualifiers.clone()) }
    }

    /// Records that the argument reads the rows of a variable, or else all rows.
    pub(super) fn read(&mut self, variable: Option<&Identifier>, at: Location) -> Result<(), Error> {
        let rows = variable.map(|name| self.variables.resolve(name)).transpose()?.unwrap_or_default();
        if self.rows.as_ref().is_some_and(|other| *other != rows) {
            let error = Error::at(at, "the argument of a navigation or aggregate reads different pattern variables");
            return Err(error.expected("the same variable before each of its columns"));
        }
        self.rows = Some(rows);
        self.qualifiers.extend(variable.map(|name| name.text.clone()));
        Ok(())
    }
}

impl Resolver for ArgumentResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.input.rules
    }

    fn context(&self) -> CompileContext {
        self.input.context.clone()
    }

    fn hint(&self, expr: &Expr) -> Hint {
        self.input.hint(expr)
    }

    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        if is_subquery(expr) {
            // The values that are compared with it name the variable.
            for operand in operands(expr) {
                compile_expr(operand, self)?;
            }
        }
        RowResolver(self.input).compile_whole(expr)
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let context = &self.context();
        if let ast::Expr::CompoundIdentifier(parts) = expr
            && let [first, column, fields @ ..] = &Vec::from_iter(parts.iter().map(to_identifier))[..]
        {
            if self.variables.find(first).is_some() {
                self.read(Some(first), first.at)?;
                let field = |value, name| crate::compile::nested::field(value, name, self.input.rules, context);
                return fields.iter().try_fold(self.input.column(column)?, field);
            } else if !self.input.is_qualifier(first) && self.input.find(first).is_none() {
                return Err(self.variables.unknown(first));
            }
        }
        let value = RowResolver(self.input).resolve_name(expr)?;
        self.read(None, location_of(expr)).map(|()| value)
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        let context = &self.context();
        let value = match name {
            "CLASSIFIER" => {
                match arguments(call, at, context)?[..] {
                    [] => self.read(None, at)?,
                    [ast::Expr::Identifier(variable)] => self.read(Some(&to_identifier(variable)), at)?,
                    _ => return Err(super::references::invalid_arguments(name, "[variable]", at)),
                }
                TypedExpr::new(Expr::Column(self.width), Type::String)
            }
            "MATCH_NUMBER" if arguments(call, at, context)?.is_empty() => {
                TypedExpr::new(Expr::Column(self.width + 1), Type::BigInt)
            }
            "MATCH_NUMBER" => return Err(super::references::invalid_arguments(name, "", at)),
            _ if reads_match(name) => {
                let error = Error::at(at, format!("{name} is not allowed inside a navigation or aggregate"));
                return Err(error.expected("no nesting, except FIRST or LAST directly inside PREV or NEXT"));
            }
            _ => return RowResolver(self.input).compile_call(call, name, at),
        };
        self.calls.push((ast::Expr::Function(call.clone()), value.clone()));
        Ok(Some(value))
    }
}
