//! Rewrites JSON rows of known types with a registered schema, as a pipeline of the standard dialect
//! would.

use std::sync::Arc;

use leat_plan::{Conventions, Encoding, PayloadSchema, ProtobufNulls, SchemaFormat, TimestampFormat};
use leat_schema::{InvalidPayload, Schema};
use leat_values::expr::CastRules;
use leat_values::logical::LogicalType;
use leat_values::value::{Type, Value};

use super::json::{self, Projection};
use super::schema::{self, PayloadWriter, SchemaError};
use super::{ReadOptions, Warning, Warnings};

const OPTIONS: ReadOptions = ReadOptions {
    timestamps: TimestampFormat::Iso,
    casts: CastRules::Flink,
    null_on_error: false,
    lossless: true,
    exact_numbers: true,
    expanded_years: true,
};

/// Converts JSON objects to the framed payloads of one schema.
#[derive(Debug)]
pub struct Transcoder {
    projection: Projection,
    row: Vec<Value>,
    writer: PayloadWriter,
    warnings: Warnings,
}

impl Transcoder {
    /// Each column is a name and the SQL text of its type.
    ///
    /// # Errors
    /// The schema cannot hold these columns.
    pub fn new(id: i32, schema: &Arc<Schema>, columns: &[(String, String)]) -> Result<Transcoder, SchemaError> {
        let mut fields = Vec::new();
        for (name, text) in columns {
            fields.push((name.clone(), text.parse::<LogicalType>()?.data_type()));
        }
        let encoding = match **schema {
            Schema::Avro(_) => Encoding::Avro,
            Schema::Protobuf(_) => Encoding::Protobuf,
            Schema::Json(_) => Encoding::Json,
        };
        let (conventions, protobuf_nulls) = (Conventions::Standard, ProtobufNulls::Optional);
        let format = SchemaFormat { encoding, is_framed: true, conventions, protobuf_nulls, resolves: true };
        let payload = PayloadSchema { id: Some(id), ..PayloadSchema::default() };
        if PayloadWriter::check(format, &payload, schema, &fields, false).is_err()
            && let Some(Type::Struct(targets)) = payload_type(schema, format)
        {
            coerce_fields(&mut fields, &targets);
        }
        let mut writer = PayloadWriter::with_schema(format, &payload, schema, &fields, false)?;
        let (mut projection, warnings) = (Projection::new(false), Warnings::default());
        for (index, (name, data_type)) in fields.iter().enumerate() {
            projection.add(name, data_type, index, index);
        }
        projection.count_in(&warnings);
        writer.report_to(&warnings);
        Ok(Transcoder { projection, row: vec![Value::Null; fields.len()], writer, warnings })
    }

    /// The payload for one row.
    ///
    /// # Errors
    /// A value does not fit its column or its field.
    pub fn transcode(&mut self, object: &[u8]) -> Result<Vec<u8>, InvalidPayload> {
        self.warnings.next_record();
        self.row.fill(Value::Null);
        json::read(object, &self.projection, OPTIONS, &mut self.row)
            .map_err(|error| InvalidPayload::new(error.to_string()))?;
        let mut payload = Vec::new();
        self.writer.write_values(&self.row, &mut payload)?;
        Ok(payload)
    }

    /// What has been written so far, but not exactly.
    pub fn warnings(&self) -> Vec<Warning> {
        self.warnings.counts()
    }
}

fn payload_type(parsed: &Schema, format: SchemaFormat) -> Option<Type> {
    let mapping = format.mapping(false, true);
    let inferred = match parsed {
        Schema::Avro(it) => schema::avro::infer(it, mapping),
        Schema::Protobuf(it) => schema::protobuf::infer(it, &[0], mapping),
        Schema::Json(it) => schema::json::infer(it, mapping),
    };
    Some(inferred.ok()?.data_type())
}

fn coerce_fields(fields: &mut [(String, Type)], targets: &[(String, Type)]) {
    for (name, data_type) in fields {
        let exact = targets.iter().find(|it| it.0 == *name);
        if let Some((_, target)) = exact.or_else(|| targets.iter().find(|it| it.0.eq_ignore_ascii_case(name))) {
            coerce(data_type, target);
        }
    }
}

/// Takes the place of a cast: a value is read as the type of its field, if its JSON means the same
/// in both.
fn coerce(data_type: &mut Type, target: &Type) {
    use Type::{Array, BigInt, Bytes, Date, Decimal, Double, Integer, Map, Struct};
    match (&mut *data_type, target) {
        (Struct(fields), Struct(targets)) => coerce_fields(fields, targets),
        (Array(item), Array(target)) | (Map(_, item), Map(_, target)) => coerce(item, target),
        (Bytes, _) | (_, Bytes | Array(_) | Map(..) | Struct(_) | Type::Interval | Type::IntervalMicros) => {}
        (Type::String, _)
        | (_, Type::String)
        | (Integer | BigInt | Double | Decimal(..), Integer | BigInt | Double | Decimal(..))
        | (Date, Type::Timestamp | Type::TimestampMicros) => *data_type = target.clone(),
        _ => {}
    }
}
