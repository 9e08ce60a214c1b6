//! `EXCLUDE` at the end of a window frame. The syntax tree of `sqlparser` has no place for it, so it
//! travels in the name of the window's base. Calls that differ in it then compare as different.

use super::cursor::{Cursor, is_word};
use leat_plan::graph::Exclusion;
use sqlparser::ast::{Ident, WindowSpec};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// No name in a statement has this quote.
const MARKER_QUOTE: char = '[';

const CLAUSES: [(&[&str], Exclusion); 4] = [
    (&["EXCLUDE", "NO", "OTHERS"], Exclusion::NoOthers),
    (&["EXCLUDE", "CURRENT", "ROW"], Exclusion::CurrentRow),
    (&["EXCLUDE", "GROUP"], Exclusion::Group),
    (&["EXCLUDE", "TIES"], Exclusion::Ties),
];

/// If the clause is next, moves it into the window with which `tokens` end, and returns true.
pub(super) fn consume(cursor: &mut Cursor<'_>, tokens: &mut Vec<TokenWithSpan>) -> bool {
    let ends_frame = |last: &TokenWithSpan| ["PRECEDING", "FOLLOWING", "ROW"].iter().any(|it| is_word(&last.token, it));
    let is_next = |words: &[&str]| cursor.peek_keywords(words) && *cursor.peek_at(words.len()) == Token::RParen;
    let clause = CLAUSES.into_iter().find(|(words, _)| is_next(words));
    let Some((words, _)) = clause.filter(|_| tokens.last().is_some_and(ends_frame)) else { return false };
    let mut depth = 0;
    let opening = tokens.iter().rposition(|it| {
        depth += i32::from(it.token == Token::RParen) - i32::from(it.token == Token::LParen);
        depth < 0
    });
    let Some(first) = opening.map(|opening| opening + 1) else { return false };
    let base = match &tokens[first].token {
        Token::Word(word) if word.keyword == Keyword::NoKeyword => Some(word.value.clone()),
        _ => None,
    };
    let (at, replaced) = (cursor.location(), first..first + usize::from(base.is_some()));
    let marker = Token::make_word(&format!("{}{}", base.unwrap_or_default(), words.join(" ")), Some(MARKER_QUOTE));
    tokens.splice(replaced, [TokenWithSpan::at(marker, at, at)]);
    cursor.consume(words)
}

/// Removes the clause from a window.
pub(crate) fn take_exclusion(spec: &mut WindowSpec) -> Option<Exclusion> {
    let marker = spec.window_name.take_if(|name| name.quote_style == Some(MARKER_QUOTE))?;
    let split = |(words, exclusion): (&[&str], Exclusion)| {
        Some((marker.value.strip_suffix(words.join(" ").as_str())?, exclusion))
    };
    let (base, exclusion) = CLAUSES.into_iter().find_map(split)?;
    spec.window_name = (!base.is_empty()).then(|| Ident::with_span(marker.span, base));
    Some(exclusion)
}
