//! A cursor over tokens.

use super::{Error, Hint, Identifier, Types};
use leat_values::logical::LogicalType;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

/// A cursor over the tokens of a statement.
#[derive(Debug, Clone)]
pub(super) struct Cursor<'a> {
    tokens: &'a [TokenWithSpan],
    position: usize,
    /// Where the statement ends.
    end: Location,
    /// The first `>` of a `>>` token has been consumed, as in `ARRAY<ARRAY<INT>>`.
    is_shift_split: bool,
    /// The named types defined by `CREATE TYPE`.
    types: Option<&'a Types>,
    hints: &'a [Hint],
}

impl<'a> Cursor<'a> {
    pub(super) fn new(tokens: &'a [TokenWithSpan], end: Location) -> Cursor<'a> {
        Cursor { tokens, position: 0, end, is_shift_split: false, types: None, hints: &[] }
    }

    pub(super) fn with_types(self, types: &'a Types) -> Cursor<'a> {
        Cursor { types: Some(types), ..self }
    }

    pub(super) fn with_hints(self, hints: &'a [Hint]) -> Cursor<'a> {
        Cursor { hints, ..self }
    }

    /// Removes these keywords from the end of the remaining tokens, if they are there.
    pub(super) fn strip_suffix(&mut self, words: &[&str]) -> bool {
        let has_suffix = self.rest().len() >= words.len()
            && self.rest().iter().rev().zip(words.iter().rev()).all(|(token, word)| is_word(&token.token, word));
        if has_suffix {
            self.tokens = &self.tokens[..self.tokens.len() - words.len()];
        }
        has_suffix
    }

    /// The hints of the statement.
    pub(super) fn hints(&self) -> &'a [Hint] {
        self.hints
    }

    /// Looks up a type defined by `CREATE TYPE`.
    pub(super) fn find_named_type(&self, name: &str) -> Option<LogicalType> {
        self.types?.get(&name.to_uppercase()).cloned()
    }

    pub(super) fn peek(&self) -> &'a Token {
        self.peek_at(0)
    }

    pub(super) fn peek_at(&self, ahead: usize) -> &'a Token {
        self.tokens.get(self.position + ahead).map_or(&Token::EOF, |token| &token.token)
    }

    pub(super) fn next(&mut self) -> Option<&'a TokenWithSpan> {
        let token = self.tokens.get(self.position);
        self.position += usize::from(token.is_some());
        token
    }

    /// The location of the next token.
    pub(super) fn location(&self) -> Location {
        self.tokens.get(self.position).map_or(self.end, |token| token.span.start)
    }

    pub(super) fn is_done(&self) -> bool {
        self.position >= self.tokens.len()
    }

    /// The remaining tokens.
    pub(super) fn rest(&self) -> &'a [TokenWithSpan] {
        &self.tokens[self.position..]
    }

    pub(super) fn end(&self) -> Location {
        self.end
    }

    /// Whether the next tokens are these keywords.
    pub(super) fn peek_keywords(&self, words: &[&str]) -> bool {
        words.iter().enumerate().all(|(ahead, word)| is_word(self.peek_at(ahead), word))
    }

    /// Consumes these keywords if they are next.
    pub(super) fn consume(&mut self, words: &[&str]) -> bool {
        let is_next = self.peek_keywords(words);
        if is_next {
            self.position += words.len();
        }
        is_next
    }

    /// Consumes this token if it is next.
    pub(super) fn consume_token(&mut self, token: &Token) -> bool {
        let is_next = self.peek() == token;
        self.position += usize::from(is_next);
        is_next
    }

    /// Consumes a `>`, which may be half of a `>>`.
    pub(super) fn consume_closing_angle(&mut self) -> bool {
        if *self.peek() == Token::ShiftRight {
            self.position += usize::from(self.is_shift_split);
            self.is_shift_split = !self.is_shift_split;
            return true;
        }
        self.consume_token(&Token::Gt)
    }

    /// Consumes one of these keywords, and returns it in upper case.
    pub(super) fn expect_one_of(&mut self, words: &[&'static str]) -> Result<&'static str, Error> {
        match words.iter().find(|word| is_word(self.peek(), word)) {
            Some(word) => {
                self.position += 1;
                Ok(word)
            }
            None => Err(self.unexpected(&words.join(", ")).suggest(&self.peek().to_string(), words.iter().copied())),
        }
    }

    pub(super) fn expect_word(&mut self, word: &'static str) -> Result<(), Error> {
        self.expect_one_of(&[word]).map(drop)
    }

    pub(super) fn expect_token(&mut self, token: &Token) -> Result<(), Error> {
        if self.consume_token(token) { Ok(()) } else { Err(self.unexpected(&format!("'{token}'"))) }
    }

    pub(super) fn expect_identifier(&mut self, expected: &str) -> Result<Identifier, Error> {
        let at = self.location();
        match self.peek() {
            Token::Word(word) => {
                self.position += 1;
                Ok(Identifier { text: word.value.clone(), quoted: word.quote_style.is_some(), schema: None, at })
            }
            _ => Err(self.unexpected(expected)),
        }
    }

    pub(super) fn expect_string(&mut self, expected: &str) -> Result<String, Error> {
        match self.peek() {
            Token::SingleQuotedString(text) => {
                self.position += 1;
                Ok(text.clone())
            }
            _ => Err(self.unexpected(expected)),
        }
    }

    pub(super) fn expect_integer(&mut self, expected: &str) -> Result<i64, Error> {
        let parsed = match self.peek() {
            Token::Number(text, _) => text.parse().ok(),
            _ => None,
        };
        let number = parsed.ok_or_else(|| self.unexpected(expected))?;
        self.position += 1;
        Ok(number)
    }

    /// Consumes a word, string or number, and returns it as a string.
    pub(super) fn expect_scalar(&mut self, expected: &str) -> Result<String, Error> {
        let is_negative = self.consume_token(&Token::Minus);
        let text = match self.peek() {
            Token::Word(word) => word.value.clone(),
            Token::SingleQuotedString(text) => text.clone(),
            Token::Number(text, _) if is_negative => format!("-{text}"),
            Token::Number(text, _) => text.clone(),
            _ => return Err(self.unexpected(expected)),
        };
        self.position += 1;
        Ok(text)
    }

    /// Consumes everything up to the next comma or closing bracket that is not nested in brackets.
    pub(super) fn take_list_item(&mut self) -> &'a [TokenWithSpan] {
        self.take_until(|token| matches!(token, Token::Comma | Token::RParen | Token::RBracket)).tokens
    }

    /// Consumes everything up to the next token outside of brackets for which `is_end` holds.
    pub(super) fn take_until(&mut self, is_end: impl Fn(&Token) -> bool) -> Cursor<'a> {
        let start = self.position;
        let mut depth = 0_usize;
        while let Some(token) = self.tokens.get(self.position).filter(|token| depth > 0 || !is_end(&token.token)) {
            match token.token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                _ => {}
            }
            self.position += 1;
        }
        Cursor::new(&self.tokens[start..self.position], self.location())
    }

    /// Consumes a pair of parentheses, and returns what is between them.
    pub(super) fn take_parenthesized(&mut self) -> Result<Cursor<'a>, Error> {
        self.expect_token(&Token::LParen)?;
        let inner = self.take_until(|token| *token == Token::RParen);
        self.expect_token(&Token::RParen).map(|()| inner)
    }

    /// Fails if any tokens remain.
    pub(super) fn finish(&self) -> Result<(), Error> {
        if self.is_done() { Ok(()) } else { Err(self.unexpected("the end of the statement")) }
    }

    /// Builds an error that reports the next token and what was expected instead.
    pub(super) fn unexpected(&self, expected: &str) -> Error {
        let error = match self.peek() {
            Token::EOF => Error::at(self.location(), "unexpected end of statement"),
            token => Error::unexpected_token(self.location(), &token.to_string()),
        };
        error.expected(expected)
    }
}

/// Whether a token is this unquoted word.
pub(super) fn is_word(token: &Token, word: &str) -> bool {
    matches!(token, Token::Word(other) if other.quote_style.is_none() && other.value.eq_ignore_ascii_case(word))
}
