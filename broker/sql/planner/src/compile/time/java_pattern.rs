//! Finds the mistakes in Java's time patterns that silently give another time: letters in the wrong
//! case, and the notations of `strftime` and PostgreSQL.

use super::constant_text;
use crate::compile::context::CompileContext;
use crate::compile::session::DialectRules;
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_values::expr::function::{Eval, Function, Returns};
use leat_values::expr::{Expr, TimeFormat};
use sqlparser::tokenizer::Location;

/// Longer patterns are not written by hand, and are not checked.
const PATTERN_BYTES_MAX: usize = 200;

const FOREIGN_FIELDS: [(&str, &str); 33] = [
    ("%Y", "yyyy"),
    ("%y", "yy"),
    ("%m", "MM"),
    ("%-m", "M"),
    ("%B", "MMMM"),
    ("%b", "MMM"),
    ("%d", "dd"),
    ("%-d", "d"),
    ("%e", "d"),
    ("%j", "DDD"),
    ("%A", "EEEE"),
    ("%a", "EEE"),
    ("%H", "HH"),
    ("%I", "hh"),
    ("%p", "a"),
    ("%M", "mm"),
    ("%i", "mm"),
    ("%S", "ss"),
    ("%s", "ss"),
    ("%f", "SSSSSS"),
    ("%z", "Z"),
    ("%F", "yyyy-MM-dd"),
    ("%T", "HH:mm:ss"),
    ("HH24", "HH"),
    ("hh24", "HH"),
    ("HH12", "hh"),
    ("MI", "mm"),
    ("mi", "mm"),
    ("Month", "MMMM"),
    ("Mon", "MMM"),
    ("MON", "MMM"),
    (".MS", ".SSS"),
    ("T", "'T'"),
];

/// Splits a pattern into runs of one letter and literal text, and translates foreign fields.
fn tokens(pattern: &str) -> Vec<String> {
    let (mut tokens, mut rest) = (Vec::new(), pattern);
    while let Some(first) = rest.chars().next() {
        // In `dd%MM`, the sign is a separator.
        let is_separator = matches!(rest.as_bytes(), [b'%', a, b, ..] if a == b);
        let foreign = FOREIGN_FIELDS.iter().find(|(field, _)| !is_separator && rest.starts_with(field));
        let len = match foreign {
            Some((field, _)) => field.len(),
            None if first == '\'' => rest[1..].find('\'').map_or(rest.len(), |end| end + 2),
            None => rest.len() - rest.trim_start_matches(first).len(),
        };
        match foreign {
            Some((_, java)) => tokens.extend(self::tokens(java)),
            None => tokens.push(rest[..len].replace('Y', if first == 'Y' { "y" } else { "Y" })),
        }
        rest = &rest[len..];
    }
    tokens
}

fn letter(token: &str) -> Option<char> {
    token.chars().next().filter(char::is_ascii_alphabetic)
}

fn has_field(tokens: &[String], letters: &str) -> bool {
    tokens.iter().filter_map(|token| letter(token)).any(|letter| letters.contains(letter))
}

/// The pattern that was meant, judging each field by those next to it.
fn corrected(pattern: &str) -> Vec<String> {
    let mut tokens = tokens(pattern);
    let fields: Vec<usize> = (0..tokens.len()).filter(|&index| letter(&tokens[index]).is_some()).collect();
    for (position, &index) in fields.iter().enumerate() {
        let is = |position: usize, letters: &str| {
            fields.get(position).is_some_and(|&it| has_field(&tokens[it..=it], letters))
        };
        let (follows, precedes) =
            (|letters| is(position.wrapping_sub(1), letters), |letters| is(position + 1, letters));
        let is_attached = index > 0 && (tokens[index - 1] == ":" || letter(&tokens[index - 1]).is_some());
        let is_before_day = precedes("d") && !has_field(&tokens[index + 1..], "ML");
        let is_in_date = (follows("ydD") || precedes("ydD")) && !follows("HhKks") && !precedes("sS");
        let meant = match tokens[index].as_str() {
            "D" | "DD" if (follows("M") || precedes("Mm")) && !has_field(&tokens, "d") => "d",
            "m" | "mm" | "mmm" if is_in_date && !has_field(&tokens[..index], "ML") && !precedes("M") => "M",
            "M" | "MM"
                if follows("HhKk")
                    && !has_field(&tokens, "m")
                    && ((is_attached && !is_before_day) || has_field(&tokens[..index], "M")) =>
            {
                "m"
            }
            "SS" if follows("m") && !has_field(&tokens, "s") => "s",
            "sss" if follows("s") => "S",
            _ => continue,
        };
        tokens[index] = meant.repeat(tokens[index].len());
    }
    tokens
}

/// Checks the constant pattern of a call. The ksqlDB dialect only warns, and so does the Flink
/// dialect unless it would parse another date.
pub(in crate::compile) fn check_patterns(
    function: &Function,
    arguments: &[Expr],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<(), Error> {
    let Eval::Time(index, _) = function.eval else { return Ok(()) };
    let pattern = arguments.get(index).and_then(constant_text);
    if pattern.is_some() && TimeFormat::with_zone_name(pattern.as_deref(), None, false).is_ok_and(|it| it.has_week()) {
        return match (function.result == Returns::Text, rules.corrections.formats_weeks) {
            (true, true) => Ok(()),
            (true, false) => Err(Error::at(at, "the week 'w' of a time pattern needs feature level 6")),
            (false, _) => Err(Error::at(at, "a time pattern with the week 'w' can only format").expected("the day")),
        };
    }
    let Some(pattern) = pattern.filter(|it| rules.corrections.has_time_expressions && it.len() <= PATTERN_BYTES_MAX)
    else {
        return Ok(());
    };
    let tokens = corrected(&pattern);
    let meant = tokens.concat();
    let problem = |pattern: &str| TimeFormat::with_zone_name(Some(pattern), None, false).err();
    if meant != pattern && problem(&meant).is_none() {
        let is_date_misread = function.result != Returns::Text && meant.replace('S', "s") != pattern.replace('S', "s");
        let (meant, invalid) = (format!("'{}'", meant.replace('\'', "''")), problem(&pattern));
        let message = format!(
            "the time pattern '{pattern}' is read as in Java, where M is the month, m the minute, D the day of the year, S a fraction and % plain text"
        );
        if rules.is_strict || invalid.is_some() || (is_date_misread && !rules.errors_are_null) {
            return Err(Error::at(at, invalid.map_or(message, |error| error.0)).expected(meant));
        }
        context.note(Notice::warning(Code::Semantics, format!("{message}. Did you mean {meant}?")));
    } else if rules.is_strict && function.result != Returns::Text {
        note_gaps(&pattern, &tokens, context);
    }
    Ok(())
}

/// Warns of the fields that parsing assumes, or reads twice.
fn note_gaps(pattern: &str, tokens: &[String], context: &CompileContext) {
    let has = |letters| has_field(tokens, letters);
    let is_repeated = |field: char| tokens.iter().filter(|token| letter(token) == Some(field)).count() > 1;
    let gaps = [
        (has("MLdD") && !has("yu"), "has no year, so 1970 is assumed"),
        (has("d") && !has("MLD"), "has no month, so January is assumed"),
        (has("D") && has("MLd"), "has D, the day of the year, which overrides the month and the day"),
        (!pattern.contains('[') && "yMdHms".chars().any(is_repeated), "has a field twice, and the last one counts"),
    ];
    for (_, gap) in gaps.iter().filter(|(applies, _)| *applies) {
        context.note(Notice::warning(Code::Semantics, format!("the time pattern '{pattern}' {gap}.")));
    }
}
