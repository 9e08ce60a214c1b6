//! Splits text into tokens that borrow from it. The caller builds values and limits their nesting.

use std::borrow::Cow;

use crate::error::{Error, Expected};
use crate::{number, string};

/// A position in a text. A token that is absent or malformed is not consumed.
#[derive(Debug, Clone, Copy)]
pub struct Cursor<'a> {
    pub text: &'a str,
    pub at: usize,
}

impl<'a> Cursor<'a> {
    #[inline]
    pub fn new(text: &'a str) -> Self {
        Cursor { text, at: 0 }
    }

    #[inline]
    pub fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips whitespace, and returns the next byte.
    #[inline]
    pub fn peek_token(&mut self) -> Option<u8> {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
        self.peek()
    }

    /// Consumes `byte` if it is next, and returns whether it was.
    #[inline]
    pub fn byte(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Like [`Self::byte`], after whitespace.
    #[inline]
    pub fn token(&mut self, byte: u8) -> bool {
        self.peek_token();
        self.byte(byte)
    }

    /// Like [`Self::byte`], for a word such as `null`.
    #[inline]
    pub fn word(&mut self, word: &str) -> bool {
        let is_next = self.text.as_bytes().get(self.at..).is_some_and(|rest| rest.starts_with(word.as_bytes()));
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Consumes a number, and returns its text.
    #[inline(always)]
    pub fn number(&mut self) -> Result<&'a str, Error> {
        let start = self.at;
        self.at = number::end(self.text.as_bytes(), start)?;
        Ok(&self.text[start..self.at])
    }

    /// Consumes a string, which is borrowed unless it has escapes.
    #[inline(always)]
    pub fn string(&mut self) -> Result<Cow<'a, str>, Error> {
        if self.peek() != Some(b'"') {
            return Err(Error { expected: Expected::String, at: self.at });
        }
        let start = self.at + 1;
        let end = self.delimiter(start)?;
        if self.text.as_bytes()[end] == b'"' {
            self.at = end + 1;
            return Ok(Cow::Borrowed(&self.text[start..end]));
        }
        let string;
        (string, self.at) = self.escaped_string(end)?;
        Ok(Cow::Owned(string))
    }

    /// The string whose first delimiter is at `end`, and the position after it.
    fn escaped_string(self, mut end: usize) -> Result<(String, usize), Error> {
        let bytes = self.text.as_bytes();
        while bytes[end] == b'\\' {
            end = self.delimiter(end + 2)?;
        }
        if bytes[end] != b'"' {
            return Err(Error { expected: Expected::StringEnd, at: end });
        }
        let invalid = Error { expected: Expected::ValidEscapes, at: end + 1 };
        let mut unescaped = Vec::with_capacity(end - self.at);
        string::read(&bytes[self.at + 1..], |part| unescaped.extend_from_slice(part)).ok_or(invalid)?;
        Ok((String::from_utf8(unescaped).map_err(|_| invalid)?, end + 1))
    }

    #[inline(always)]
    fn delimiter(&self, start: usize) -> Result<usize, Error> {
        match string::find_delimiter(self.text.as_bytes().get(start..).unwrap_or_default()) {
            Some((len, _)) => Ok(start + len),
            None => Err(Error { expected: Expected::StringEnd, at: start.max(self.text.len()) }),
        }
    }
}
