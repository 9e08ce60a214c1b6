//! What pandas stores only in the footer: an index of evenly spaced integers, and the types of the
//! columns that it has moved into the names of directories.

use std::borrow::Cow;

use leat_values::logical::LogicalType;
use parquet::file::metadata::FileMetaData;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::super::value::{Typed, Value};
use super::fields::Field;
use super::loss::{Loss, Losses};

#[derive(Default, Deserialize)]
struct Metadata {
    index_columns: Vec<Box<RawValue>>,
    columns: Vec<Column>,
}

#[derive(Deserialize)]
struct Column {
    name: Option<String>,
    pandas_type: String,
    numpy_type: String,
}

/// An index without a name only numbers the rows, and is not loaded.
#[derive(Deserialize)]
pub(super) struct RangeIndex {
    pub(super) name: String,
    start: i64,
    stop: i64,
    step: i64,
}

impl RangeIndex {
    fn at(&self, position: i128) -> i128 {
        i128::from(self.start) + position * i128::from(self.step)
    }

    fn has_length(&self, length: i64) -> bool {
        let contains = |position| (i128::from(self.stop) - self.at(position)) * i128::from(self.step.signum()) > 0;
        contains(i128::from(length) - 1) && !contains(i128::from(length))
    }

    /// Rows are numbered from 1.
    pub(super) fn field(&self, row_number: u64) -> (Cow<'_, str>, Value<'_>) {
        let value = self.at(i128::from(row_number) - 1);
        (Cow::Borrowed(self.name.as_str()), Value::Typed(Typed::bare(value.to_string())))
    }
}

pub(super) struct Pandas {
    pub(super) index: Option<RangeIndex>,
    columns: Vec<Column>,
}

impl Pandas {
    pub(super) fn read(file: &FileMetaData, fields: &[Field], losses: &mut Losses) -> Self {
        let entry = file.key_value_metadata().into_iter().flatten().find(|entry| entry.key == "pandas");
        let metadata = entry.and_then(|entry| serde_json::from_str::<Metadata>(entry.value.as_deref()?).ok());
        let Metadata { index_columns, columns } = metadata.unwrap_or_default();
        for column in columns.iter().filter(|column| column.numpy_type.starts_with("period[")) {
            losses.add(Loss::Period, 0, column.name.as_deref().unwrap_or_default());
        }
        let index = index_columns.first().and_then(|index| serde_json::from_str::<RangeIndex>(index.get()).ok());
        let mut index = index.filter(|index| file.num_rows() > 0 && fields.iter().all(|it| it.name != index.name));
        if let Some(stale) = index.take_if(|index| !index.has_length(file.num_rows())) {
            losses.add(Loss::Index, 0, &stale.name);
        }
        Pandas { index, columns }
    }

    /// The type of a column, if the text of its values does not show it.
    pub(super) fn partition_type(&self, name: &str) -> Option<LogicalType> {
        let column = self.columns.iter().find(|column| column.name.as_deref() == Some(name))?;
        match (column.pandas_type.as_str(), column.numpy_type.as_str()) {
            ("unicode", _) | (_, "str" | "string") => Some(LogicalType::String),
            ("float32" | "float64", _) => Some(LogicalType::Double),
            _ => None,
        }
    }
}
