//! How one column of a sink reaches its column in PostgreSQL: as an array of text, which the server
//! parses as the column's type.

use std::borrow::Cow;

use bytes::BufMut;
use leat_connector_api::{Change, Column, Error, Result};
use leat_values::logical::LogicalType;
use leat_values::postgres::{self, PgType, Style};
use leat_values::value::{Type, Value};

use crate::postgres::client::quote_identifier;
use crate::postgres::types::Attribute;

pub(super) struct Binding {
    /// Of the sink's columns.
    index: usize,
    pub(super) is_key: bool,
    pub(super) attribute: Attribute,
    data_type: LogicalType,
    /// The type whose text is sent.
    text_type: PgType,
}

impl Binding {
    pub(super) fn new(index: usize, column: &Column, is_key: bool, attribute: &Attribute) -> Result<Binding> {
        let data_type = column.data_type.clone();
        let own = PgType::of(&data_type);
        let text_type = match (attribute.base_type, attribute.is_array) {
            _ if own == PgType::TEXT => own,
            (Some(PgType::JSON | PgType::JSONB), false) => PgType::JSONB,
            (Some(PgType::JSON | PgType::JSONB), true)
                if own != PgType::TEXT_ARRAY && matches!(data_type, LogicalType::Array(_)) =>
            {
                PgType::JSONB_ARRAY
            }
            _ => own,
        };
        let is_valid = match (text_type.element(), attribute.is_array) {
            (Some(element), true) => is_assignable(element, attribute.base_type),
            (None, true) => text_type == PgType::TEXT,
            (_, false) => is_assignable(text_type, attribute.base_type),
        };
        if !is_valid {
            return Err(Error::Fatal(format!(
                "the column {} is {data_type}, but {} in PostgreSQL; declare it as {}",
                column.name,
                attribute.type_name,
                attribute.logical_type()
            )));
        }
        Ok(Binding { index, is_key, attribute: attribute.clone(), data_type, text_type })
    }

    pub(super) fn sql_name(&self) -> String {
        quote_identifier(&self.attribute.name)
    }

    /// The value in the batch `b`. A cast to the declared type would truncate a string silently,
    /// whereas the assignment that follows this cast fails.
    pub(super) fn sql_value(&self) -> String {
        format!("b.{}{}", self.sql_name(), self.cast(&self.attribute.base_name))
    }

    /// The value as the column stores it. Naming a domain would need a privilege on its schema.
    pub(super) fn sql_stored_value(&self) -> String {
        self.sql_value() + &self.cast(&self.attribute.modified_base_name)
    }

    /// The stored value, in a form with few hash collisions. The hash of an integer folds its halves, and that of a decimal
    /// ignores its sign.
    pub(super) fn sql_hash_input(&self) -> String {
        match !self.attribute.is_array && self.attribute.base_type.is_some_and(|it| it.category() == 'N') {
            true => format!("pg_catalog.trim_scale({}::numeric)::text", self.sql_stored_value()),
            false => self.sql_stored_value(),
        }
    }

    fn cast(&self, base: &str) -> String {
        format!("::{base}{}", if self.attribute.is_array { "[]" } else { "" })
    }

    /// Compares the batch `b` with the table `t`, whose numbers and times may have been rounded.
    pub(super) fn sql_match(&self) -> String {
        let is_rounded = self.attribute.base_type.is_some_and(|it| matches!(it.category(), 'N' | 'D' | 'T'));
        format!("t.{} = {}", self.sql_name(), if is_rounded { self.sql_stored_value() } else { self.sql_value() })
    }

    /// Whether PostgreSQL rounds or cuts values without an error.
    pub(super) fn loses_precision(&self) -> bool {
        let scalar = if let LogicalType::Array(item) = &self.data_type { &**item } else { &self.data_type };
        let scale = self.attribute.numeric_digits().map(|digits| digits.1);
        match (scalar.data_type(), self.attribute.base_type.unwrap_or(PgType::TEXT)) {
            (_, PgType::CHAR | PgType::NAME) => true,
            (_, PgType::FLOAT4) => !matches!(PgType::of(scalar), PgType::FLOAT4 | PgType::INT2),
            (Type::Decimal(16.., _), PgType::FLOAT8) => true,
            (Type::Decimal(_, own), _) => scale.is_some_and(|scale| scale < own.into()),
            (Type::Double, _) => scale.is_some(),
            (own, PgType::DATE) => own.is_timestamp(),
            (own, PgType::TIME | PgType::TIMESTAMP | PgType::TIMESTAMPTZ) if own != Type::Date => {
                (0..if own.is_micros() { 6 } else { 3 }).contains(&self.attribute.base_modifier)
            }
            _ => false,
        }
    }

    /// A `text[]` in the binary format, which needs no escaping. The error is why a row is invalid.
    pub(super) fn encode(&self, changes: &[&Change]) -> std::result::Result<Vec<u8>, String> {
        let mut array = Vec::with_capacity(20 + 12 * changes.len());
        // The dimensions, whether it can have nulls, the element type, the length and the lower bound.
        for field in [1, 1, PgType::TEXT.oid(), changes.len() as u32, 1] {
            array.put_u32(field);
        }
        let mut digits = itoa::Buffer::new();
        for change in changes {
            match &change.row[self.index] {
                Value::Null if self.is_key => return Err(format!("the key column {} is null", self.attribute.name)),
                Value::Null => array.put_i32(-1),
                value => {
                    let text = self.text(value, &mut digits)?;
                    array.put_u32(text.len() as u32);
                    array.put_slice(text.as_bytes());
                }
            }
        }
        Ok(array)
    }

    fn text<'a>(&self, value: &'a Value, digits: &'a mut itoa::Buffer) -> std::result::Result<Cow<'a, str>, String> {
        let is_integer = |pg_type| matches!(pg_type, PgType::INT2 | PgType::INT4 | PgType::INT8);
        let needs_integer = self.attribute.base_type.is_some_and(is_integer);
        Ok(match value {
            Value::Int(int) if is_integer(self.text_type) => digits.format(*int).into(),
            // An integer column accepts neither 1e+15 nor 1.00.
            Value::Double(double) if needs_integer => double.to_string().into(),
            Value::Decimal(..) if needs_integer => {
                value.as_decimal().map(|decimal| decimal.trimmed(0).to_string()).unwrap_or_default().into()
            }
            // A `json` column keeps the text of a document.
            Value::String(text) if self.text_type != PgType::JSONB || is_document(text) => Cow::Borrowed(&**text),
            _ => postgres::output(value, &self.data_type, self.text_type, Style::default())
                .map_err(|error| format!("the column {}: {error}", self.attribute.name))?,
        })
    }
}

fn is_document(text: &str) -> bool {
    serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok()
}

/// Whether the text of `own` can mean the same in `target`. The server judges types that Leat lacks.
fn is_assignable(own: PgType, target: Option<PgType>) -> bool {
    let Some(target) = target else { return true };
    match (own.category(), target.category()) {
        ('S', _) | (_, 'S') | ('N', 'N') => true,
        ('D', 'D') => (own == PgType::TIME) == (target == PgType::TIME),
        _ => own == target || (own, target) == (PgType::JSONB, PgType::JSON),
    }
}
