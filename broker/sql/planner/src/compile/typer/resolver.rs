//! Resolves the names and the non-scalar calls of an expression.

use super::compile_expr;
use super::location::{UNKNOWN_LOCATION, location_of};
use crate::compile::context::CompileContext;
use crate::compile::logical::Hint;
use crate::compile::logical::lineage::Lineage;
use crate::compile::nested::field;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::expr::function::CUBE;
use leat_values::value::Type;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// Resolves column names, and the calls that are not scalar functions: aggregates, `EXPLODE` and
/// `OVER`.
pub(in crate::compile) trait Resolver {
    /// The dialect and semantics version used to compile the expression.
    fn rules(&self) -> DialectRules;
    /// The context of the statement that contains the expression.
    fn context(&self) -> CompileContext;
    /// What is known about the logical type of a compiled expression; see [`Lineage`].
    fn hint(&self, expr: &Expr) -> Hint {
        Lineage::default().expr(expr)
    }
    /// Lets the resolver replace a whole expression, such as a GROUP BY key, with one column.
    /// Returns `None` to have its subexpressions compiled instead.
    fn compile_whole(&mut self, _expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        Ok(None)
    }
    /// Resolves a name, which may be qualified.
    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error>;
    /// Compiles a non-scalar call; returns `None` for a scalar function.
    fn compile_call(&mut self, _call: &ast::Function, _name: &str, _at: Location) -> Result<Option<TypedExpr>, Error> {
        Ok(None)
    }
    /// Compiles a call with `OVER`.
    fn compile_over(
        &mut self,
        _call: &ast::Function,
        _over: &ast::WindowType,
        name: &str,
        at: Location,
    ) -> Result<TypedExpr, Error> {
        let remedy = match self.rules().corrections.uses_binder {
            true => "it in SELECT or ORDER BY, outside of other such calls; QUALIFY filters by it",
            false => "OVER in a SELECT without GROUP BY",
        };
        Err(Error::of(SqlState::WINDOWING_ERROR, at, format!("{name} OVER is not allowed here")).expected(remedy))
    }
}

/// For expressions that refer to no row.
pub(in crate::compile) struct ConstantResolver<'a>(
    pub(in crate::compile) DialectRules,
    pub(in crate::compile) &'a CompileContext,
);

impl Resolver for ConstantResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.0
    }

    fn context(&self) -> CompileContext {
        self.1.clone()
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        RowResolver(&Scope::empty(self.0, self.1)).resolve_name(expr)
    }
}

/// Resolves names to a row's columns.
pub(in crate::compile) struct RowResolver<'a>(pub(in crate::compile) &'a Scope);

impl Resolver for RowResolver<'_> {
    fn hint(&self, expr: &Expr) -> Hint {
        self.0.hint(expr)
    }

    fn rules(&self) -> DialectRules {
        self.0.rules
    }

    fn context(&self) -> CompileContext {
        self.0.context.clone()
    }

    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        Ok(self.0.find_computed(expr).cloned())
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        match expr {
            ast::Expr::Identifier(ident) => self.0.column(&crate::sql::to_identifier(ident)),
            ast::Expr::CompoundIdentifier(parts) => {
                let names: Vec<_> = parts.iter().map(crate::sql::to_identifier).collect();
                let has_schema = matches!(&names[..], [schema, table, _, ..] if crate::sql::Schema::of(schema).is_some()
                    && self.0.is_qualifier(table) && !self.0.is_qualifier(schema) && self.0.column(schema).is_err());
                let mut path = names
                    .into_iter()
                    .skip(usize::from(has_schema && self.0.rules.corrections.resolves_qualifiers))
                    .peekable();
                let Some(first) = path.next() else { return Err(Error::at(UNKNOWN_LOCATION, "a name is missing")) };
                let column = match path.next_if(|_| self.0.is_qualifier(&first)) {
                    Some(column) => self.0.qualified_column(&first, &column)?,
                    None if self.0.rules.corrections.resolves_qualifiers && self.0.level_of(&first, 0).is_none() => {
                        return Err(self.0.unknown_qualifier(&first));
                    }
                    None => self.0.column(&first)?,
                };
                path.try_fold(column, |typed, name| {
                    let is_text = typed.data_type == Type::String;
                    let record = is_text.then(|| crate::compile::coercion::implicit(&typed, self)).flatten();
                    field(record.unwrap_or(typed), &name, self.0.rules, &self.context())
                })
            }
            _ => Err(Error::unsupported(location_of(expr), "this is not supported here")),
        }
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        if matches!(name, "EXPLODE" | "UNNEST" | "CUBE_EXPLODE") {
            let [argument] = crate::compile::call::arguments(call, at, &self.context())?[..] else {
                return Err(Error::at(at, format!("{name} takes one array")));
            };
            let mut array = compile_expr(argument, self)?;
            if name == "CUBE_EXPLODE" && matches!(array.data_type, Type::Array(_)) {
                array =
                    TypedExpr::new(Expr::Call(&CUBE, vec![array.expr], None), Type::Array(Box::new(array.data_type)));
            }
            return self.0.explode(array, at).map(Some);
        }
        if name == "PROCTIME"
            && self.0.rules.has_proctime
            && let Some(record_time) = self.0.record_time()
        {
            return Ok(Some(record_time));
        }
        if crate::compile::bind::is_pattern_function(name) {
            let message = format!("{name} is only allowed in DEFINE and MEASURES of MATCH_RECOGNIZE");
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, message));
        }
        if crate::compile::aggregate::is_aggregate(name) {
            let error =
                Error::of(SqlState::GROUPING_ERROR, at, format!("{name} is an aggregate, which is not allowed here"));
            return Err(error.expected("it in SELECT or ORDER BY, outside of other aggregates; HAVING filters by it"));
        }
        Ok(None)
    }
}
