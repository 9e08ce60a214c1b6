//! Splits JSON into tokens. Whatever it accepts is valid; it may refuse valid JSON that is unusual.

use crate::{number, string};

/// How deeply a skipped value may be nested.
const DEPTH_MAX: usize = 32;

/// Reads bytes that need not be UTF-8. `None` leaves them to a parser that can explain errors.
#[derive(Debug)]
pub struct Scanner<'a, 'b> {
    /// The unread input.
    pub rest: &'a [u8],
    /// Holds the last string if that had escapes.
    pub unescaped: &'b mut Vec<u8>,
}

impl<'a> Scanner<'a, '_> {
    /// Skips whitespace, and returns the next byte.
    #[inline(always)]
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.rest {
                [byte @ b'!'..=0xff, ..] => return Some(byte),
                [b' ' | b'\n' | b'\t' | b'\r', ref rest @ ..] => self.rest = rest,
                _ => return None,
            }
        }
    }

    /// Consumes `byte` if it is the next one after whitespace.
    #[inline(always)]
    pub fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        if is_next {
            self.rest = &self.rest[1..];
        }
        is_next
    }

    #[inline(always)]
    pub fn expect(&mut self, byte: u8) -> Option<()> {
        self.take(byte).then_some(())
    }

    #[inline(always)]
    pub fn literal(&mut self, text: &[u8]) -> Option<()> {
        self.rest = self.rest.strip_prefix(text)?;
        Some(())
    }

    /// The input that was consumed since `rest` was `earlier`.
    #[inline(always)]
    pub fn since(&self, earlier: &'a [u8]) -> &'a [u8] {
        &earlier[..earlier.len() - self.rest.len()]
    }

    /// Within an array or object: consumes the comma before an item, or the closing bracket.
    /// Returns whether an item follows.
    #[inline(always)]
    pub fn next_item(&mut self, is_first: bool, closing: u8) -> Option<bool> {
        if self.take(closing) { Some(false) } else { (is_first || self.take(b',')).then_some(true) }
    }

    /// Reads a string, and returns it as valid UTF-8.
    #[inline(always)]
    pub fn string(&mut self) -> Option<&[u8]> {
        self.expect(b'"')?;
        let (len, is_ascii) = string::find_delimiter(self.rest)?;
        let (text, [b'"', rest @ ..]) = self.rest.split_at(len) else { return self.escaped_string() };
        self.rest = rest;
        (is_ascii || str::from_utf8(text).is_ok()).then_some(text)
    }

    #[inline(never)]
    fn escaped_string(&mut self) -> Option<&[u8]> {
        self.unescaped.clear();
        self.rest = string::read(self.rest, |part| self.unescaped.extend_from_slice(part))?;
        str::from_utf8(self.unescaped).ok().map(str::as_bytes)
    }

    #[inline(always)]
    pub fn int(&mut self) -> Option<i64> {
        self.number(number::int(self.rest)?)
    }

    #[inline(always)]
    pub fn int32(&mut self) -> Option<i64> {
        self.int().filter(|int| i32::try_from(*int).is_ok())
    }

    #[inline(always)]
    pub fn double(&mut self) -> Option<f64> {
        number::double(self.rest).and_then(|parsed| self.number(parsed)).or_else(|| self.long_double())
    }

    /// Reads a fraction with many digits or an exponent, as most computed doubles have.
    #[inline]
    fn long_double(&mut self) -> Option<f64> {
        let start = self.rest;
        self.skip_any_number()?;
        let number = Some(self.since(start)).filter(|number| number.contains(&b'.'))?;
        str::from_utf8(number).ok()?.parse::<f64>().ok().filter(|double| double.is_normal())
    }

    #[inline(always)]
    fn number<T>(&mut self, parsed: (T, &'a [u8])) -> Option<T> {
        let number;
        (number, self.rest) = number::whole(parsed)?;
        Some(number)
    }

    /// Consumes a number without an exponent and of moderate length, and returns its text.
    #[inline(always)]
    pub fn plain_number(&mut self) -> Option<&'a [u8]> {
        let start = self.rest;
        self.number(((), number::skip_plain(start)?))?;
        Some(self.since(start))
    }

    /// Consumes a value of any kind.
    #[inline]
    pub fn skip(&mut self) -> Option<()> {
        self.literal(b"null").or_else(|| self.skip_at_depth(0))
    }

    fn skip_at_depth(&mut self, depth: usize) -> Option<()> {
        match self.peek()? {
            b'"' => self.string().map(drop),
            b'n' => self.literal(b"null"),
            b't' => self.literal(b"true"),
            b'f' => self.literal(b"false"),
            opening @ (b'[' | b'{') if depth < DEPTH_MAX => {
                self.rest = &self.rest[1..];
                let (mut is_first, closing) = (true, if opening == b'[' { b']' } else { b'}' });
                while self.next_item(std::mem::take(&mut is_first), closing)? {
                    if opening == b'{' {
                        self.string()?;
                        self.expect(b':')?;
                    }
                    self.skip_at_depth(depth + 1)?;
                }
                Some(())
            }
            _ => self.plain_number().map(drop).or_else(|| self.skip_any_number()),
        }
    }

    #[inline]
    fn skip_any_number(&mut self) -> Option<()> {
        let rest = &self.rest[number::end(self.rest, 0).ok()?..];
        // Only a leading zero can be followed by a digit.
        (!matches!(rest, [b'0'..=b'9', ..])).then(|| self.rest = rest)
    }
}

// Most values are null, ASCII strings without escapes, or plain numbers. The functions for them
// return the rest of the input, since the position of a `Scanner` is in memory.

#[inline(always)]
pub fn skip_plain(text: &[u8]) -> Option<&[u8]> {
    match text {
        [b'"', ..] => plain_string(text).map(|(_, rest)| rest),
        [b'n', b'u', b'l', b'l', rest @ ..] => Some(rest),
        _ => number::whole(((), number::skip_plain(text)?)).map(|((), rest)| rest),
    }
}

#[inline(always)]
pub fn plain_string(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let content = text.strip_prefix(b"\"")?;
    let (string, rest) = content.split_at_checked(string::plain_string_len(content)?)?;
    Some((string, rest.get(1..)?))
}
