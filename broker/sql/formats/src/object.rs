//! Reads JSON objects to rows, without a plan.

use leat_plan::TimestampFormat;
use leat_values::expr::CastRules;
use leat_values::value::{Type, Value};

use super::json::{self, Projection};
use super::{DecodeError, ReadOptions};

/// Reads objects as the standard dialect reads the values of records.
#[derive(Debug)]
pub struct ObjectReader {
    fields: Projection,
    options: ReadOptions,
}

impl ObjectReader {
    /// A reader of columns with these names and types.
    pub fn new<'a>(columns: impl Iterator<Item = (&'a str, Type)>, timestamps: TimestampFormat) -> ObjectReader {
        let mut fields = Projection::new(true);
        for (index, (name, data_type)) in columns.enumerate() {
            fields.add(name, &data_type, index, index);
        }
        let options = ReadOptions {
            timestamps,
            casts: CastRules::Standard,
            null_on_error: false,
            lossless: true,
            exact_numbers: true,
            expanded_years: true,
        };
        ObjectReader { fields, options }
    }

    /// Sets the columns that the object has. `row` has a value for each column.
    ///
    /// # Errors
    /// The bytes are not an object, or a field does not fit its column.
    pub fn read(&self, bytes: &[u8], row: &mut [Value]) -> Result<(), DecodeError> {
        json::read(bytes, &self.fields, self.options, row).map_err(|error| DecodeError::new(error.to_string()))
    }
}
