//! Finds the ends of strings, and reads and writes their escapes.

use wide::{CmpEq as _, CmpLt as _, i8x16, u8x16};

use crate::load::load16;

/// Whether the first `len` bytes are ASCII. False unless they are at most 32, and `text` has 32.
#[inline(always)]
pub fn starts_with_short_ascii(text: &[u8], len: usize) -> bool {
    let [first, second, ..] = *text.as_chunks::<16>().0 else { return false };
    let high_bits = u8x16::from(first).move_mask() | (u8x16::from(second).move_mask() << 16);
    high_bits.trailing_zeros() as usize >= len
}

/// The number of ASCII characters before the first that a string would escape, up to 32.
#[inline(always)]
pub fn plain_len(text: &[u8; 32]) -> usize {
    let parts = text.as_chunks::<16>().0;
    (not_plain(&parts[0]) | (not_plain(&parts[1]) << 16) | (1 << 32)).trailing_zeros() as usize
}

/// Returns the index of the first quote, backslash or control character, and whether everything
/// before it is ASCII. `None` if there is none.
#[inline(always)]
pub fn find_delimiter(text: &[u8]) -> Option<(usize, bool)> {
    let (mut rest, mut non_ascii) = (text, 0);
    loop {
        let bytes = load16(rest);
        // Flipping bit 1 maps a quote to 0x20, right after the control characters, which stay below
        // 0x20.
        let flipped = bytes ^ u8x16::splat(2);
        let special = flipped.min(u8x16::splat(0x20)).cmp_eq(flipped) | bytes.cmp_eq(u8x16::splat(b'\\'));
        let special = special.move_mask();
        if special != 0 {
            non_ascii |= bytes.move_mask() & !special & (special - 1);
            let index = text.len() - rest.len() + special.trailing_zeros() as usize;
            // The zero padding also matches as control characters.
            return (index < text.len()).then_some((index, non_ascii == 0));
        }
        non_ascii |= bytes.move_mask();
        rest = rest.get(16..)?;
    }
}

/// One bit for each quote, backslash, control character and byte that is not ASCII.
#[inline(always)]
fn not_plain(bytes: &[u8; 16]) -> u64 {
    let bytes: i8x16 = bytes.map(u8::cast_signed).into();
    // As signed numbers, the bytes that are not ASCII are below the control characters.
    let special = (bytes ^ i8x16::splat(2)).cmp_lt(i8x16::splat(0x21)) | bytes.cmp_eq(i8x16::splat(0x5c));
    special.move_mask().cast_unsigned().into()
}

/// The length of the ASCII text without escapes before the first quote. `None` if another special
/// byte comes first, and possibly if fewer than 16 bytes follow the quote.
#[inline(always)]
pub fn plain_string_len(text: &[u8]) -> Option<usize> {
    continue_string(text, not_plain(text.first_chunk()?), 16)
}

/// Like [`plain_string_len`], for a string that is probably long.
#[inline(always)]
pub fn long_string_len(text: &[u8]) -> Option<usize> {
    continue_string(text, 0, 0)
}

/// `special` has the bits of [`not_plain`] for the first `next` bytes.
#[inline(always)]
fn continue_string(text: &[u8], mut special: u64, mut next: usize) -> Option<usize> {
    let mut start = 0;
    while special == 0 {
        let rest = text.get(next..)?;
        start = next;
        // The end of a string is hard to predict, so long ones take few steps.
        (special, next) = match rest.first_chunk::<64>() {
            Some(block) => {
                let parts = block.as_chunks::<16>().0;
                let low = not_plain(&parts[0]) | (not_plain(&parts[1]) << 16);
                (low | (not_plain(&parts[2]) << 32) | (not_plain(&parts[3]) << 48), next + 64)
            }
            None => (not_plain(rest.first_chunk()?), next + 16),
        };
    }
    let len = start + special.trailing_zeros() as usize;
    (text.get(len) == Some(&b'"')).then_some(len)
}

/// Whether the first `len` bytes are ASCII that needs no escapes. May be false if fewer than 16 bytes
/// follow them.
#[inline(always)]
pub fn starts_with_plain(text: &[u8], len: usize) -> bool {
    let Some(chunks) = text.as_chunks().0.get(..=len / 16) else { return false };
    let Some((last, whole)) = chunks.split_last() else { return false };
    whole.iter().fold(not_plain(last) & ((1 << (len % 16)) - 1), |bits, chunk| bits | not_plain(chunk)) == 0
}

/// Reads a string from after its opening quote, passes its unescaped parts to `put`, and returns what
/// follows it. Does not validate UTF-8.
#[inline(always)]
pub fn read(mut text: &[u8], mut put: impl FnMut(&[u8])) -> Option<&[u8]> {
    loop {
        let (part, rest) = text.split_at(find_delimiter(text)?.0);
        put(part);
        let char;
        (char, text) = match rest {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', escape @ ..] => unescape(escape)?,
            _ => return None,
        };
        put(char.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Reads what follows a backslash, and returns the character and the rest of the input.
#[inline]
fn unescape(escape: &[u8]) -> Option<(char, &[u8])> {
    let (first, rest) = escape.split_first()?;
    let char = match first {
        b'"' | b'\\' | b'/' => char::from(*first),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'u' => {
            let (unit, rest) = code_unit(rest)?;
            if let Some(char) = char::from_u32(unit.into()) {
                return Some((char, rest));
            }
            let (low_surrogate, rest) = code_unit(rest.strip_prefix(b"\\u")?)?;
            return Some((char::decode_utf16([unit, low_surrogate]).next()?.ok()?, rest));
        }
        _ => return None,
    };
    Some((char, rest))
}

/// Reads four hexadecimal digits.
#[inline]
fn code_unit(text: &[u8]) -> Option<(u16, &[u8])> {
    let (digits, rest) = text.split_first_chunk::<4>()?;
    let unit = digits.iter().try_fold(0, |unit, &digit| Some(unit << 4 | char::from(digit).to_digit(16)? as u16))?;
    Some((unit, rest))
}

/// Quotes UTF-8, with the escapes that `serde_json` chooses.
#[inline]
pub fn write(mut text: &[u8], out: &mut Vec<u8>) {
    const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.push(b'"');
    while let Some((index, _)) = find_delimiter(text) {
        out.extend_from_slice(&text[..index]);
        out.push(b'\\');
        match text[index] {
            byte @ (b'"' | b'\\') => out.push(byte),
            0x08 => out.push(b'b'),
            0x0c => out.push(b'f'),
            b'\n' => out.push(b'n'),
            b'\r' => out.push(b'r'),
            b'\t' => out.push(b't'),
            byte => out.extend_from_slice(&[b'u', b'0', b'0', b'0' + (byte >> 4), HEX_DIGITS[usize::from(byte & 15)]]),
        }
        text = &text[index + 1..];
    }
    out.extend_from_slice(text);
    out.push(b'"');
}

/// Appends `text` as a JSON string.
#[inline]
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    write(text.as_bytes(), out);
}
