//! Takes an aggregate call apart: its arguments, `DISTINCT`, `ORDER BY` and the treatment of nulls.

use crate::compile::DialectRules;
use crate::sql::Error;
use sqlparser::ast::{
    self, DuplicateTreatment, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, JsonNullClause,
    NullTreatment,
};
use sqlparser::tokenizer::Location;

/// The parts of a call, without its `FILTER`.
pub(super) struct CallSyntax<'a> {
    /// `*` counts as none.
    pub(super) arguments: Vec<&'a ast::Expr>,
    pub(super) is_distinct: bool,
    /// `ORDER BY`, among the arguments or in `WITHIN GROUP`.
    pub(super) order: &'a [ast::OrderByExpr],
    pub(super) is_within_group: bool,
    /// `IGNORE NULLS` or `RESPECT NULLS`, or JSON's `ABSENT ON NULL` or `NULL ON NULL`.
    pub(super) nulls: Option<NullTreatment>,
}

impl<'a> CallSyntax<'a> {
    pub(super) fn of(call: &'a ast::Function, rules: DialectRules, at: Location) -> Result<CallSyntax<'a>, Error> {
        let order: &[ast::OrderByExpr] = if rules.corrections.reads_call_clauses { &call.within_group } else { &[] };
        let (nulls, is_within_group) = (call.null_treatment, !order.is_empty());
        let mut syntax = CallSyntax { arguments: Vec::new(), is_distinct: false, order, is_within_group, nulls };
        let FunctionArguments::List(list) = &call.args else { return Ok(syntax) };
        syntax.is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
        for argument in &list.args {
            match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => syntax.arguments.push(expr),
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => {}
                FunctionArg::Unnamed(_) if super::whole_row::counted_table(call).is_some() => {}
                FunctionArg::Unnamed(other) => {
                    return Err(Error::unsupported(at, format!("'{other}' is not supported here"))
                        .expected("a column, or (a, b)"));
                }
                _ => return Err(Error::unsupported(at, "named arguments are not supported here")),
            }
        }
        for clause in &list.clauses {
            match clause {
                FunctionArgumentClause::IgnoreOrRespectNulls(treatment) => syntax.nulls = Some(*treatment),
                FunctionArgumentClause::JsonNullClause(JsonNullClause::NullOnNull) => {
                    syntax.nulls = Some(NullTreatment::RespectNulls);
                }
                FunctionArgumentClause::JsonNullClause(JsonNullClause::AbsentOnNull) => {
                    syntax.nulls = Some(NullTreatment::IgnoreNulls);
                }
                FunctionArgumentClause::OrderBy(_) if is_within_group => {
                    return Err(Error::at(at, "an aggregate cannot have both ORDER BY and WITHIN GROUP"));
                }
                FunctionArgumentClause::OrderBy(order) => syntax.order = order,
                _ => return Err(Error::unsupported(at, format!("'{clause}' is not supported"))),
            }
        }
        Ok(syntax)
    }
}

/// If the last argument is an array of fractions: a call for each of them.
pub(super) fn split_fractions(call: &ast::Function) -> Option<Vec<ast::Function>> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let (FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Array(fractions))), others) = list.args.split_last()?
    else {
        return None;
    };
    let list = ast::FunctionArgumentList { args: others.to_vec(), ..list.clone() };
    let call = ast::Function { args: FunctionArguments::None, ..call.clone() };
    let with_fraction = |fraction: &ast::Expr| {
        let mut list = list.clone();
        list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(fraction.clone())));
        ast::Function { args: FunctionArguments::List(list), ..call.clone() }
    };
    Some(fractions.elem.iter().map(with_fraction).collect())
}
