//! The Parquet schema of Iceberg's fields.

use std::sync::Arc;

use arrow_schema::SchemaRef;
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::{LogicalType as Annotation, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{SchemaDescriptor, Type as Node, TypePtr};

use crate::format::schema::{Field, Type, decimal_bytes};

#[derive(Debug)]
pub(crate) struct FileSchema {
    pub(crate) fields: Vec<Field>,
    pub(super) parquet: SchemaDescriptor,
    pub(super) arrow: SchemaRef,
}

/// The columns of a position delete file.
pub(crate) fn delete_fields() -> Vec<Field> {
    vec![Field::new(2_147_483_546, "file_path", true, Type::String), Field::new(2_147_483_545, "pos", true, Type::Long)]
}

impl FileSchema {
    pub(crate) fn new(fields: Vec<Field>) -> Result<FileSchema> {
        let root = Node::group_type_builder("table").with_fields(nodes(&fields)?).build()?;
        let parquet = SchemaDescriptor::new(Arc::new(root));
        let arrow = Arc::new(parquet_to_arrow_schema(&parquet, None)?);
        Ok(FileSchema { fields, parquet, arrow })
    }
}

fn nodes(fields: &[Field]) -> Result<Vec<TypePtr>> {
    fields.iter().map(|field| node(field).map(Arc::new)).collect()
}

fn node(field: &Field) -> Result<Node> {
    let repetition = if field.required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    let group = Node::group_type_builder(&field.name).with_repetition(repetition).with_id(Some(field.id));
    let repeated = |name, fields| {
        let group = Node::group_type_builder(name).with_repetition(Repetition::REPEATED);
        group.with_fields(nodes(fields)?).build().map(|it| vec![Arc::new(it)])
    };
    let primitive = |physical, annotation| {
        let builder = Node::primitive_type_builder(&field.name, physical).with_logical_type(annotation);
        builder.with_repetition(repetition).with_id(Some(field.id))
    };
    let builder = match &field.data_type {
        Type::Struct(fields) => return group.with_fields(nodes(fields)?).build(),
        Type::List(element) => {
            let elements = repeated("list", std::slice::from_ref(element))?;
            return group.with_logical_type(Some(Annotation::List)).with_fields(elements).build();
        }
        Type::Map(entry) => {
            let entries = repeated("key_value", &entry[..])?;
            return group.with_logical_type(Some(Annotation::Map)).with_fields(entries).build();
        }
        Type::Boolean => primitive(Physical::BOOLEAN, None),
        Type::Int => primitive(Physical::INT32, None),
        Type::Long => primitive(Physical::INT64, None),
        Type::Float => primitive(Physical::FLOAT, None),
        Type::Double => primitive(Physical::DOUBLE, None),
        Type::Date => primitive(Physical::INT32, Some(Annotation::Date)),
        Type::Time => primitive(Physical::INT64, Some(Annotation::time(false, TimeUnit::MICROS))),
        Type::Timestamp => primitive(Physical::INT64, Some(Annotation::timestamp(false, TimeUnit::MICROS))),
        Type::TimestampTz => primitive(Physical::INT64, Some(Annotation::timestamp(true, TimeUnit::MICROS))),
        Type::String => primitive(Physical::BYTE_ARRAY, Some(Annotation::String)),
        Type::Binary => primitive(Physical::BYTE_ARRAY, None),
        Type::Uuid => primitive(Physical::FIXED_LEN_BYTE_ARRAY, Some(Annotation::Uuid)).with_length(16),
        Type::Fixed(length) => primitive(Physical::FIXED_LEN_BYTE_ARRAY, None).with_length(length.cast_signed()),
        &Type::Decimal(precision, scale) => {
            let annotation = Some(Annotation::decimal(scale.into(), precision.into()));
            let builder = match precision {
                ..=9 => primitive(Physical::INT32, annotation),
                10..=18 => primitive(Physical::INT64, annotation),
                _ => primitive(Physical::FIXED_LEN_BYTE_ARRAY, annotation).with_length(decimal_bytes(precision) as i32),
            };
            builder.with_precision(precision.into()).with_scale(scale.into())
        }
    };
    builder.build()
}
