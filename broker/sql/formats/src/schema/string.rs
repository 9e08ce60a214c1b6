//! Validates and copies the strings of Avro and Protobuf payloads.

use leat_rows::codec::{load_first, put_tagged_len, tag};

/// With its tag and length, a string of this many bytes fills a `u128`.
const INLINE_BYTES_MAX: usize = 14;
const HIGH_BITS: u128 = u128::from_le_bytes([0x80; 16]);

/// Appends a string as a binary field. Appends nothing and returns `None` unless it is UTF-8.
#[inline(always)]
pub(super) fn put_utf8(out: &mut Vec<u8>, bytes: &[u8]) -> Option<()> {
    if bytes.len() <= INLINE_BYTES_MAX {
        let field = load_first(bytes) << 16 | (bytes.len() as u128) << 8 | u128::from(tag::STRING);
        if field & HIGH_BITS == 0 {
            let end = out.len() + 2 + bytes.len();
            out.extend_from_slice(&field.to_le_bytes());
            out.truncate(end);
            return Some(());
        }
    }
    put_any(out, bytes)
}

#[inline(never)]
fn put_any(out: &mut Vec<u8>, bytes: &[u8]) -> Option<()> {
    if !bytes.is_ascii() {
        str::from_utf8(bytes).ok()?;
    }
    put_tagged_len(out, tag::STRING, bytes.len());
    out.extend_from_slice(bytes);
    Some(())
}

#[cfg(test)]
mod tests {
    use leat_values::value::Value;

    use super::*;
    use leat_rows::codec::put_value;

    #[test]
    fn every_byte_of_a_string_is_validated_and_copied() {
        let letters = b"abcdefghijklmnopqrst";
        for middle in [&b""[..], b"\0", b"\x80", "é".as_bytes()] {
            for (before, after) in (0..20_usize).flat_map(|before| (0..20_usize).map(move |after| (before, after))) {
                let bytes = [&letters[..before], middle, &letters[..after]].concat();
                let (mut out, mut expected) = (vec![9], vec![9]);
                let text = str::from_utf8(&bytes);
                if let Ok(text) = text {
                    put_value(&mut expected, &Value::string(text));
                }
                assert_eq!(put_utf8(&mut out, &bytes).is_some(), text.is_ok());
                assert_eq!(out, expected);
            }
        }
    }
}
