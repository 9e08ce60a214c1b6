//! Compares the tokenizer with `serde_json` and the standard library.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::Value;

use crate::load::load16;
use crate::number::{DIGITS_MAX, ShortNumber, decimal, double, int, skip_plain};
use crate::string::{find_delimiter, plain_string_len};
use crate::{Cursor, Scanner, compact, write_string};

const TEXT: &str = r#"[\x00-\x7f "\\é😀]{0,40}"#;
const STRING: &str = r#""([a-zé]{0,20}|\\["\\/bfnrt]|\\u[0dD][08cC][0-9a-f]{2}|\\ud83d\\ude00){0,4}""#;
const NUMBER: &str = r"-?(0|[1-9][0-9]{0,20})(\.[0-9]{1,20})?([eE][-+]?[0-9]{1,2})?";

fn documents() -> impl Strategy<Value = String> {
    prop_oneof![STRING, NUMBER, "null|true|false"].prop_recursive(3, 8, 3, |inner| {
        let member = (STRING, inner.clone()).prop_map(|(name, value)| format!("{name}\t: {value}"));
        prop_oneof![
            prop::collection::vec(inner, 0..3).prop_map(|items| format!("[{}]", items.join(","))),
            prop::collection::vec(member, 0..3).prop_map(|members| format!("{{{}}}", members.join(",\r\n"))),
        ]
    })
}

fn compare(text: &str) {
    let expected = serde_json::from_str::<Value>(text);
    // The grammar does not limit the magnitude of a number.
    if expected.as_ref().is_err_and(|error| error.to_string().starts_with("number out of range")) {
        return;
    }
    let mut scanner = Scanner { rest: text.as_bytes(), unescaped: &mut Vec::new() };
    let is_valid = scanner.skip().is_some() && scanner.peek().is_none() && scanner.rest.is_empty();
    assert_eq!(is_valid, expected.is_ok(), "{text}");

    let mut cursor = Cursor::new(text);
    let scalar = match cursor.peek_token() {
        Some(b'"') => cursor.string().map(Value::from),
        _ => cursor.number().map(|number| number.parse().unwrap()),
    };
    let expected = expected.ok().filter(|value| value.is_string() || value.is_number());
    assert_eq!(scalar.ok().filter(|_| cursor.peek_token().is_none()), expected, "{text}");
    if let Some(Value::String(string)) = expected {
        scanner.rest = text.as_bytes();
        assert_eq!(scanner.string(), Some(string.as_bytes()));
    }
}

#[test]
fn errors_say_what_is_missing_and_where() {
    let string = |text| Cursor::new(text).string().unwrap_err().to_string();
    assert_eq!(string("a"), "expected a string at byte 0");
    assert_eq!(string("\"a\n\""), "expected the end of the string at byte 2");
    assert_eq!(string(r#""\ud83d" "#), "expected valid escapes in the string that ends at byte 8");
    assert_eq!(Cursor::new("-1.e").number().unwrap_err().to_string(), "expected a digit at byte 3");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: leat_tests::tier::cases(256),
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(leat_tests::tier::first_seed()),
        ..ProptestConfig::default()
    })]

    #[test]
    fn edited_documents_are_read_as_by_serde_json(text in documents(), new in r#"[-+"\\,:\[\]{}01.eu \x0cé]"#) {
        compare(&text);
        for (at, old) in text.char_indices() {
            for rest in [&text[at..], &text[at + old.len_utf8()..], ""] {
                compare(&[&text[..at], &new, rest].concat());
                compare(&[&text[..at], rest].concat());
            }
        }
    }

    #[test]
    fn text_is_written_and_compacted_as_by_serde_json(text in TEXT) {
        let mut written = Vec::new();
        write_string(&text, &mut written);
        prop_assert_eq!(written, serde_json::to_vec(&text).unwrap());
        let value = serde_json::json!([text, { "a b": text }]);
        prop_assert_eq!(compact(&format!("{value:#}")), value.to_string());
    }

    #[test]
    fn simd_scans_match_scalar_scans(text in prop::collection::vec(any::<u8>(), 0..60)) {
        let mut expected = [0; 16];
        let len = text.len().min(16);
        expected[..len].copy_from_slice(&text[..len]);
        prop_assert_eq!(load16(&text).to_array(), expected);
        let special = text.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20));
        prop_assert_eq!(find_delimiter(&text), special.map(|index| (index, text[..index].is_ascii())));
    }

    #[test]
    fn plain_strings_end_at_the_first_quote(plain in "[ !#-\\[\\]-\x7f]{0,200}", special: u8, after in 0..90_usize) {
        for special in [special, b'"'] {
            let text = [plain.as_bytes(), &[special], &vec![b'"'; after]].concat();
            let end = text.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20 | 0x80..));
            let (expected, found) = (end.filter(|&end| text[end] == b'"'), plain_string_len(&text));
            prop_assert!(found == expected || (found.is_none() && after <= 16));
        }
    }

    #[test]
    fn numbers_match_the_standard_parser(before in "-?(0|[1-9][0-9]{0,16})", after in "(\\.[0-9]{1,16})?", rest in "[,} ].{0,3}|") {
        let number = format!("{before}{after}");
        let text = format!("{number}{rest}");
        let (text, rest) = (text.as_bytes(), rest.as_bytes());
        let is_short = number.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX;
        let is_read = is_short && !(number.starts_with('-') && number.parse() == Ok(0.0));
        prop_assert_eq!(double(text), is_read.then(|| (number.parse().unwrap(), rest)));
        let padded = [text, &[0; 48]].concat();
        let short = ShortNumber::read(padded.first_chunk().unwrap(), ShortNumber::double);
        let fits = is_read && number.trim_start_matches('-').len() <= DIGITS_MAX;
        prop_assert_eq!(short, fits.then(|| (number.parse().unwrap(), number.len())));
        if after.is_empty() {
            prop_assert_eq!(int(text), is_read.then(|| (number.parse().unwrap(), rest)));
        }
        if is_short {
            prop_assert_eq!(skip_plain(text), Some(rest));
            let (unscaled, scale) = (number.replace('.', "").parse::<i64>().unwrap(), after.len().saturating_sub(1));
            prop_assert_eq!(decimal(text), Some(((unscaled, scale as u8), rest)));
        }
    }
}
