//! Reads JSON Lines that differ from an earlier line only in their scalars into a block.
//! Names and punctuation are compared instead of parsed.

use std::borrow::Cow;

use leat_json::Cursor;

use super::number;
use crate::records::input::table::block::{Block, Kind, Scalar};

/// About this much text is validated and copied before it is known to match.
const WINDOW_BYTES: usize = 64 << 10;

/// The text of a line around its values.
pub(in crate::records::input::table) struct Template<'a> {
    prefixes: Vec<Literal<'a>>,
    suffix: Literal<'a>,
}

impl<'a> Template<'a> {
    /// Makes `text` the first row of `block`, if it is an object of scalars. Otherwise the caller
    /// must clear the block.
    pub(in crate::records::input::table) fn new(text: &'a str, line: u64, block: &mut Block) -> Option<Self> {
        let (mut cursor, mut names, mut prefixes, mut end) = (Cursor::new(text), Vec::new(), Vec::new(), 0);
        block.text.push_str(text);
        while cursor.token(if names.is_empty() { b'{' } else { b',' }) {
            cursor.peek_token()?;
            names.push(cursor.string().ok()?.into_owned());
            cursor.token(b':').then_some(())?;
            cursor.peek_token()?;
            prefixes.push(Literal::new(&text.as_bytes()[end..cursor.at]));
            read_scalar(&mut cursor, 0, block)?;
            end = cursor.at;
        }
        (!names.is_empty() && cursor.token(b'}') && cursor.peek_token().is_none()).then_some(())?;
        block.names = names.into();
        block.lines.push(line);
        Some(Template { prefixes, suffix: Literal::new(&text.as_bytes()[end..]) })
    }

    /// Appends whole lines from the start of `input` while they match, and returns their size.
    pub(in crate::records::input::table) fn read_lines(&self, input: &[u8], block: &mut Block) -> usize {
        let window = if input.len() < 2 * WINDOW_BYTES { input } else { &input[..WINDOW_BYTES] };
        let text = str::from_utf8(window).or_else(|error| str::from_utf8(&window[..error.valid_up_to()]));
        let (mut cursor, base, mut end) = (Cursor::new(text.unwrap_or_default()), block.text.len(), 0);
        block.text.push_str(cursor.text);
        while self.read_line(&mut cursor, base, block).is_some() {
            block.lines.push(block.lines[0] + block.lines.len() as u64);
            end = cursor.at;
        }
        block.cells.truncate(block.lines.len() * self.prefixes.len());
        block.unused_bytes = cursor.text.len() - end;
        end
    }

    #[inline(always)]
    fn read_line(&self, cursor: &mut Cursor<'_>, base: usize, block: &mut Block) -> Option<()> {
        for prefix in &self.prefixes {
            prefix.consume(cursor)?;
            read_scalar(cursor, base, block)?;
        }
        self.suffix.consume(cursor)?;
        cursor.byte(b'\r');
        cursor.byte(b'\n').then_some(())
    }
}

/// `block` has a copy of the cursor's text at `base`.
#[inline(always)]
fn read_scalar(cursor: &mut Cursor<'_>, base: usize, block: &mut Block) -> Option<()> {
    let start = cursor.at;
    let cell = match cursor.peek()? {
        b'"' => match cursor.string().ok()? {
            Cow::Borrowed(_) => Scalar::new(Kind::String, base + start + 1..base + cursor.at - 1),
            Cow::Owned(unescaped) => block.store(Kind::String, &unescaped),
        },
        b'n' => cursor.word("null").then_some(Scalar::NULL)?,
        b't' | b'f' => {
            (cursor.word("true") || cursor.word("false")).then_some(())?;
            Scalar::new(Kind::Boolean, base + start..base + cursor.at)
        }
        _ => {
            number(cursor)?;
            Scalar::new(Kind::Number, base + start..base + cursor.at)
        }
    };
    block.cells.push(cell);
    Some(())
}

/// Text whose first 16 bytes are compared as one number.
struct Literal<'a> {
    bytes: &'a [u8],
    head: u128,
    mask: u128,
}

impl<'a> Literal<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        let head = u128::from_le_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)));
        let mask = u128::from_le_bytes(std::array::from_fn(|at| if at < bytes.len() { 0xff } else { 0 }));
        Literal { bytes, head, mask }
    }

    #[inline(always)]
    fn consume(&self, cursor: &mut Cursor<'_>) -> Option<()> {
        let rest = &cursor.text.as_bytes()[cursor.at..];
        let is_next = match rest.first_chunk::<16>() {
            Some(head) if self.bytes.len() <= 16 => u128::from_le_bytes(*head) & self.mask == self.head,
            _ => rest.starts_with(self.bytes),
        };
        is_next.then(|| cursor.at += self.bytes.len())
    }
}
