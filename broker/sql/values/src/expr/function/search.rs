//! Functions that search a string for a substring or a pattern.

use super::Parameter::{Boolean, Integer, Text};
use super::{
    Arguments, Eval, EvalResult, Function, RESULT_LENGTH_MAX, Returns, Semantics, count_result, function,
    function_with, int_arg, str_arg, string_result,
};
use crate::expr::{EvalError, Pattern};
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    function(&["SPLIT"], &[Text, Text], Returns::TextArray, split, ("SPLIT('a,b', ',')", "[a, b]")),
    Function {
        semantics: Semantics::Flink,
        ..function(
            &["SPLIT"],
            &[Text, Text],
            Returns::TextArray,
            |v| if str_arg(v, 0).is_empty() { Ok(Value::Array([].into())) } else { split(v) },
            ("SPLIT('', ',')", "[]"),
        )
    },
    function(&["SPLIT_INDEX"], &[Text, Text, Integer], Returns::Text, split_index, ("SPLIT_INDEX('a,b', ',', 1)", "b")),
    function(&["REPLACE"], &[Text, Text, Text], Returns::Text, replace, ("REPLACE('a-b', '-', '+')", "a+b")),
    function(
        &["TRANSLATE"],
        &[Text, Text, Text],
        Returns::Text,
        translate,
        ("TRANSLATE('hello', 'elo', 'ip')", "hipp"),
    ),
    Function {
        required: 2,
        ..function(
            &["INSTR"],
            &[Text, Text, Integer, Integer],
            Returns::Integer,
            instr,
            ("INSTR('banana', 'an', 1, 2)", "4"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        required: 2,
        takes_null: true,
        ..function(
            &["INSTR"],
            &[Text, Text, Integer, Integer],
            Returns::Integer,
            |v| if v.iter().any(|value| value.is_null()) { Ok(Value::Int(0)) } else { instr(v) },
            ("INSTR('banana', 'an', -3)", "2"),
        )
    },
    Function {
        required: 2,
        ..function(
            &["POSITION", "LOCATE"],
            &[Text, Text, Integer],
            Returns::Integer,
            |v| {
                let skipped = int_arg(v, 2).and_then(|from| usize::try_from(from.saturating_sub(1)).ok()).unwrap_or(0);
                count_result(position(str_arg(v, 1), str_arg(v, 0), skipped).unwrap_or(0))
            },
            ("POSITION('an' IN 'banana')", "2"),
        )
    },
    function(
        &["STARTSWITH", "STARTS_WITH"],
        &[Text, Text],
        Returns::Boolean,
        |v| Ok(Value::Bool(str_arg(v, 0).starts_with(str_arg(v, 1)))),
        ("STARTSWITH('leat', 'le')", "true"),
    ),
    function(
        &["ENDSWITH", "ENDS_WITH"],
        &[Text, Text],
        Returns::Boolean,
        |v| Ok(Value::Bool(str_arg(v, 0).ends_with(str_arg(v, 1)))),
        ("ENDSWITH('leat', 'at')", "true"),
    ),
    function(
        &["IS_ALPHA"],
        &[Text],
        Returns::Boolean,
        |v| all_chars(v, char::is_alphabetic),
        ("IS_ALPHA('a1')", "false"),
    ),
    function(
        &["IS_DIGIT"],
        &[Text],
        Returns::Boolean,
        |v| all_chars(v, |char| char.is_numeric()),
        ("IS_DIGIT('42')", "true"),
    ),
    function(
        &["IS_DECIMAL"],
        &[Text],
        Returns::Boolean,
        |v| Ok(Value::Bool(str_arg(v, 0).parse::<f64>().is_ok_and(f64::is_finite))),
        ("IS_DECIMAL('1.5')", "true"),
    ),
    Function {
        semantics: Semantics::Ksql,
        required: 2,
        ..function_with(
            &["REGEXP_EXTRACT"],
            &[Text, Text, Integer],
            Returns::Text,
            Eval::Regex(0, |pattern, v| Ok(pattern.extract(str_arg(v, 1), int_arg(v, 2).unwrap_or(0)))),
            ("REGEXP_EXTRACT('([a-z]+)@', 'me@home', 1)", "me"),
        )
    },
    Function {
        semantics: Semantics::Flink,
        required: 2,
        ..function_with(
            &["REGEXP_EXTRACT"],
            &[Text, Text, Integer],
            Returns::Text,
            Eval::Regex(1, |pattern, v| Ok(pattern.extract(str_arg(v, 0), int_arg(v, 2).unwrap_or(0)))),
            ("REGEXP_EXTRACT('me@home', '([a-z]+)@', 1)", "me"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        required: 2,
        ..function_with(
            &["REGEXP_EXTRACT_ALL"],
            &[Text, Text, Integer],
            Returns::TextArray,
            Eval::Regex(0, |pattern, v| Ok(pattern.extract_all(str_arg(v, 1), int_arg(v, 2).unwrap_or(0)))),
            ("REGEXP_EXTRACT_ALL('[0-9]+', 'a1b22')", "[1, 22]"),
        )
    },
    Function {
        semantics: Semantics::Flink,
        required: 2,
        ..function_with(
            &["REGEXP_EXTRACT_ALL"],
            &[Text, Text, Integer],
            Returns::TextArray,
            Eval::Regex(1, |pattern, v| Ok(pattern.extract_all(str_arg(v, 0), int_arg(v, 2).unwrap_or(1)))),
            ("REGEXP_EXTRACT_ALL('a1b22', '([0-9]+)')", "[1, 22]"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        ..function_with(
            &["REGEXP_REPLACE"],
            &[Text, Text, Text],
            Returns::Text,
            Eval::Regex(1, |pattern, v| string_result(Some(pattern.replace(str_arg(v, 0), str_arg(v, 2))?))),
            ("REGEXP_REPLACE('a1b22', '([0-9])+', '<$1>')", "a<1>b<2>"),
        )
    },
    Function {
        semantics: Semantics::Flink,
        ..function_with(
            &["REGEXP_REPLACE"],
            &[Text, Text, Text],
            Returns::Text,
            // Flink treats the replacement as a literal.
            Eval::Regex(1, |pattern, v| string_result(Some(pattern.replace_literally(str_arg(v, 0), str_arg(v, 2))))),
            ("REGEXP_REPLACE('a1b22', '[0-9]+', '#')", "a#b#"),
        )
    },
    function_with(
        &["REGEXP_LIKE", "REGEXP"],
        &[Text, Text],
        Returns::Boolean,
        Eval::Regex(1, |pattern, v| Ok(Value::Bool(pattern.regex().is_match(str_arg(v, 0))))),
        ("REGEXP_LIKE('leat', '^l.*t$')", "true"),
    ),
    function_with(
        &["REGEXP_SPLIT_TO_ARRAY"],
        &[Text, Text],
        Returns::TextArray,
        Eval::Regex(1, |pattern, v| Ok(pattern.split(str_arg(v, 0)))),
        ("REGEXP_SPLIT_TO_ARRAY('a, b;c', '[,;] *')", "[a, b, c]"),
    ),
    function_with(
        &["REGEXP_COUNT"],
        &[Text, Text],
        Returns::Integer,
        Eval::Regex(1, |pattern, v| count_result(pattern.regex().find_iter(str_arg(v, 0)).count())),
        ("REGEXP_COUNT('a1b22', '[0-9]+')", "2"),
    ),
    function_with(
        &["REGEXP_INSTR"],
        &[Text, Text],
        Returns::Integer,
        Eval::Regex(1, |pattern, v| {
            let first_match = pattern.regex().find(str_arg(v, 0));
            count_result(first_match.map_or(0, |first_match| str_arg(v, 0)[..first_match.start()].chars().count() + 1))
        }),
        ("REGEXP_INSTR('ab22', '[0-9]+')", "3"),
    ),
    function_with(
        &["REGEXP_SUBSTR"],
        &[Text, Text],
        Returns::Text,
        Eval::Regex(1, |pattern, v| Ok(pattern.extract(str_arg(v, 0), 0))),
        ("REGEXP_SUBSTR('ab22', '[0-9]+')", "22"),
    ),
];

/// `string LIKE pattern` with a pattern that may differ per row. The further arguments are the
/// escape character, if any, and whether case is ignored.
pub static LIKE: Function = function(
    &["LIKE"],
    &[Text, Text, Text, Boolean],
    Returns::Boolean,
    |v| {
        let pattern =
            Pattern::like_to_regex(str_arg(v, 1), str_arg(v, 2).chars().next(), v[3].as_bool() == Some(true))?;
        Ok(Value::Bool(Pattern::cached(&pattern)?.regex().is_match(str_arg(v, 0))))
    },
    ("", ""),
);

/// Restricts `\w`, `\d` and `\s` in a regular expression to ASCII, as in Java and RE2.
pub static ASCII_CLASSES: Function = function(&["ASCII_CLASSES"], &[Text], Returns::Text, ascii_classes, ("", ""));

fn ascii_classes(values: Arguments<'_, '_>) -> EvalResult {
    let (mut out, mut chars) = (String::new(), str_arg(values, 0).chars());
    while let Some(char) = chars.next() {
        // Brackets nest, so these are also valid within a class.
        match if char == '\\' { chars.next() } else { None } {
            Some('w') => out.push_str("[[:word:]]"),
            Some('W') => out.push_str("[[:^word:]]"),
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('s') => out.push_str("[[:space:]]"),
            Some('S') => out.push_str("[[:^space:]]"),
            escaped => out.extend(std::iter::once(char).chain(escaped)),
        }
    }
    string_result(Some(out))
}

pub(super) fn split(values: Arguments<'_, '_>) -> EvalResult {
    let (text, separator) = (str_arg(values, 0), str_arg(values, 1));
    Ok(Value::Array(if separator.is_empty() && !text.is_empty() {
        text.chars().map(|char| Value::string(char.encode_utf8(&mut [0; 4]))).collect()
    } else if separator.is_empty() {
        [Value::string("")].into()
    } else {
        text.split(separator).map(Value::string).collect()
    }))
}

/// `SPLIT_INDEX`: the index is 0-based. An empty separator does not split, and an empty string has
/// no parts.
fn split_index(values: Arguments<'_, '_>) -> EvalResult {
    let (input, separator) = (str_arg(values, 0), str_arg(values, 1));
    let Some(at) = int_arg(values, 2).and_then(|at| usize::try_from(at).ok()).filter(|_| !input.is_empty()) else {
        return Ok(Value::Null);
    };
    string_result(match *separator.as_bytes() {
        [] => Some(input).filter(|_| at == 0),
        // Searching for a character needs no preparation, unlike searching for a string.
        [byte] => {
            let mut separators = memchr::memchr_iter(byte, input.as_bytes());
            let start = at.checked_sub(1).map_or(Some(0), |skipped| Some(separators.nth(skipped)? + 1));
            start.and_then(|start| input.get(start..separators.next().unwrap_or(input.len())))
        }
        _ => input.split(separator).nth(at),
    })
}

/// `REPLACE`: an empty search string matches between all characters.
pub(super) fn replace(values: Arguments<'_, '_>) -> EvalResult {
    let (text, old, new) = (str_arg(values, 0), str_arg(values, 1), str_arg(values, 2));
    let result_len = text.matches(old).count().saturating_mul(new.len()).saturating_add(text.len());
    if result_len > RESULT_LENGTH_MAX.max(text.len()) {
        return Err(EvalError::new("the result of REPLACE exceeds 1 MiB"));
    }
    string_result(Some(text.replace(old, new)))
}

/// Replaces each character of the second string with the one at the same position in the third, or
/// removes it if there is none.
pub(super) fn translate(values: Arguments<'_, '_>) -> EvalResult {
    let to: Vec<char> = str_arg(values, 2).chars().collect();
    let replaced =
        str_arg(values, 0).chars().filter_map(|char| match str_arg(values, 1).chars().position(|old| old == char) {
            Some(at) => to.get(at).copied(),
            None => Some(char),
        });
    string_result(Some(replaced.collect::<String>()))
}

/// The 1-based character position of `substring` in `text`. The search starts after `skipped`
/// characters.
pub(super) fn position(text: &str, substring: &str, skipped: usize) -> Option<usize> {
    let from = text.char_indices().nth(skipped).map_or(text.len(), |(at, _)| at);
    let at = text[from..].find(substring)?;
    Some(skipped + text[from..from + at].chars().count() + 1)
}

/// The position of the nth occurrence of a substring, searching from a position; backwards from the
/// end if the position is negative.
pub(super) fn instr(values: Arguments<'_, '_>) -> EvalResult {
    let (text, substring) = (str_arg(values, 0), str_arg(values, 1));
    let (from, nth) = (int_arg(values, 2).unwrap_or(1), int_arg(values, 3).unwrap_or(1));
    let len = text.chars().count();
    let distance = usize::try_from(from.unsigned_abs()).unwrap_or(usize::MAX);
    let Some(nth) = usize::try_from(nth).ok().filter(|nth| *nth > 0 && distance > 0 && distance <= len) else {
        return Ok(Value::Int(0));
    };
    let matches = text.char_indices().enumerate().filter(|(_, (at, _))| text[*at..].starts_with(substring));
    let mut positions = matches.map(|(index, _)| index + 1);
    if from > 0 {
        return count_result(positions.filter(|index| *index >= distance).nth(nth - 1).unwrap_or(0));
    }
    let last_start_position = (len + 2).saturating_sub(distance + substring.chars().count());
    let positions: Vec<usize> = positions.by_ref().take_while(|index| *index <= last_start_position).collect();
    count_result(positions.iter().rev().nth(nth - 1).copied().unwrap_or(0))
}

/// Whether the string is non-empty and all its characters satisfy `predicate`.
fn all_chars(values: Arguments<'_, '_>, predicate: fn(char) -> bool) -> EvalResult {
    Ok(Value::Bool(!str_arg(values, 0).is_empty() && str_arg(values, 0).chars().all(predicate)))
}
