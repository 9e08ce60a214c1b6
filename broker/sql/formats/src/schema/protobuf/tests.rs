use leat_plan::{Conventions, Mapping, ProtobufNulls};
use leat_rows::codec::{self, put_value};
use leat_schema::protobuf::Schema;
use leat_values::decimal::Decimal;
use leat_values::logical::{LogicalType, data_types, logical_types};
use leat_values::value::{Type, Value};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;
use crate::schema::ReadColumn;

const KSQL: Mapping = Mapping {
    conventions: Conventions::Ksql,
    resolves: false,
    is_unwrapped: false,
    ignores_case: true,
    protobuf_nulls: ProtobufNulls::Default,
};
const FLINK: Mapping = Mapping { conventions: Conventions::Flink, ignores_case: false, ..KSQL };
const STANDARD: Mapping =
    Mapping { conventions: Conventions::Standard, resolves: true, protobuf_nulls: ProtobufNulls::Optional, ..KSQL };

const ORDER: &str = "message Order { int64 id = 1; repeated sint32 deltas = 2; map<int32, Item> items = 3;
    oneof pay { string card = 4; Item voucher = 5; } optional uint64 big = 6; State state = 700;
    message Item { string sku = 1; fixed32 count = 2; } enum State { NEW = 0; PAID = 1; } }";

type Fields = Vec<(String, Type)>;

fn proto3(body: &str) -> Schema {
    Schema::parse(&format!("syntax = 'proto3'; {body}"), &[]).unwrap()
}

fn fields(fields: &[(&str, Type)]) -> Fields {
    fields.iter().map(|(name, data_type)| ((*name).to_owned(), data_type.clone())).collect()
}

fn derive(fields: &Fields, full_name: Option<&str>, mapping: Mapping) -> Result<String, String> {
    super::derive(&logical_types(fields), full_name, mapping)
}

fn inferred(schema: &Schema, mapping: Mapping) -> Fields {
    let Type::Struct(fields) = infer(schema, &[0], mapping).unwrap().data_type() else { panic!("not a struct") };
    fields
}

fn read(schema: &Schema, fields: &Fields, mapping: Mapping, payload: &[u8]) -> Result<Vec<Value>, String> {
    let columns: Vec<_> =
        fields.iter().enumerate().map(|(slot, it)| ReadColumn { slot, name: &it.0, data_type: &it.1 }).collect();
    let mut reader = Reader::new(schema, &[0], None, None, &columns, mapping, &crate::Warnings::default())?;
    let (mut out, mut spans) = (vec![9], vec![0..0; fields.len()]);
    // The second read shows that nothing remains of the first.
    for _ in 0..2 {
        reader.read(payload, &mut out, &mut spans).map_err(|error| error.to_string())?;
    }
    let value = |span| {
        let mut reader = codec::Reader::new(&out[span]);
        (reader.value().unwrap(), reader.expect_end().unwrap()).0
    };
    Ok(spans.into_iter().map(value).collect())
}

fn write(schema: &Schema, fields: &Fields, mapping: Mapping, row: &[Value]) -> Result<Vec<u8>, String> {
    let mut encoded = vec![Vec::new(); row.len()];
    encoded.iter_mut().zip(row).for_each(|(out, value)| put_value(out, value));
    let (slices, mut out) = (encoded.iter().map(Vec::as_slice).collect::<Vec<_>>(), Vec::new());
    Writer::new(schema, &[0], fields, mapping)?.write(&slices, &mut out).map_err(|error| error.to_string())?;
    Ok(out)
}

fn record<const N: usize>(values: [Value; N]) -> Value {
    Value::Struct(values.into())
}

fn all_types() -> (Fields, Vec<Value>) {
    let point = Type::Struct(fields(&[("X", Type::Double)]));
    let columns = [
        ("B", Type::Boolean, Value::Bool(true)),
        ("I", Type::Integer, Value::Int(-1)),
        ("L", Type::BigInt, Value::Int(i64::MIN)),
        ("S", Type::String, Value::string(&"é".repeat(70))),
        ("Y", Type::Bytes, Value::Bytes([0, 255].into())),
        ("D", Type::Decimal(6, 2), Decimal::parse("-1.29").unwrap().into()),
        ("TS", Type::Timestamp, Value::Int(-1)),
        ("DT", Type::Date, Value::Int(19_782)),
        ("T", Type::Time, Value::Int(3_723_004)),
        ("A", Type::Array(Type::BigInt.into()), Value::Array((0..200).map(Value::Int).collect())),
        ("M", Type::string_keyed_map(point.clone()), Value::Map([("".into(), record([Value::Double(0.5)]))].into())),
        ("P", point, record([Value::Double(-0.0)])),
    ];
    columns.into_iter().map(|(name, data_type, value)| ((name.to_owned(), data_type), value)).unzip()
}

#[test]
fn a_decimal_is_written_with_the_scale_and_within_the_precision_of_its_field() {
    let schema = Schema::parse(&derive(&fields(&[("D", Type::Decimal(4, 2))]), None, KSQL).unwrap(), &[]).unwrap();
    let written = |text: &str, precision, scale| {
        let columns = fields(&[("D", Type::Decimal(precision, scale))]);
        write(&schema, &columns, KSQL, &[Decimal::parse(text).unwrap().into()])
    };
    assert_eq!(written("-1.500", 9, 3).unwrap(), written("-1.50", 4, 2).unwrap());
    assert_eq!(written("1.505", 9, 3).unwrap_err(), "field D: 1.505 does not fit the field's DECIMAL(4, 2)");
    assert!(written("100.000", 9, 3).is_err());
}

#[test]
fn all_nans_are_read_as_the_same_value() {
    let schema = proto3("message M { double d = 1; float f = 2; }");
    let payload = [&[9][..], &[0xff; 8], &[21], &[0xff; 4]].concat();
    for value in read(&schema, &inferred(&schema, KSQL), KSQL, &payload).unwrap() {
        assert!(matches!(value, Value::Double(nan) if nan.to_bits() == f64::NAN.to_bits()));
    }
}

#[test]
fn all_types_round_trip_through_a_derived_schema() {
    let (columns, row) = all_types();
    for protobuf_nulls in [ProtobufNulls::Default, ProtobufNulls::Optional, ProtobufNulls::Wrapper] {
        let mapping = Mapping { protobuf_nulls, ..KSQL };
        let schema = Schema::parse(&derive(&columns, Some("a.b.Row"), mapping).unwrap(), &[]).unwrap();
        assert_eq!(inferred(&schema, mapping), columns);
        let payload = write(&schema, &columns, mapping, &row).unwrap();
        assert_eq!(read(&schema, &columns, mapping, &payload).unwrap(), row);

        let mut text = Vec::new();
        schema.write_json(&[0], &payload, &mut text).unwrap();
        let shown: serde_json::Value = serde_json::from_slice(&text).unwrap();
        assert_eq!(shown["TS"], "1969-12-31T23:59:59.999Z");
        assert_eq!(shown["DT"], json!({"year": 2024, "month": 2, "day": 29}));
        assert_eq!(shown["D"], json!({"value": "/38=", "precision": 3, "scale": 2}));

        assert_eq!(write(&schema, &columns, mapping, &vec![Value::Null; row.len()]).unwrap(), [0_u8; 0]);
        let empty = read(&schema, &columns, mapping, &[]).unwrap();
        assert_eq!(empty[1], if protobuf_nulls == ProtobufNulls::Default { Value::Int(0) } else { Value::Null });
        assert_eq!(empty[8..], [Value::Null, Value::Array([].into()), Value::Map([].into()), Value::Null]);
    }
}

#[test]
fn the_standard_conventions_keep_logical_types_and_names() {
    let list = |value: Value| Value::Array([value].into());
    let columns = [
        ("unit price", "FLOAT", Value::Double(19.99)),
        ("unit_price", "BIGINT UNSIGNED", Decimal::new(u64::MAX.into(), 0).unwrap().into()),
        ("1 'é'", "TIMESTAMP(6) WITHOUT TIME ZONE", Value::Int(-1)),
        ("a", "TIMESTAMP", Value::Int(-1)),
        ("b", "TIME(6)", Value::Int(86_399_999_999)),
        ("c", "INTERVAL", Value::Int(-1_500)),
        ("d", "ARRAY<ARRAY<TINYINT UNSIGNED>>", list(list(Value::Int(255)))),
        ("e", "ARRAY<MAP<SMALLINT, UUID>>", list(Value::Map([("-3".into(), Value::Null)].into()))),
    ];
    let (columns, row): (Vec<(String, LogicalType)>, Vec<Value>) = columns
        .into_iter()
        .map(|(name, text, value)| ((name.to_owned(), text.parse::<LogicalType>().unwrap()), value))
        .unzip();
    let schema = Schema::parse(&super::derive(&columns, None, STANDARD).unwrap(), &[]).unwrap();
    let payload = write(&schema, &data_types(&columns), STANDARD, &row).unwrap();
    assert_eq!(read(&schema, &data_types(&columns), STANDARD, &payload).unwrap(), row);
    assert_eq!(infer(&schema, &[0], STANDARD).unwrap(), LogicalType::Struct(columns));
}

#[test]
fn derived_schemas_have_connects_names() {
    let inner = Type::Struct(fields(&[("F", Type::Integer)]));
    let columns = fields(&[("M", Type::string_keyed_map(inner.clone())), ("A", Type::Array(inner.into()))]);
    let expected = "message ConnectDefault1 { repeated ConnectDefault2Entry M = 1; repeated ConnectDefault4 A = 2;
        message ConnectDefault2Entry { string key = 1; ConnectDefault3 value = 2; message ConnectDefault3 { int32 F = 1; } }
        message ConnectDefault4 { int32 F = 1; } }";
    assert_eq!(derive(&columns, None, KSQL).unwrap(), proto3(expected).canonical_text());
    for (name, data_type, expected) in [
        ("a b", Type::Integer, "field a b: \"a b\" is not a Protobuf name"),
        ("m", Type::Map(Type::Integer.into(), Type::Integer.into()), "only supports MAP types with STRING keys"),
        ("a", Type::Array(Type::Array(Type::Integer.into()).into()), "no lists of lists"),
    ] {
        assert!(derive(&fields(&[(name, data_type)]), None, KSQL).unwrap_err().contains(expected), "{expected}");
    }
}

#[test]
fn a_oneof_is_a_struct_for_ksql_and_separate_fields_for_flink() {
    let schema = proto3(ORDER);
    let names = |mapping| inferred(&schema, mapping).into_iter().map(|it| it.0).collect::<Vec<_>>().join(" ");
    assert_eq!(names(KSQL), "pay_0 id deltas items big state");
    assert_eq!(names(FLINK), "id deltas items big state card voucher");
    let (null, new) = (|| Value::Null, || Value::string("NEW"));
    let ksql = read(&schema, &inferred(&schema, KSQL), KSQL, &[34, 0]).unwrap();
    assert_eq!((&ksql[0], &ksql[2]), (&record([Value::string(""), null()]), &Value::Array([].into())));
    let flink = read(&schema, &inferred(&schema, FLINK), FLINK, &[34, 0]).unwrap();
    assert_eq!(flink, [Value::Int(0), null(), null(), null(), new(), Value::string(""), null()]);
    assert_eq!(write(&schema, &inferred(&schema, KSQL), KSQL, &ksql).unwrap(), [34, 0]);
    assert_eq!(write(&schema, &inferred(&schema, FLINK), FLINK, &flink).unwrap(), [34, 0]);
}

#[test]
fn later_values_replace_or_merge_with_earlier_ones() {
    let schema = proto3(ORDER);
    let parts: [&[u8]; 6] = [
        &[8, 1, 16, 1, 8, 2, 18, 2, 2, 4],
        &[42, 3, 10, 1, b'x', 34, 0, 42, 5, 21, 7, 0, 0, 0, 42, 0],
        // An unknown group that contains field 1.
        &[0xa3, 6, 8, 9, 0xa4, 6],
        &[26, 7, 8, 9, 18, 3, 10, 1, b'y', 26, 2, 8, 10],
        &[26, 2, 8, 9],
        &[0xe0, 43, 5],
    ];
    let item = |count| record([Value::string(""), Value::Int(count)]);
    let expected = [
        record([Value::Null, item(7)]),
        Value::Int(2),
        Value::Array([-1, 1, 2].map(Value::Int).into()),
        Value::Map([("10".into(), item(0)), ("9".into(), item(0))].into()),
        Value::Null,
        Value::string("UNKNOWN_ENUM_VALUE_State_5"),
    ];
    assert_eq!(read(&schema, &inferred(&schema, KSQL), KSQL, &parts.concat()).unwrap(), expected);
    let some = fields(&[("CARD", Type::String), ("GONE", Type::Integer), ("ID", Type::String)]);
    assert_eq!(read(&schema, &some, KSQL, &parts.concat()).unwrap(), [Value::Null, Value::Null, Value::string("2")]);
}

#[test]
fn what_does_not_fit_is_an_error() {
    let schema = proto3(ORDER);
    let big = [48, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1];
    for (name, data_type, payload, expected) in [
        ("big", Type::BigInt, &big[..], "field big: expected BIGINT, found 18446744073709551615"),
        ("id", Type::Bytes, &[], "field id: the schema has int64, which does not match"),
        ("id", Type::BigInt, &[10, 0], "field id: expected wire type 0"),
        ("card", Type::String, &[34, 1, 255], "field card: the string is not valid UTF-8"),
        ("deltas", Type::Array(Type::Integer.into()), &[18, 1, 128], "field deltas: the Protobuf message ends"),
    ] {
        let error = read(&schema, &fields(&[(name, data_type)]), KSQL, payload).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
    let exact = read(&schema, &fields(&[("big", Type::Decimal(20, 0))]), KSQL, &big).unwrap();
    assert_eq!(exact, [Decimal::new(u64::MAX.into(), 0).unwrap().into()]);
    for (name, data_type, value, expected) in [
        ("big", Type::BigInt, Value::Int(-1), "field big: -1 is out of the range of uint64"),
        ("state", Type::String, Value::string("LOST"), "field state: expected a value of Order.State"),
        ("other", Type::String, Value::Null, "field other: message Order has no such field"),
        (
            "deltas",
            Type::Array(Type::Integer.into()),
            Value::Array([Value::Null].into()),
            "field deltas[0]: a Protobuf list",
        ),
    ] {
        let error = write(&schema, &fields(&[(name, data_type)]), KSQL, &[value]).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn inference_is_bounded() {
    let recursive = infer(&proto3("message A { B b = 1; } message B { map<string, A> a = 1; }"), &[0], KSQL);
    assert!(recursive.unwrap_err().starts_with("field b.a: message A contains itself"));
    let doubling: Vec<_> = (0..25).map(|it| format!("message M{it} {{ M{0} a = 1; M{0} b = 2; }}", it + 1)).collect();
    let doubling = proto3(&(doubling.concat() + "message M25 {}"));
    assert!(infer(&doubling, &[0], KSQL).unwrap_err().contains("10000 fields"));
    assert!(infer(&doubling, &[0], STANDARD).unwrap().contains(&|it| *it == LogicalType::Json));
}

#[test]
fn a_mutated_payload_is_rejected_or_survives_rewriting() {
    let (columns, mut row) = all_types();
    (row[3], row[9]) = (Value::string("é"), Value::Array([Value::Int(300), Value::Int(1)].into()));
    let schema = Schema::parse(&derive(&columns, None, KSQL).unwrap(), &[]).unwrap();
    let payload = write(&schema, &columns, KSQL, &row).unwrap();
    let (cases, rng_seed) = (leat_tests::tier::cases(16_000), RngSeed::Fixed(1));
    let config = ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() };
    proptest!(config, |(edits in prop::collection::vec((0..payload.len(), any::<u8>()), 1..3))| {
        let mut payload = payload.repeat(2);
        edits.into_iter().for_each(|(at, byte)| payload[at] = byte);
        if let Ok(row) = read(&schema, &columns, KSQL, &payload) {
            match write(&schema, &columns, KSQL, &row) {
                Ok(rewritten) => prop_assert_eq!(read(&schema, &columns, KSQL, &rewritten).unwrap(), row),
                Err(error) => prop_assert!(error.contains("out of the range of a Protobuf Timestamp"), "{}", error),
            }
        }
    });
}
