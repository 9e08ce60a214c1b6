//! Lenient columns, in which a value of another type is null. They convert to their field's text, which has it.

use leat_plan::{ColumnOrigin, Format};
use leat_values::SqlState;
use leat_values::value::Type;

use super::{Coercion, Conversion};
use crate::compile::catalog::{Definition, DefinitionColumn, SourceKind};
use crate::compile::logical::Hint;
use crate::sql::{Error, Setting};

/// The option of a stream that lists them, separated by `;`.
pub const LENIENT_OPTION: &str = "lenient_columns";

/// Whether a scalar of a lenient column converts to its field's text.
pub fn keeps_original_text(scalar: &Type) -> bool {
    super::value::is_number(scalar) || scalar.is_timestamp() || matches!(scalar, Type::Date | Type::Boolean)
}

impl Coercion {
    pub(super) fn is_lenient(&self) -> bool {
        self.is_preferred && self.conversion == Conversion::Original
    }
}

impl Hint {
    /// For a value that is chosen by its order, or because it is not null. Among the fields' texts, the
    /// choice would be another.
    pub(in crate::compile) fn without_original_text(self) -> Hint {
        match self {
            Hint::Array(item) => Hint::Array(item.without_original_text().into()),
            Hint::Map(key, item) => Hint::Map(key, item.without_original_text().into()),
            Hint::Struct(fields) => Hint::Struct(fields.into_iter().map(Hint::without_original_text).collect()),
            Hint::Coercible(own, coercion) if coercion.is_lenient() => Hint::Coercible(own, coercion.weakened()),
            other => other,
        }
    }
}

impl Definition {
    /// Whether it can have the [`LENIENT_OPTION`].
    pub fn can_be_lenient(&self) -> bool {
        self.kind == SourceKind::Stream
            && self.value_format == Format::Json
            && !self.unwrapped.value
            && self.connector.is_none()
    }

    /// Applies the [`LENIENT_OPTION`].
    pub(in crate::compile) fn make_lenient(&mut self, option: &Setting) -> Result<(), Error> {
        if !self.can_be_lenient() {
            return Err(Error::at(option.at, format!("'{LENIENT_OPTION}' needs a stream of JSON objects")));
        }
        for name in option.value.split(';') {
            let exact = self.columns.iter().position(|it| it.name == name);
            let index = exact.or_else(|| self.columns.iter().position(|it| it.name.eq_ignore_ascii_case(name)));
            let column = index.map(|index| &mut self.columns[index]);
            let Some(column) = column.filter(|it| it.computed.is_none() && matches!(it.origin, ColumnOrigin::Value(_)))
            else {
                let message = format!("the value has no column '{name}'");
                return Err(Error::of(SqlState::UNDEFINED_COLUMN, option.value_location, message));
            };
            column.coercions = coercions(&column.data_type);
        }
        Ok(())
    }

    pub(in crate::compile) fn lenient_columns(&self) -> Vec<String> {
        let is_lenient = |column: &&DefinitionColumn| column.coercions.iter().flatten().any(Coercion::is_lenient);
        self.columns.iter().filter(is_lenient).map(|column| column.name.clone()).collect()
    }
}

/// An entry for each scalar.
fn coercions(data_type: &Type) -> Vec<Option<Coercion>> {
    match data_type {
        Type::Array(item) | Type::Map(_, item) => coercions(item),
        Type::Struct(fields) => fields.iter().flat_map(|field| coercions(&field.1)).collect(),
        scalar => vec![keeps_original_text(scalar).then(|| Coercion::preferred(Conversion::Original))],
    }
}
