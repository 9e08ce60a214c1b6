//! A value of a row, before its column has a type. Numbers keep their digits.

pub(super) mod parser;

use std::borrow::Cow;

use leat_json::write_string;

use super::block::Kind;

/// What a value can take in a record besides its text, as a converted date does.
pub(super) const VALUE_BYTES_MAX: usize = 48;
/// The size of an escape in a string within a string.
pub(super) const ESCAPE_BYTES_MAX: usize = 7;

/// The named values of a row or an object.
pub(super) type Fields<'a> = Vec<(Cow<'a, str>, Value<'a>)>;

#[derive(Debug, PartialEq)]
pub(super) enum Value<'a> {
    Null,
    /// Text from a format without types.
    Cell(&'a str),
    Boolean(bool),
    /// A number in JSON syntax, or `NaN`, `Infinity` or `-Infinity`.
    Number(Cow<'a, str>),
    /// A string that may stand for a date or for null.
    String(Cow<'a, str>),
    /// A string that is nothing else, unless `--type` makes it a time or a decimal.
    Text(Cow<'a, str>),
    /// A time of day or a duration in a workbook, such as `08:30:00`.
    Clock {
        text: &'a str,
        millis: i64,
        is_duration: bool,
    },
    Typed(Typed<'a>),
    Array(Vec<Value<'a>>),
    Object(Fields<'a>),
    Map(Fields<'a>),
}

/// A scalar of the type that its file declares for the column.
#[derive(Debug, PartialEq)]
pub(super) struct Typed<'a> {
    /// What options match, and what a key or a `VARCHAR` gets.
    pub(super) text: Cow<'a, str>,
    form: JsonForm,
}

#[derive(Debug, PartialEq)]
enum JsonForm {
    Bare,
    Quoted,
    Encoded(Box<str>),
}

impl<'a> Typed<'a> {
    /// A number or a boolean.
    pub(super) fn bare(text: impl Into<Cow<'a, str>>) -> Self {
        Typed { text: text.into(), form: JsonForm::Bare }
    }

    /// A value that is a string in JSON.
    pub(super) fn quoted(text: impl Into<Cow<'a, str>>) -> Self {
        Typed { text: text.into(), form: JsonForm::Quoted }
    }

    /// A value whose JSON is not its text.
    pub(super) fn encoded(text: String, json: String) -> Self {
        Typed { text: text.into(), form: JsonForm::Encoded(json.into()) }
    }

    /// The JSON, unless that is the text as a string.
    pub(super) fn json(&self) -> Option<&str> {
        match &self.form {
            JsonForm::Bare => Some(&self.text),
            JsonForm::Quoted => None,
            JsonForm::Encoded(json) => Some(json),
        }
    }
}

impl<'a> Value<'a> {
    /// Parses a document that is known to be valid JSON.
    pub(super) fn parse(document: &'a str) -> Result<Self, String> {
        parser::parse(document, 0).map(|(value, _)| value)
    }

    /// Whether this is an object with a field at `path`, whose names are separated by dots.
    pub(super) fn has_path(&self, path: &str) -> bool {
        let Value::Object(fields) = self else { return false };
        fields.iter().any(|(name, value)| {
            let rest = path.strip_prefix(&**name);
            rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix('.').is_some_and(|rest| value.has_path(rest)))
        })
    }

    /// A string as text without a type, for a column that the user has declared a number.
    pub(super) fn string_as_cell(&self) -> Option<Value<'_>> {
        self.text().filter(|_| matches!(self, Value::String(_) | Value::Text(_))).map(Value::Cell)
    }

    /// The value as a cell of a block, if it can be one.
    #[inline]
    pub(super) fn as_scalar(&self) -> Option<(Kind, &str)> {
        let scalar: (Kind, &str) = match self {
            Value::Null => (Kind::Null, ""),
            Value::Cell(text) => (Kind::Cell, *text),
            Value::Boolean(_) => (Kind::Boolean, self.text()?),
            Value::Number(text) => (Kind::Number, &**text),
            Value::String(text) => (Kind::String, &**text),
            Value::Text(text) => (Kind::Text, &**text),
            Value::Typed(Typed { text, form: JsonForm::Bare }) => (Kind::Bare, &**text),
            Value::Typed(Typed { text, form: JsonForm::Quoted }) => (Kind::Quoted, &**text),
            _ => return None,
        };
        Some(scalar)
    }

    /// The text of a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Value::Cell(text) | Value::Clock { text, .. } => Some(text),
            Value::Number(text) | Value::String(text) | Value::Text(text) => Some(text),
            Value::Typed(typed) => Some(&typed.text),
            Value::Boolean(true) => Some("true"),
            Value::Boolean(false) => Some("false"),
            Value::Null | Value::Array(_) | Value::Object(_) | Value::Map(_) => None,
        }
    }

    /// The text of a scalar, or else the value as JSON.
    pub(super) fn to_text(&self) -> Cow<'_, str> {
        self.text().map(Cow::Borrowed).unwrap_or_else(|| {
            let mut json = Vec::new();
            self.write_json(&mut json);
            Cow::Owned(String::from_utf8_lossy(&json).into_owned())
        })
    }

    /// An upper bound on the size of the value in a record, whatever its column's type.
    pub(super) fn bytes_max(&self) -> usize {
        VALUE_BYTES_MAX
            + match self {
                Value::Array(elements) => elements.iter().map(Value::bytes_max).sum(),
                Value::Object(fields) | Value::Map(fields) => {
                    fields.iter().map(|(name, value)| ESCAPE_BYTES_MAX * name.len() + value.bytes_max()).sum()
                }
                scalar => ESCAPE_BYTES_MAX * scalar.text().map_or(0, str::len),
            }
    }

    pub(super) fn write_json(&self, into: &mut Vec<u8>) {
        match self {
            Value::Cell(text) | Value::Clock { text, .. } => write_string(text, into),
            Value::String(text) | Value::Text(text) => write_string(text, into),
            Value::Typed(typed) => match typed.json() {
                Some(json) => into.extend_from_slice(json.as_bytes()),
                None => write_string(&typed.text, into),
            },
            Value::Null | Value::Boolean(_) | Value::Number(_) => {
                into.extend_from_slice(self.text().unwrap_or("null").as_bytes());
            }
            Value::Array(elements) => {
                into.push(b'[');
                for (index, element) in elements.iter().enumerate() {
                    into.extend((index > 0).then_some(b','));
                    element.write_json(into);
                }
                into.push(b']');
            }
            Value::Object(fields) | Value::Map(fields) => {
                into.push(b'{');
                for (index, (name, value)) in fields.iter().enumerate() {
                    into.extend((index > 0).then_some(b','));
                    write_string(name, into);
                    into.push(b':');
                    value.write_json(into);
                }
                into.push(b'}');
            }
        }
    }
}
