//! Functions of `bytea`: encodings and hashes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::Md5;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::super::bytes::hex;
use super::super::{count_result, raw_arg, str_arg};
use super::Parameter::{Bytes, Text};
use super::{Arguments, EvalResult, Function, Returns, fail, fail_with, function, text};
use crate::SqlState;
use crate::expr::{EvalError, shorten};
use crate::value::Value;

/// The bytes in a line of Base64.
const LINE_BYTES: usize = 57;

pub(super) static FUNCTIONS: &[Function] = &[
    function(&["OCTET_LENGTH"], &[Text], Returns::Integer, length::<1>, ("OCTET_LENGTH('é')", "2")),
    function(&["OCTET_LENGTH", "LENGTH"], &[Bytes], Returns::Integer, length::<1>, ("LENGTH('é'::bytea)", "2")),
    function(&["BIT_LENGTH"], &[Text], Returns::Integer, length::<8>, ("BIT_LENGTH('a')", "8")),
    function(&["BIT_LENGTH"], &[Bytes], Returns::Integer, length::<8>, ("BIT_LENGTH('a'::bytea)", "8")),
    function(&["MD5"], &[Text], Returns::Text, md5, ("LEFT(MD5('a'), 4)", "0cc1")),
    function(&["MD5"], &[Bytes], Returns::Text, md5, ("LEFT(MD5('a'::bytea), 4)", "0cc1")),
    function(&["SHA224"], &[Bytes], Returns::Bytes, digest::<Sha224>, ("LENGTH(SHA224('a'))", "28")),
    function(&["SHA256"], &[Bytes], Returns::Bytes, digest::<Sha256>, ("LENGTH(SHA256('a'))", "32")),
    function(&["SHA384"], &[Bytes], Returns::Bytes, digest::<Sha384>, ("LENGTH(SHA384('a'))", "48")),
    function(&["SHA512"], &[Bytes], Returns::Bytes, digest::<Sha512>, ("LENGTH(SHA512('a'))", "64")),
    function(&["ENCODE"], &[Bytes, Text], Returns::Text, encode, ("ENCODE('hi', 'base64')", "aGk=")),
    function(&["DECODE"], &[Text; 2], Returns::Bytes, decode, ("DECODE('6869', 'hex')", "hi")),
    function(
        &["CONVERT_TO"],
        &[Text; 2],
        Returns::Bytes,
        |v| Ok(Value::Bytes(utf8(v)?.as_bytes().into())),
        ("CONVERT_TO('hi', 'UTF8')", "hi"),
    ),
    function(
        &["CONVERT_FROM"],
        &[Bytes, Text],
        Returns::Text,
        |v| text(utf8(v)?),
        ("CONVERT_FROM('hi', 'UTF8')", "hi"),
    ),
];

fn length<const UNITS_PER_BYTE: usize>(values: Arguments<'_, '_>) -> EvalResult {
    count_result(raw_arg(values, 0).len() * UNITS_PER_BYTE)
}

fn md5(values: Arguments<'_, '_>) -> EvalResult {
    text(hex(&Md5::digest(raw_arg(values, 0))))
}

fn digest<D: Digest>(values: Arguments<'_, '_>) -> EvalResult {
    Ok(Value::Bytes(D::digest(raw_arg(values, 0)).to_vec().into()))
}

fn utf8<'a>(values: Arguments<'a, '_>) -> Result<&'a str, EvalError> {
    if !["utf8", "utf-8"].iter().any(|name| name.eq_ignore_ascii_case(str_arg(values, 1))) {
        return fail("the only supported character encoding is 'UTF8'");
    }
    let valid = str::from_utf8(raw_arg(values, 0)).ok().filter(|text| !text.contains('\0'));
    valid.ok_or_else(|| EvalError::of(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "the bytes are not valid UTF-8"))
}

fn unknown_encoding(name: &str) -> EvalResult {
    fail_with(SqlState::INVALID_PARAMETER_VALUE, format!("there is no encoding '{}'", shorten(name)))
        .map_err(|error| error.with_remedy("use hex, base64 or escape"))
}

fn encode(values: Arguments<'_, '_>) -> EvalResult {
    let bytes = raw_arg(values, 0);
    let line = |chunk: &[u8]| BASE64.encode(chunk) + if chunk.len() == LINE_BYTES { "\n" } else { "" };
    let escape = |byte: &u8| match byte {
        0 | 128.. => format!("\\{byte:03o}"),
        b'\\' => "\\\\".to_owned(),
        _ => char::from(*byte).to_string(),
    };
    match str_arg(values, 1).to_ascii_lowercase().as_str() {
        "hex" => text(hex(bytes)),
        "base64" => text(bytes.chunks(LINE_BYTES).map(line).collect::<String>()),
        "escape" => text(bytes.iter().map(escape).collect::<String>()),
        other => unknown_encoding(other),
    }
}

fn decode(values: Arguments<'_, '_>) -> EvalResult {
    let (input, encoding) = (str_arg(values, 0), str_arg(values, 1).to_ascii_lowercase());
    let bytes = match encoding.as_str() {
        "hex" => parse_hex(input),
        "base64" => BASE64.decode(input.replace([' ', '\t', '\r', '\n'], "")).ok(),
        "escape" => parse_escaped(input.as_bytes()),
        other => return unknown_encoding(other),
    };
    let invalid = || {
        EvalError::of(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("'{}' is not valid in the encoding {encoding}", shorten(input)),
        )
    };
    bytes.map(|bytes| Value::Bytes(bytes.into())).ok_or_else(invalid)
}

/// Parses the text of a `bytea`.
pub(super) fn parse(input: &str) -> Option<Vec<u8>> {
    input.strip_prefix("\\x").map_or_else(|| parse_escaped(input.as_bytes()), parse_hex)
}

fn parse_hex(input: &str) -> Option<Vec<u8>> {
    let digit = |byte: Option<&u8>| char::from(*byte?).to_digit(16);
    let pairs = input.split([' ', '\t', '\r', '\n']).flat_map(|word| word.as_bytes().chunks(2));
    pairs.map(|pair| Some((digit(pair.first())? * 16 + digit(pair.get(1))?) as u8)).collect()
}

fn parse_escaped(mut input: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let (byte, length) = match *input {
            [] => return Some(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => ((a & 7) * 64 + (b & 7) * 8 + (c & 7), 4),
            [b'\\', ..] => return None,
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        input = &input[length..];
    }
}
