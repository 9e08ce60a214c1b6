//! Encodes a result as a record key or value. Equal values always give equal bytes.

use super::{delimited, kafka, scalar};
use leat_json::write_string;
use leat_plan::{Format, TimestampFormat};
use leat_values::value::{Type, Value};

/// Appends the fields' values to `out`.
///
/// The KAFKA format writes the first field, or nothing if it is null. For a windowed key it then
/// writes the second field, the window start, as eight bytes, as in Kafka Streams' windowed keys
/// (without the window end).
///
/// # Panics
/// The format has a schema, and so needs a [`PayloadWriter`](super::schema::PayloadWriter).
pub fn encode(
    fields: &[(String, Type)],
    values: &[Value],
    format: Format,
    timestamps: TimestampFormat,
    out: &mut Vec<u8>,
) {
    match format {
        Format::Json => write_json_object(fields, values, timestamps, out),
        Format::Delimited { separator, ksql_quoting } => {
            delimited::write(fields, values, (separator, ksql_quoting), timestamps, out);
        }
        Format::Kafka => {
            for ((_, data_type), value) in fields.iter().zip(values).take(2) {
                kafka::write(value, data_type, out);
            }
        }
        Format::None => {}
        Format::Schema(_) => unreachable!("a format with a schema has a writer"),
    }
}

/// Appends the value of a single column; in JSON, without an enclosing object.
pub fn encode_unwrapped(
    field: &(String, Type),
    value: &Value,
    format: Format,
    timestamps: TimestampFormat,
    out: &mut Vec<u8>,
) {
    match format {
        Format::Json => write_json(value, &field.1, timestamps, out),
        _ => encode(std::slice::from_ref(field), std::slice::from_ref(value), format, timestamps, out),
    }
}

fn write_json_object(fields: &[(String, Type)], values: &[Value], timestamps: TimestampFormat, out: &mut Vec<u8>) {
    out.push(b'{');
    for (index, ((name, data_type), value)) in fields.iter().zip(values).enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_string(name, out);
        out.push(b':');
        write_json(value, data_type, timestamps, out);
    }
    out.push(b'}');
}

fn write_json_array(values: &[Value], data_type: &Type, timestamps: TimestampFormat, out: &mut Vec<u8>) {
    out.push(b'[');
    for (index, value) in values.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_json(value, data_type, timestamps, out);
    }
    out.push(b']');
}

/// Writes one value as JSON.
pub(super) fn write_json(value: &Value, data_type: &Type, timestamps: TimestampFormat, out: &mut Vec<u8>) {
    match (value, data_type) {
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::String(text), _) => write_string(text, out),
        (Value::Array(values), Type::Array(data_type)) => write_json_array(values, data_type, timestamps, out),
        (Value::Struct(values), Type::Struct(fields)) => write_json_object(fields, values, timestamps, out),
        (Value::Map(entries), Type::Map(_, data_type)) => {
            out.push(b'{');
            for (index, (name, value)) in entries.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                write_string(name, out);
                out.push(b':');
                write_json(value, data_type, timestamps, out);
            }
            out.push(b'}');
        }
        // Never happens: a nested value has a nested type.
        (Value::Array(_) | Value::Map(_) | Value::Struct(_), _) => out.extend_from_slice(b"null"),
        // JSON has no number for NaN or infinity, so write a string as Java does.
        (Value::Double(double), _) if !double.is_finite() => {
            write_string(&leat_values::expr::format_double(*double), out)
        }
        _ if scalar::is_json_string(data_type, timestamps) => {
            out.push(b'"');
            scalar::write(value, data_type, timestamps, out);
            out.push(b'"');
        }
        _ => scalar::write(value, data_type, timestamps, out),
    }
}
