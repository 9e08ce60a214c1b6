//! Parses the regular expression in the `PATTERN` of `MATCH_RECOGNIZE`.

use super::cursor::Cursor;
use super::{Error, Identifier};
use leat_plan::graph::Pattern;
use sqlparser::tokenizer::{Location, Token};

/// Maximum nesting depth of groups.
const DEPTH_MAX: usize = 32;

/// Maximum number of tokens.
const TOKENS_MAX: usize = 2_000;

/// A pattern with the names of its variables.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RowPattern {
    pub(crate) root: Pattern,
    pub(crate) variables: Vec<String>,
    /// The location of a `$`.
    pub(crate) end_anchor: Option<Location>,
    /// The location of a `{-`.
    pub(crate) exclusion: Option<Location>,
}

/// As in the SQL standard, an unquoted variable is in upper case.
pub(crate) fn variable_name(name: &Identifier) -> String {
    if name.quoted { name.text.clone() } else { name.text.to_uppercase() }
}

impl RowPattern {
    /// Parses a pattern in parentheses.
    pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<RowPattern, Error> {
        if cursor.clone().take_parenthesized()?.rest().len() > TOKENS_MAX {
            return Err(Error::at(cursor.location(), format!("the pattern has more than {TOKENS_MAX} tokens")));
        }
        let mut pattern = RowPattern { root: Pattern::Start, variables: Vec::new(), end_anchor: None, exclusion: None };
        pattern.root = pattern.primary(cursor, 0)?;
        Ok(pattern)
    }

    fn alternation(&mut self, cursor: &mut Cursor<'_>, depth: usize) -> Result<Pattern, Error> {
        if depth > DEPTH_MAX {
            return Err(Error::at(cursor.location(), format!("the pattern is nested more than {DEPTH_MAX} deep")));
        }
        let mut branches = vec![self.sequence(cursor, depth)?];
        while cursor.consume_token(&Token::Pipe) {
            branches.push(self.sequence(cursor, depth)?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Pattern::Alternation(branches) })
    }

    fn sequence(&mut self, cursor: &mut Cursor<'_>, depth: usize) -> Result<Pattern, Error> {
        let mut elements = Vec::new();
        while elements.is_empty() || !matches!(cursor.peek(), Token::Pipe | Token::RParen | Token::Comma | Token::Minus)
        {
            let primary = match cursor.peek() {
                // The tokenizer takes the anchor in `A$` for a part of the name.
                Token::Word(word) if word.quote_style.is_none() && word.value.ends_with('$') => {
                    let mut name = cursor.expect_identifier("a pattern variable")?;
                    name.text.pop();
                    elements.push(self.variable(&name));
                    self.end_anchor = Some(name.at);
                    Pattern::End
                }
                _ => self.primary(cursor, depth)?,
            };
            elements.push(quantified(primary, cursor)?);
        }
        Ok(if elements.len() == 1 { elements.remove(0) } else { Pattern::Sequence(elements) })
    }

    fn primary(&mut self, cursor: &mut Cursor<'_>, depth: usize) -> Result<Pattern, Error> {
        let at = cursor.location();
        if cursor.consume_token(&Token::Caret) {
            Ok(Pattern::Start)
        } else if consume_symbol(cursor, "$") {
            self.end_anchor = Some(at);
            Ok(Pattern::End)
        } else if cursor.consume_token(&Token::LParen) {
            let is_empty = *cursor.peek() == Token::RParen;
            let group = if is_empty { Pattern::Sequence(Vec::new()) } else { self.alternation(cursor, depth + 1)? };
            cursor.expect_token(&Token::RParen).map(|()| group)
        } else if *cursor.peek_at(1) == Token::Minus && cursor.consume_token(&Token::LBrace) {
            cursor.next();
            self.exclusion = Some(at);
            let excluded = self.alternation(cursor, depth + 1)?;
            cursor.expect_token(&Token::Minus)?;
            cursor.expect_token(&Token::RBrace).map(|()| Pattern::Exclusion(excluded.into()))
        } else if *cursor.peek_at(1) == Token::LParen && cursor.consume(&["PERMUTE"]) {
            cursor.next();
            let mut elements = vec![self.alternation(cursor, depth + 1)?];
            while cursor.consume_token(&Token::Comma) {
                elements.push(self.alternation(cursor, depth + 1)?);
            }
            cursor.expect_token(&Token::RParen).map(|()| Pattern::Permutation(elements))
        } else {
            Ok(self.variable(&cursor.expect_identifier("a pattern variable, or a group in parentheses")?))
        }
    }

    fn variable(&mut self, name: &Identifier) -> Pattern {
        let name = variable_name(name);
        Pattern::Variable(self.variables.iter().position(|other| *other == name).unwrap_or_else(|| {
            self.variables.push(name);
            self.variables.len() - 1
        }))
    }
}

/// `?` and `$` are tokenized as placeholders.
fn consume_symbol(cursor: &mut Cursor<'_>, symbol: &str) -> bool {
    cursor.consume_token(&Token::Placeholder(symbol.to_owned()))
}

/// Applies a quantifier, if one is next.
fn quantified(pattern: Pattern, cursor: &mut Cursor<'_>) -> Result<Pattern, Error> {
    let at = cursor.location();
    let (min, max) = if cursor.consume_token(&Token::Mul) {
        (0, None)
    } else if cursor.consume_token(&Token::Plus) {
        (1, None)
    } else if consume_symbol(cursor, "?") {
        (0, Some(1))
    } else if *cursor.peek_at(1) != Token::Minus && cursor.consume_token(&Token::LBrace) {
        let min = if *cursor.peek() == Token::Comma { 0 } else { count(cursor)? };
        let max = match cursor.consume_token(&Token::Comma) {
            true if *cursor.peek() == Token::RBrace => None,
            true => Some(count(cursor)?),
            false => Some(min),
        };
        cursor.expect_token(&Token::RBrace)?;
        (min, max)
    } else {
        return Ok(pattern);
    };
    if let Some(max) = max.filter(|max| *max < min) {
        return Err(Error::at(at, format!("the quantifier has a minimum of {min}, above its maximum of {max}")));
    }
    Ok(Pattern::Repetition { pattern: pattern.into(), min, max, is_greedy: !consume_symbol(cursor, "?") })
}

fn count(cursor: &mut Cursor<'_>) -> Result<u32, Error> {
    let at = cursor.location();
    let count = cursor.expect_integer("a number of repetitions")?;
    u32::try_from(count).map_err(|_| Error::at(at, format!("{count} repetitions are too many")).expected("+ or *"))
}
