//! SQL errors with source positions.

use leat_values::SqlState;
use leat_values::expr::{EvalError, shorten};
use sqlparser::tokenizer::Location;
use std::fmt;

/// An error in a statement, with its position in the source text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The 1-based line; 0 if the error applies to the whole statement.
    pub line: u64,
    /// The 1-based column, in characters.
    pub column: u64,
    /// The error message.
    pub message: String,
    /// What was expected at this position.
    pub expected: Option<String>,
    /// The "did you mean" suggestion: the known name most similar to the one in the statement.
    pub nearest: Option<String>,
    /// The source line that contains the error.
    pub text: Box<str>,
    /// The SQLSTATE, if the error has a specific one.
    pub state: Option<SqlState>,
    /// Boxed, because most functions of the planner return this error.
    pub(crate) kind: Option<Box<ErrorKind>>,
}

/// The errors that the planner handles itself, and that have no SQLSTATE of their own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// The message quotes a token, which may be a secret.
    UnexpectedToken,
    /// No function has this name, whatever the arguments are.
    UnknownFunction(String),
    /// No table or column has this name, which precedes a dot.
    UnknownQualifier(String),
}

/// Maximum number of characters of the source line to display.
const EXCERPT_CHARS_MAX: usize = 160;

impl Error {
    /// Creates an error at a location.
    pub fn at(location: Location, message: impl Into<String>) -> Error {
        let (line, column) = (location.line, location.column);
        Error {
            line,
            column,
            message: message.into(),
            expected: None,
            nearest: None,
            text: Box::default(),
            state: None,
            kind: None,
        }
    }

    /// Creates an error that has a specific SQLSTATE.
    pub fn of(state: SqlState, location: Location, message: impl Into<String>) -> Error {
        Error::at(location, message).with_state(state)
    }

    /// The error for valid SQL that Leat does not run.
    pub fn unsupported(location: Location, message: impl Into<String>) -> Error {
        Error::of(SqlState::FEATURE_NOT_SUPPORTED, location, message)
    }

    /// The error of a constant.
    pub fn evaluating(location: Location, EvalError(message, class): EvalError) -> Error {
        let state = class.state;
        Error::of(state, location, message)
    }

    /// The error for a token that the grammar does not allow here.
    pub(super) fn unexpected_token(location: Location, token: &str) -> Error {
        Error::at(location, format!("unexpected '{}'", shorten(token))).with_kind(ErrorKind::UnexpectedToken)
    }

    pub(crate) fn with_kind(self, kind: ErrorKind) -> Error {
        Error { kind: Some(Box::new(kind)), ..self }
    }

    /// Sets the SQLSTATE.
    pub fn with_state(self, state: SqlState) -> Error {
        Error { state: Some(state), ..self }
    }

    /// Adds what was expected at this position.
    pub fn expected(mut self, what: impl Into<String>) -> Error {
        self.expected = Some(what.into());
        self
    }

    /// Suggests the name in `candidates` that is most similar to `name`, if one is similar enough.
    pub fn suggest<'a>(mut self, name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Error {
        self.nearest = nearest(name, candidates).map(str::to_owned);
        self
    }

    /// Attaches the source line that contains the error, without its secrets.
    pub fn with_source(mut self, script: &str) -> Error {
        if self.text.is_empty() && self.line > 0 {
            let line = usize::try_from(self.line - 1).unwrap_or(usize::MAX);
            self.text = super::secrets::mask(script).lines().nth(line).unwrap_or_default().into();
            let column = usize::try_from(self.column.saturating_sub(1)).unwrap_or(usize::MAX);
            let written = script.lines().nth(line).and_then(|line| line.chars().nth(column));
            if self.kind.as_deref() == Some(&ErrorKind::UnexpectedToken) && self.text.chars().nth(column) != written {
                self.message = "syntax error in options, which are hidden because they may have a secret".to_owned();
            }
        }
        self
    }

    /// Renders the error over several lines: the message, the source line, and a caret below it.
    pub fn render(&self) -> String {
        let mut out = self.to_string();
        if self.line == 0 || self.text.is_empty() {
            return out;
        }
        let column = usize::try_from(self.column.saturating_sub(1)).unwrap_or(usize::MAX);
        let skipped_chars = column.saturating_sub(EXCERPT_CHARS_MAX / 2);
        let excerpt: String = self.text.chars().skip(skipped_chars).take(EXCERPT_CHARS_MAX).collect();
        // A tab stays a tab, so that the caret is below its character.
        let padding: String =
            excerpt.chars().take(column - skipped_chars).map(|c| if c == '\t' { '\t' } else { ' ' }).collect();
        out.push_str(&format!("\n  {excerpt}\n  {padding}^"));
        out
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "line {}, column {}: ", self.line, self.column)?;
        }
        f.write_str(&self.message)?;
        if let Some(expected) = &self.expected {
            write!(f, "; expected {expected}")?;
        }
        if let Some(nearest) = &self.nearest {
            write!(f, "; did you mean '{nearest}'?")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

/// The name in `candidates` that is most similar to `name`, if one is similar enough.
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name: Vec<char> = name.to_lowercase().chars().take(64).collect();
    let max_distance = (name.len() / 3).max(1) + 1;
    let distances = candidates.into_iter().map(|candidate| (edit_distance(&name, candidate), candidate));
    distances
        .filter(|(distance, _)| *distance <= max_distance)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// The Levenshtein edit distance.
fn edit_distance(a: &[char], b: &str) -> usize {
    let b: Vec<char> = b.to_lowercase().chars().take(64).collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, a_char) in a.iter().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, b_char) in b.iter().enumerate() {
            let substitution_cost = diagonal + usize::from(a_char != b_char);
            diagonal = row[j + 1];
            row[j + 1] = substitution_cost.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_shows_its_location_and_the_nearest_name() {
        let error = Error::at(Location::new(2, 8), "there is no column 'pagid'")
            .suggest("pagid", ["pageid", "userid"])
            .with_source("CREATE TABLE t AS\nSELECT pagid FROM s");
        assert_eq!(
            error.render(),
            "line 2, column 8: there is no column 'pagid'; did you mean 'pageid'?\n  SELECT pagid FROM s\n         ^"
        );
        assert_eq!(nearest("zzz", ["pageid"]), None);
    }
}
