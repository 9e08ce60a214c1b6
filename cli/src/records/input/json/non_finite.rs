//! `NaN`, `Infinity` and `-Infinity`, which Python writes although JSON does not have them.

use std::borrow::Cow;

use leat_json::Quoting;

/// Replaces each with a zero and spaces, so that a JSON parser accepts it and positions stay.
pub(in crate::records::input) fn mask(document: &[u8]) -> Cow<'_, [u8]> {
    let mut masked = Cow::Borrowed(document);
    let mut quoting = Quoting::default();
    for (at, &byte) in document.iter().enumerate() {
        match byte {
            _ if quoting.step(byte) => {}
            b'N' | b'I' | b'-' => {
                let starts_value = at == 0 || b"[:, \t\r\n".contains(&document[at - 1]);
                let mut words = ["NaN", "Infinity", "-Infinity"].into_iter();
                if let Some(word) = words.find(|word| starts_value && document[at..].starts_with(word.as_bytes())) {
                    let word = &mut masked.to_mut()[at..at + word.len()];
                    word.fill(b' ');
                    word[0] = b'0';
                }
            }
            _ => {}
        }
    }
    masked
}

pub(in crate::records::input) fn has_nan(document: &str) -> bool {
    document.contains("NaN") && document.bytes().zip(mask(document.as_bytes()).iter()).any(|it| it == (b'N', &b'0'))
}
