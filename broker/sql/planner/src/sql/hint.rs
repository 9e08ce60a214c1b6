//! Hints: `/*+ NAME(arguments), ... */`. The parser only records them, because semantics versions 1
//! and 2 treat them as comments.

use super::cursor::Cursor;
use super::{Error, Setting, create, dialect};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer, Whitespace};

/// A hint comment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hint {
    /// What follows the `+`.
    text: String,
    /// Its location in the script.
    pub at: Location,
    /// The location of the token before it.
    pub(super) after: Location,
}

/// One hint of a comment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HintKind {
    /// `OPTIONS('name' = 'value', ...)`.
    Options(Vec<Setting>),
    /// `STATE_TTL('table' = 'duration', ...)`.
    StateTtl(Vec<Setting>),
    /// Any other hint, by its name in upper case.
    Other(String),
}

/// The text of a token that is a hint.
pub(super) fn hint_text(token: &Token) -> Option<&str> {
    if let Token::Whitespace(Whitespace::MultiLineComment(text)) = token { text.strip_prefix('+') } else { None }
}

/// Separates the hints of a statement from its other tokens. Hints before its first token are
/// comments.
pub(super) fn split(tokens: &[TokenWithSpan]) -> (Vec<TokenWithSpan>, Vec<Hint>) {
    let (mut others, mut hints) = (Vec::<TokenWithSpan>::new(), Vec::new());
    for token in tokens {
        match (hint_text(&token.token), others.last()) {
            (None, _) => others.push(token.clone()),
            (Some(text), Some(last)) => {
                hints.push(Hint { text: text.to_owned(), at: token.span.start, after: last.span.start });
            }
            (Some(_), None) => {}
        }
    }
    (others, hints)
}

impl Hint {
    /// Whether the comment looks like `OPTIONS`, even if it is misspelled or cannot be parsed.
    pub(crate) fn mentions_options(&self) -> bool {
        self.text.to_uppercase().contains("OPTION") || self.text.contains("'scan.")
    }

    /// Parses the comment. Every location in the result is that of the comment.
    ///
    /// # Errors
    /// Fails if the comment is not a list of hints.
    pub fn parse(&self) -> Result<Vec<HintKind>, Error> {
        let tokens = Tokenizer::new(&dialect::LeatDialect, &self.text).tokenize();
        let tokens = tokens.map_err(|error| Error::at(self.at, format!("invalid hint: {}", error.message)))?;
        let tokens = tokens.into_iter().filter(|token| !matches!(token, Token::Whitespace(_)));
        let tokens: Vec<TokenWithSpan> = tokens.map(|token| TokenWithSpan::at(token, self.at, self.at)).collect();
        let mut cursor = Cursor::new(&tokens, self.at);
        let mut hints = Vec::new();
        while !cursor.is_done() {
            let name = cursor.expect_identifier("the name of a hint")?.text.to_uppercase();
            hints.push(match name.as_str() {
                "OPTIONS" => HintKind::Options(create::settings(&mut cursor)?),
                "STATE_TTL" => HintKind::StateTtl(create::settings(&mut cursor)?),
                _ => {
                    cursor.take_list_item();
                    HintKind::Other(name)
                }
            });
            cursor.consume_token(&Token::Comma);
        }
        Ok(hints)
    }
}
