//! The columns for which release 0.3.0 inferred another type: `BIGINT` for unsigned 64-bit integers, and
//! the encoded form of what ksqlDB does not know, such as a number for a time in microseconds.

use leat_formats::schema::infer;
use leat_plan::{ColumnOrigin, Conventions, Encoding, Format, SchemaFormat};
use leat_values::logical::LogicalType;

use super::TypeOrigin;
use crate::compile::catalog::Definition;
use crate::compile::schemas::Subjects;

/// The most text of a [`TypeOrigin::Schema`], which is stored in the metadata.
const RELEASED_BYTES_MAX: usize = 16 << 10;

impl TypeOrigin {
    /// The origin of a definition whose columns are inferred from the subject of its topic.
    pub fn of_registered(definition: &Definition, subjects: &impl Subjects) -> TypeOrigin {
        let latest = subjects.latest(&format!("{}-value", definition.topic)).ok().flatten();
        let latest = definition.value_format.schema_format().zip(latest.as_ref());
        let inferred = latest.and_then(|(format, latest)| {
            infer(SchemaFormat { conventions: Conventions::Ksql, resolves: false, ..format }, &latest.schema, None).ok()
        });
        let is_changed = |(name, released): &(String, LogicalType)| {
            let mut own = definition.columns.iter().filter(|it| it.name == *name).map(|it| &it.logical_type);
            own.any(|own| with_released(own, released, &|_| true) != *own)
        };
        let fields = if let Some(LogicalType::Struct(fields)) = inferred { fields } else { Vec::new() };
        let text = LogicalType::Struct(fields.into_iter().filter(is_changed).collect()).to_string();
        let released = if text.len() <= RELEASED_BYTES_MAX { text } else { String::new() };
        TypeOrigin::Schema(released)
    }
}

/// `own`, with what `released` has in place of each scalar, if that differs and can be read.
fn with_released(own: &LogicalType, released: &LogicalType, is_readable: &dyn Fn(&LogicalType) -> bool) -> LogicalType {
    let inner = |own: &LogicalType, released: &LogicalType| with_released(own, released, is_readable);
    match (own, released) {
        (LogicalType::Array(own), LogicalType::Array(released)) => LogicalType::Array(inner(own, released).into()),
        (LogicalType::Map(key, own), LogicalType::Map(released_key, released)) => {
            LogicalType::Map(inner(key, released_key).into(), inner(own, released).into())
        }
        (LogicalType::Struct(own), LogicalType::Struct(released)) => {
            let field = |(name, own): &(String, LogicalType)| {
                (
                    name.clone(),
                    released.iter().find(|it| it.0 == *name).map_or_else(|| own.clone(), |it| inner(own, &it.1)),
                )
            };
            LogicalType::Struct(own.iter().map(field).collect())
        }
        (LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_) | LogicalType::UnsignedBigInt, _) => {
            own.clone()
        }
        _ if own.data_type().in_millis() != released.data_type() && is_readable(released) => released.clone(),
        _ => own.clone(),
    }
}

/// A column of a source, with the type that release 0.3.0 gave it.
#[derive(Clone)]
pub(in crate::compile) struct ChangedColumn<'a> {
    pub(in crate::compile) source: &'a Definition,
    pub(in crate::compile) index: usize,
    /// `None` if the column is left out.
    pub(in crate::compile) released_type: Option<LogicalType>,
    /// Only its unsigned integers differ.
    pub(in crate::compile) is_unsigned: bool,
}

impl<'a> ChangedColumn<'a> {
    pub(in crate::compile) fn all(source: &'a Definition) -> Vec<ChangedColumn<'a>> {
        // The expressions of computed columns are typed already.
        if source.view.is_some() || source.columns.iter().any(|column| column.computed.is_some()) {
            return Vec::new();
        }
        let released = match &source.type_origin {
            TypeOrigin::Schema(text) if let Ok(LogicalType::Struct(fields)) = text.parse() => Some(fields),
            _ => None,
        };
        let mut changed = Vec::new();
        for (index, column) in source.columns.iter().enumerate() {
            let format =
                if matches!(column.origin, ColumnOrigin::Key(_)) { source.key_format } else { source.value_format };
            let (own, encoding) = (&column.logical_type, format.schema_format().map(|it| it.encoding));
            // A pipeline, whose output has a schema id, writes times as numbers in Avro and as strings in JSON.
            let is_written = |it: &LogicalType| match encoding {
                Some(Encoding::Avro) => it.integer_range().is_some(),
                Some(Encoding::Json) => *it == LogicalType::String,
                _ => false,
            };
            let is_readable =
                |it: &LogicalType| (encoding.is_some() && source.schemas.value.id.is_none()) || is_written(it);
            let encoded = match released.as_ref().map(|fields| fields.iter().find(|it| it.0 == column.name)) {
                Some(Some((_, released))) => with_released(own, released, &is_readable),
                // A key, or a column that a pipeline has renamed.
                Some(None) => own.map_scalars(&|it| match it.data_type().is_micros() {
                    true => with_released(it, &LogicalType::BigInt, &is_written),
                    false => it.clone(),
                }),
                None => own.clone(),
            };
            let released_type = encoded.map_scalars(&|it| match it {
                LogicalType::UnsignedBigInt if format != Format::Kafka => LogicalType::BigInt,
                other => other.clone(),
            });
            if released_type != *own {
                changed.push(ChangedColumn {
                    source,
                    index,
                    released_type: Some(released_type),
                    is_unsigned: encoded == *own,
                });
            }
        }
        changed
    }
}
