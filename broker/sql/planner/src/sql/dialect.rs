//! The `sqlparser` dialect for the syntax that ksqlDB and Flink share.

use super::{operators, predicates};
use sqlparser::ast::{
    AccessExpr, BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList,
    FunctionArguments, Ident, ObjectName, Subscript,
};
use sqlparser::dialect::{Dialect, GenericDialect};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token};
use std::any::TypeId;

/// The generic dialect, in which `a->b` is a field of `a`.
#[derive(Debug)]
pub(super) struct LeatDialect;

/// The precedence of `->`: above all binary operators.
const FIELD_PRECEDENCE: u8 = 145;

impl Dialect for LeatDialect {
    fn dialect(&self) -> TypeId {
        TypeId::of::<GenericDialect>()
    }

    fn is_identifier_start(&self, char: char) -> bool {
        GenericDialect.is_identifier_start(char)
    }

    fn is_identifier_part(&self, char: char) -> bool {
        GenericDialect.is_identifier_part(char)
    }

    fn is_delimited_identifier_start(&self, char: char) -> bool {
        GenericDialect.is_delimited_identifier_start(char)
    }

    fn allow_extract_single_quotes(&self) -> bool {
        true
    }

    fn supports_array_typedef_with_brackets(&self) -> bool {
        true
    }

    /// `a JOIN b JOIN c ON x ON y` joins `b` and `c` first.
    fn supports_left_associative_joins_without_parens(&self) -> bool {
        false
    }

    fn supports_string_escape_constant(&self) -> bool {
        true
    }

    fn supports_filter_during_aggregation(&self) -> bool {
        true
    }

    fn supports_select_wildcard_exclude(&self) -> bool {
        true
    }

    fn supports_select_wildcard_replace(&self) -> bool {
        true
    }

    fn supports_select_wildcard_rename(&self) -> bool {
        true
    }

    fn supports_window_function_null_treatment_arg(&self) -> bool {
        true
    }

    fn supports_named_fn_args_with_rarrow_operator(&self) -> bool {
        true
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    /// Needed for the keys of `MAP('a' := 1)` and the lambda parameters of `(k, v) => ...`, which
    /// are parsed as argument names.
    fn supports_named_fn_args_with_expr_name(&self) -> bool {
        true
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if parser.peek_token_ref().token == Token::Mul && parser.get_current_token().token == Token::Arrow {
            // `struct->*`.
            parser.next_token();
            return Some(Ok(Expr::Identifier(Ident::new("*"))));
        }
        if parser.consume_tokens(&[Token::LParen, Token::RParen]) {
            // The empty grouping set.
            return Some(Ok(Expr::Tuple(Vec::new())));
        }
        let Token::Word(word) = &parser.peek_token_ref().token else { return operators::parse_prefix(parser) };
        let (keyword, next) = (word.keyword, &parser.peek_nth_token_ref(1).token);
        match (keyword, next) {
            _ if word.quote_style.is_some() => None,
            // `user` is a common column name, so it is parsed as an identifier. As a function it
            // would be meaningless, because a pipeline has no user.
            (Keyword::USER, next) if *next != Token::LParen => Some(parser.parse_identifier().map(Expr::Identifier)),
            (Keyword::CAST | Keyword::TRY_CAST, Token::LParen) => Some(parse_cast(parser, keyword)),
            (Keyword::GROUPING, Token::Word(next))
                if next.keyword == Keyword::SETS && parser.peek_nth_token_ref(2).token == Token::LParen =>
            {
                Some(parse_grouping_sets(parser))
            }
            (Keyword::TRIM, Token::LParen) => Some(parse_trim(parser)),
            (Keyword::MAP, Token::LBracket) => Some(parse_map(parser)),
            (_, Token::LParen) if super::json::is_json_path_function(&word.value) => Some(super::json::call(parser)),
            _ => None,
        }
    }

    /// Chains of AND and OR become balanced trees, so thousands of conditions are only a dozen
    /// levels deep.
    fn parse_infix(&self, parser: &mut Parser<'_>, first: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
        if predicates::is_symmetric_next(parser) {
            return Some(predicates::parse_symmetric(parser, first));
        }
        let (keyword, op) = match &parser.peek_token_ref().token {
            Token::Word(word) if word.keyword == Keyword::AND => (Keyword::AND, BinaryOperator::And),
            Token::Word(word) if word.keyword == Keyword::OR => (Keyword::OR, BinaryOperator::Or),
            _ => return operators::parse_infix(parser, first),
        };
        let mut operands = vec![first.clone()];
        while parser.parse_keyword(keyword) {
            match parser.parse_subexpr(precedence) {
                Ok(operand) => operands.push(operand),
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(balanced_tree(operands, &op)))
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        match parser.peek_token_ref().token {
            Token::Arrow if operators::is_field_next(parser) => Some(Ok(FIELD_PRECEDENCE)),
            // `:=` ends the expression before it, which is the name of an argument.
            Token::Assignment => Some(Ok(0)),
            ref other => operators::precedence(other).map(Ok),
        }
    }
}

/// Combines the operands, in order, into a tree of minimal depth. There must be at least one.
pub(crate) fn balanced_tree(mut operands: Vec<Expr>, op: &BinaryOperator) -> Expr {
    let right = operands.split_off(operands.len().div_ceil(2));
    if right.is_empty() {
        return operands.pop().unwrap_or_else(|| Expr::Identifier(Ident::new("")));
    }
    let (left, right) = (balanced_tree(operands, op), balanced_tree(right, op));
    Expr::BinaryOp { left: left.into(), op: op.clone(), right: right.into() }
}

/// Parses `CAST(x AS type)`. `sqlparser` does not know all types of both dialects, so the type is
/// kept as a string.
fn parse_cast(parser: &mut Parser<'_>, keyword: Keyword) -> Result<Expr, ParserError> {
    parser.next_token();
    parser.expect_token(&Token::LParen)?;
    let expr = Box::new(parser.parse_expr()?);
    parser.expect_keyword_is(Keyword::AS)?;
    let (mut type_text, mut depth) = (String::new(), 0_usize);
    loop {
        let next = parser.next_token();
        match next.token {
            Token::EOF => return parser.expected(")", next),
            Token::RParen if depth == 0 => break,
            Token::RParen => depth -= 1,
            Token::LParen => depth += 1,
            _ => {}
        }
        type_text.push_str(&next.token.to_string());
        type_text.push(' ');
    }
    let kind = if keyword == Keyword::CAST { CastKind::Cast } else { CastKind::TryCast };
    let data_type = DataType::Custom(ObjectName::from(Ident::new(type_text)), Vec::new());
    Ok(Expr::Cast { kind, expr, data_type, format: None })
}

/// Parses `TRIM`, also as `TRIM(x, characters)` and `TRIM(LEADING FROM x)`. Only those two forms have
/// `trim_characters`.
fn parse_trim(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    parser.next_token();
    parser.expect_token(&Token::LParen)?;
    let has_side = [Keyword::BOTH, Keyword::LEADING, Keyword::TRAILING].into_iter().any(|it| parser.peek_keyword(it));
    let trim_where = has_side.then(|| parser.parse_trim_where()).transpose()?;
    let mut trim_characters = parser.parse_keyword(Keyword::FROM).then(Vec::new);
    let (mut expr, mut trim_what) = (Box::new(parser.parse_expr()?), None);
    if parser.consume_token(&Token::Comma) {
        trim_characters = Some(vec![parser.parse_expr()?]);
    } else if trim_characters.is_none() && parser.parse_keyword(Keyword::FROM) {
        trim_what = Some(std::mem::replace(&mut expr, Box::new(parser.parse_expr()?)));
    }
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Trim { expr, trim_where, trim_what, trim_characters })
}

/// Parses `MAP['a', 1]` as the constructor `MAP('a', 1)`. With only one value in the brackets, it
/// is instead a lookup in a column named `map`.
fn parse_map(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let name = parser.parse_identifier()?;
    parser.expect_token(&Token::LBracket)?;
    let mut items = parser.parse_comma_separated(|parser| parser.parse_expr())?;
    parser.expect_token(&Token::RBracket)?;
    if items.len() == 1 {
        let index = items.remove(0);
        let access_chain = vec![AccessExpr::Subscript(Subscript::Index { index })];
        return Ok(Expr::CompoundFieldAccess { root: Expr::Identifier(name).into(), access_chain });
    }
    Ok(function(name, items.into_iter().map(|item| FunctionArg::Unnamed(FunctionArgExpr::Expr(item))).collect()))
}

/// Parses `GROUPING SETS (...)` as a call, like `ROLLUP` and `CUBE`. `sqlparser` does not nest them.
fn parse_grouping_sets(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let name = Ident::with_span(parser.next_token().span, "GROUPING SETS");
    parser.next_token();
    parser.expect_token(&Token::LParen)?;
    let sets = parser.parse_comma_separated(|parser| parser.parse_expr())?;
    parser.expect_token(&Token::RParen)?;
    Ok(function(name, sets.into_iter().map(|set| FunctionArg::Unnamed(FunctionArgExpr::Expr(set))).collect()))
}

/// Builds a call with positional arguments.
pub(crate) fn plain_call(name: &str, arguments: &[&Expr], at: Location) -> Expr {
    let arguments = arguments.iter().map(|&it| FunctionArg::Unnamed(FunctionArgExpr::Expr(it.clone())));
    function(Ident::with_span(at.span_to(at), name), arguments.collect())
}

/// Builds a plain function call.
pub(super) fn function(name: Ident, args: Vec<FunctionArg>) -> Expr {
    let args = FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() };
    Expr::Function(Function {
        name: ObjectName::from(name),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(args),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}
