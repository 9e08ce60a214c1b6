//! Reads JSON Lines that differ from an earlier line only in their scalars into a block.
//! Names and punctuation are compared instead of parsed.

use super::{Parser, find_special};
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
        let (mut parser, mut names, mut prefixes, mut end) = (Parser::new(text, 0), Vec::new(), Vec::new(), 0);
        block.text.push_str(text);
        while parser.token(if names.is_empty() { b'{' } else { b',' }) {
            parser.peek_token().filter(|&byte| byte == b'"')?;
            names.push(parser.string()?.into_owned());
            parser.token(b':').then_some(())?;
            parser.peek_token()?;
            prefixes.push(Literal::new(&text.as_bytes()[end..parser.at]));
            read_scalar(&mut parser, 0, block)?;
            end = parser.at;
        }
        (!names.is_empty() && parser.token(b'}') && parser.peek_token().is_none()).then_some(())?;
        block.names = names.into();
        block.lines.push(line);
        Some(Template { prefixes, suffix: Literal::new(&text.as_bytes()[end..]) })
    }

    /// Appends whole lines from the start of `input` while they match, and returns their size.
    pub(in crate::records::input::table) fn read_lines(&self, input: &[u8], block: &mut Block) -> usize {
        let window = if input.len() < 2 * WINDOW_BYTES { input } else { &input[..WINDOW_BYTES] };
        let text = str::from_utf8(window).or_else(|error| str::from_utf8(&window[..error.valid_up_to()]));
        let (mut parser, base, mut end) = (Parser::new(text.unwrap_or_default(), 0), block.text.len(), 0);
        block.text.push_str(parser.text);
        while self.read_line(&mut parser, base, block).is_some() {
            block.lines.push(block.lines[0] + block.lines.len() as u64);
            end = parser.at;
        }
        block.cells.truncate(block.lines.len() * self.prefixes.len());
        block.unused_bytes = parser.text.len() - end;
        end
    }

    #[inline(always)]
    fn read_line(&self, parser: &mut Parser<'_>, base: usize, block: &mut Block) -> Option<()> {
        for prefix in &self.prefixes {
            prefix.consume(parser)?;
            read_scalar(parser, base, block)?;
        }
        self.suffix.consume(parser)?;
        parser.byte(b'\r');
        parser.byte(b'\n').then_some(())
    }
}

/// `block` has a copy of the parser's text at `base`.
#[inline(always)]
fn read_scalar(parser: &mut Parser<'_>, base: usize, block: &mut Block) -> Option<()> {
    let start = parser.at;
    let cell = match parser.peek()? {
        b'"' => {
            let end = find_special(parser.text.as_bytes(), start + 1)?;
            if parser.text.as_bytes()[end] == b'"' {
                parser.at = end + 1;
                Scalar::new(Kind::String, base + start + 1..base + end)
            } else {
                parser.at = end;
                block.store(Kind::String, &parser.escaped_string(start)?)
            }
        }
        b'n' => parser.word("null").then_some(Scalar::NULL)?,
        b't' | b'f' => {
            (parser.word("true") || parser.word("false")).then_some(())?;
            Scalar::new(Kind::Boolean, base + start..base + parser.at)
        }
        _ => {
            parser.number()?;
            Scalar::new(Kind::Number, base + start..base + parser.at)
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
    fn consume(&self, parser: &mut Parser<'_>) -> Option<()> {
        let rest = &parser.text.as_bytes()[parser.at..];
        let is_next = match rest.first_chunk::<16>() {
            Some(head) if self.bytes.len() <= 16 => u128::from_le_bytes(*head) & self.mask == self.head,
            _ => rest.starts_with(self.bytes),
        };
        is_next.then(|| parser.at += self.bytes.len())
    }
}
