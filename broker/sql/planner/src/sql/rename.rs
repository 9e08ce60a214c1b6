//! Rewrites the text of a statement for the new name of a view.

use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use super::dialect::LeatDialect;
use super::script::LineIndex;
use super::{Error, Identifier, StatementKind, Types, parse_with, quote_identifier};

/// The text with `new` wherever it defines or reads a name for which `is_old` holds. If columns are
/// qualified with that name, it stays as an alias.
///
/// # Errors
/// Returns the first syntax error.
pub fn with_renamed(
    text: &str,
    types: &Types,
    is_old: impl Fn(&Identifier) -> bool,
    new: &str,
) -> Result<String, Error> {
    let tokens = Tokenizer::new(&LeatDialect, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Error::at(error.location, error.message))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let (parsed, lines) = (parse_with(text, types)?, LineIndex::new(text));
    let start = |token: &TokenWithSpan| lines.byte_offset(text, token.span.start);
    // Each name, and whether its columns go by it.
    let mut names = Vec::new();
    for statement in &parsed {
        if let StatementKind::CreateAs(create) = &statement.kind {
            names.push((&create.name, false));
        }
        names.extend(statement.kind.named_tables().into_iter().map(|(name, table)| (name, table.alias.is_none())));
    }
    names.retain(|(name, _)| is_old(name));
    let is_period = |index: usize| tokens.get(index).is_some_and(|it| it.token == Token::Period);
    let is_word = |index: usize, text: &str| matches!(&tokens[index].token, Token::Word(it) if it.value.eq_ignore_ascii_case(text));
    let is_qualifier = |index: usize| is_period(index + 1) && names.iter().any(|(name, _)| is_word(index, &name.text));
    let needs_alias = (0..tokens.len()).any(is_qualifier);
    let (mut result, mut copied) = (String::new(), 0);
    for (index, token) in tokens.iter().enumerate() {
        if let Some((_, is_unaliased)) = names.iter().find(|(name, _)| name.at == token.span.start) {
            let written = &text[start(token)..lines.byte_offset(text, token.span.end)];
            result += &text[copied..start(token)];
            result += &if written.starts_with('"') {
                format!("\"{}\"", new.replace('"', "\"\""))
            } else {
                quote_identifier(new)
            };
            if *is_unaliased && needs_alias {
                result += &format!(" AS {written}");
            }
            copied = start(token) + written.len();
        } else if is_qualifier(index) && index >= 2 && is_period(index - 1) && is_word(index - 2, "public") {
            // An alias has no schema and no database.
            let first = if index >= 4 && is_period(index - 3) { index - 4 } else { index - 2 };
            result += &text[copied..start(&tokens[first]).max(copied)];
            copied = start(token);
        }
    }
    Ok(result + &text[copied..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_the_relation_change() {
        for (text, expected) in [
            ("CREATE VIEW v AS SELECT v, 'v' FROM t", "CREATE VIEW `w` AS SELECT v, 'v' FROM t"),
            (r#"SELECT * FROM "d"."public"."v" a, v b -- v"#, r#"SELECT * FROM "d"."public"."w" a, `w` b -- v"#),
            ("SELECT é, v.a, d.public.v.b FROM d.public.v", "SELECT é, v.a, v.b FROM d.public.`w` AS v"),
            ("WITH v AS (SELECT a FROM v) SELECT a FROM v", "WITH v AS (SELECT a FROM `w`) SELECT a FROM v"),
            ("SELECT (SELECT MAX(a) FROM v) FROM t", "SELECT (SELECT MAX(a) FROM `w`) FROM t"),
        ] {
            assert_eq!(with_renamed(text, &Types::default(), |name| name.matches("v"), "w").expect(text), expected);
        }
    }
}
