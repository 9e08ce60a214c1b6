use leat_plan::{Conventions, Mapping, ProtobufNulls};
use leat_rows::codec;
use leat_schema::avro::Schema;
use leat_values::decimal::Decimal;
use leat_values::value::{Type, Value};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::{Reader, Writer};
use crate::Warnings;
use crate::schema::ReadColumn;

const KSQL: Mapping = Mapping {
    conventions: Conventions::Ksql,
    resolves: false,
    is_unwrapped: false,
    ignores_case: true,
    protobuf_nulls: ProtobufNulls::Default,
};
const FLINK: Mapping = Mapping { conventions: Conventions::Flink, ignores_case: false, ..KSQL };
const UNWRAPPED: Mapping = Mapping { is_unwrapped: true, ..KSQL };

fn infer(schema: &Schema, mapping: Mapping) -> Result<Type, String> {
    super::infer(schema, mapping).map(|it| it.data_type())
}

fn derive(columns: &[(String, Type)], name: Option<&str>, mapping: Mapping) -> Result<String, String> {
    super::derive(&leat_values::logical::logical_types(columns), name, mapping)
}

fn schema(json: &Json) -> Schema {
    Schema::parse(&json.to_string(), &[]).unwrap()
}

fn record(name: &str, fields: &[(&str, Json)]) -> Json {
    let fields: Vec<_> = fields.iter().map(|(name, json)| json!({"name": name, "type": json})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn logical(underlying: &str, name: &str) -> Json {
    json!({"type": underlying, "logicalType": name})
}

fn decimal_type(precision: u8, scale: u8) -> Json {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

fn decimal(text: &str) -> Value {
    Decimal::parse(text).unwrap().into()
}

fn columns(columns: &[(&str, Type)]) -> Vec<(String, Type)> {
    columns.iter().map(|(name, data_type)| ((*name).to_owned(), data_type.clone())).collect()
}

fn payload(schema: &Schema, json: &Json) -> Vec<u8> {
    let mut out = Vec::new();
    schema.encode(json, &mut out).unwrap();
    out
}

fn read(schema: &Schema, columns: &[(String, Type)], mapping: Mapping, payload: &[u8]) -> Result<Vec<Value>, String> {
    let columns: Vec<_> =
        columns.iter().zip(0..).map(|((name, data_type), slot)| ReadColumn { slot, name, data_type }).collect();
    let (mut out, mut spans) = (vec![0xff], vec![0..0; columns.len()]);
    Reader::new(schema, None, None, &columns, mapping, &Warnings::default())?
        .read(payload, &mut out, &mut spans)
        .map_err(|error| error.to_string())?;
    let value = |bytes: &[u8]| {
        let mut reader = codec::Reader::new(bytes);
        let value = if bytes.is_empty() { Value::Null } else { reader.value().unwrap() };
        assert!(reader.is_empty());
        value
    };
    Ok(spans.into_iter().map(|span| value(&out[span])).collect())
}

fn write(schema: &Schema, columns: &[(String, Type)], mapping: Mapping, row: &[Value]) -> Result<Vec<u8>, String> {
    let (mut fields, mut out) = (vec![Vec::new(); row.len()], Vec::new());
    fields.iter_mut().zip(row).for_each(|(field, value)| codec::put_value(field, value));
    let fields: Vec<_> = fields.iter().map(Vec::as_slice).collect();
    Writer::new(schema, columns, mapping, &Warnings::default())?
        .write(&fields, &mut out)
        .map_err(|error| error.to_string())?;
    Ok(out)
}

/// Reads `value` from a field of this Avro type into a column of this SQL type.
fn convert(avro: &Json, value: &Json, data_type: Type) -> Result<Value, String> {
    let schema = schema(&record("R", &[("a", avro.clone())]));
    Ok(read(&schema, &columns(&[("A", data_type)]), KSQL, &payload(&schema, &json!({"a": value})))?.remove(0))
}

#[test]
fn derived_schemas_follow_ksqldb_and_flink() {
    let columns = columns(&[("M", Type::string_keyed_map(Type::Date))]);
    let ksql = concat!(
        r#"{"type":"record","name":"V","namespace":"n","fields":[{"name":"M","type":["null",{"type":"array","items":"#,
        r#"{"type":"record","name":"V_M","fields":[{"name":"key","type":["null","string"],"default":null},"#,
        r#"{"name":"value","type":["null",{"type":"int","connect.version":1,"#,
        r#""connect.name":"org.apache.kafka.connect.data.Date","logicalType":"date"}],"default":null}],"#,
        r#""connect.internal.type":"MapEntry"},"connect.name":"n.V_M"}],"default":null}],"connect.name":"n.V"}"#,
    );
    let flink = concat!(
        r#"{"type":"record","name":"record","namespace":"org.apache.flink.avro.generated","fields":[{"name":"M","#,
        r#""type":["null",{"type":"map","values":["null",{"type":"int","logicalType":"date"}]}],"default":null}]}"#,
    );
    assert_eq!(derive(&columns, Some("n.V"), KSQL).unwrap(), ksql);
    assert_eq!(derive(&columns, None, FLINK).unwrap(), flink);
    assert_eq!(derive(&[("K".into(), Type::BigInt)], None, UNWRAPPED).unwrap(), "\"long\"");
    assert!(derive(&[("1A".into(), Type::BigInt)], None, KSQL).unwrap_err().contains("\"1A\" is invalid"));
    let integer_keys = Type::Map(Box::new(Type::Integer), Box::new(Type::Integer));
    assert!(derive(&[("M".into(), integer_keys)], None, KSQL).unwrap_err().contains("STRING keys"));
}

#[test]
fn every_type_round_trips_through_its_derived_schema() {
    let inner = Type::Struct(columns(&[("X", Type::Integer), ("Y", Type::Array(Box::new(Type::String)))]));
    let strings = Value::Array(vec![Value::string("é"); 200].into());
    let entries = [("a".into(), Value::Struct([Value::Int(1), strings].into())), ("b".into(), Value::Null)];
    let (types, row): (Vec<_>, Vec<_>) = [
        (Type::Boolean, Value::Bool(true)),
        (Type::Integer, Value::Int(i32::MIN.into())),
        (Type::BigInt, Value::Int(i64::MAX)),
        (Type::Double, Value::Double(-0.5)),
        (Type::Decimal(38, 2), decimal("-999999999999999999999999999999999999.99")),
        (Type::Bytes, Value::Bytes([0, 255].into())),
        (Type::Timestamp, Value::Int(1_700_000_000_000)),
        (Type::Date, Value::Int(-1)),
        (Type::Time, Value::Int(86_399_999)),
        (Type::string_keyed_map(inner), Value::Map(entries.into())),
    ]
    .into_iter()
    .unzip();
    let columns: Vec<_> = types.into_iter().enumerate().map(|(index, it)| (format!("C{index}"), it)).collect();
    for mapping in [KSQL, FLINK] {
        let schema = Schema::parse(&derive(&columns, None, mapping).unwrap(), &[]).unwrap();
        assert_eq!(infer(&schema, mapping).unwrap(), Type::Struct(columns.clone()));
        for row in [row.clone(), vec![Value::Null; row.len()]] {
            let payload = write(&schema, &columns, mapping, &row).unwrap();
            schema.validate(&payload).unwrap();
            assert_eq!(read(&schema, &columns, mapping, &payload).unwrap(), row);
            assert_eq!(read(&schema, &columns[3..4], mapping, &payload).unwrap(), row[3..4]);
            assert!(read(&schema, &columns[..1], mapping, &payload[..payload.len() - 1]).is_err());
        }
    }
}

#[test]
fn values_convert_to_their_columns_or_fail_by_name() {
    let debezium = json!({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"});
    let suit = json!({"type": "enum", "name": "E", "symbols": ["X", "Y"]});
    let entries = json!({"type": "array", "items": record("E", &[("key", json!("int")), ("value", json!("int"))])});
    let repeated = json!([{"key": 2, "value": 1}, {"key": 10, "value": 2}, {"key": 2, "value": 3}]);
    let map = Value::Map([("10".into(), Value::Int(2)), ("2".into(), Value::Int(3))].into());
    for (avro, value, data_type, expected) in [
        (json!("float"), json!(0.5), Type::Double, Value::Double(0.5)),
        (json!("float"), json!(0.1), Type::String, Value::string("0.1")),
        (json!(["long", "null"]), json!(-7), Type::String, Value::string("-7")),
        (json!(["string", "int", "null"]), json!(7), Type::BigInt, Value::Int(7)),
        (suit, json!("Y"), Type::String, Value::string("Y")),
        (logical("long", "timestamp-micros"), json!(-1), Type::Timestamp, Value::Int(-1)),
        (debezium, json!(2_500), Type::Timestamp, Value::Int(2)),
        (decimal_type(64, 3), json!("-1.500"), Type::Decimal(2, 1), decimal("-1.5")),
        (entries, repeated, Type::string_keyed_map(Type::Integer), map),
    ] {
        assert_eq!(convert(&avro, &value, data_type), Ok(expected), "{avro}");
    }
    for (avro, value, data_type, cause) in [
        (json!("long"), json!(1_i64 << 31), Type::Integer, "found the number 2147483648"),
        (json!(["null", "double"]), json!(null), Type::BigInt, "found Avro's double"),
        (json!(["string", "int"]), json!("7"), Type::BigInt, "found Avro's string"),
        (logical("int", "date"), json!(1), Type::Timestamp, "int (date)"),
        (decimal_type(4, 2), json!("1.25"), Type::Decimal(4, 1), "1.25"),
        (decimal_type(64, 0), json!("1e50"), Type::Decimal(38, 0), "38 digits"),
        (json!("bytes"), json!("/w=="), Type::String, "UTF-8"),
    ] {
        let error = convert(&avro, &value, data_type).unwrap_err();
        assert!(error.starts_with("field a: ") && error.contains(cause), "{error}");
    }
}

#[test]
fn columns_match_by_name_case_and_alias() {
    let fields = json!([{"name": "ID", "type": "int"}, {"name": "id", "type": "int", "aliases": ["old"]}]);
    let schema = schema(&json!({"type": "record", "name": "R", "fields": fields}));
    let columns = columns(&["id", "ID", "OLD", "absent"].map(|name| (name, Type::Integer)));
    let [one, two] = [1, 2].map(Value::Int);
    assert_eq!(read(&schema, &columns, KSQL, &[2, 4]).unwrap(), [two.clone(), one.clone(), two.clone(), Value::Null]);
    assert_eq!(read(&schema, &columns, FLINK, &[2, 4]).unwrap(), [two.clone(), one, Value::Null, Value::Null]);
    assert_eq!(read(&schema, &columns[..1], UNWRAPPED, &[2, 4]).unwrap(), [two]);
}

#[test]
fn a_union_is_a_struct_also_for_data_from_before_it_was_widened() {
    let card = record("Card", &[("number", json!("int"))]);
    let union = schema(&json!(["null", "string", card]));
    let columns = columns(&[("U", infer(&union, KSQL).unwrap())]);
    let row = [Value::Struct([Value::Null, Value::Struct([Value::Int(1)].into())].into())];
    assert_eq!(write(&union, &columns, UNWRAPPED, &row).unwrap(), [4, 2]);
    assert_eq!(read(&union, &columns, UNWRAPPED, &[4, 2]).unwrap(), row);
    assert_eq!(read(&union, &columns, UNWRAPPED, &[0]).unwrap(), [Value::Null]);
    assert_eq!(read(&schema(&card), &columns, UNWRAPPED, &[2]).unwrap(), row);
    let both = [Value::Struct([Value::string("a"), Value::Struct([Value::Int(1)].into())].into())];
    assert!(write(&union, &columns, UNWRAPPED, &both).unwrap_err().contains("both set"));
}

#[test]
fn a_column_that_is_named_like_a_record_does_not_hide_the_fields() {
    let customer = record("Customer", &[("id", json!("int"))]);
    let order = record("Order", &[("id", json!("int")), ("customer", customer.clone())]);
    let id = Type::Struct(columns(&[("ID", Type::Integer)]));
    let columns = columns(&[("ID", Type::Integer), ("CUSTOMER", id)]);
    assert_eq!(read(&schema(&customer), &columns, KSQL, &[2]).unwrap(), [Value::Int(1), Value::Null]);
    let events = schema(&json!([order, "Customer"]));
    let row = [Value::Int(1), Value::Struct([Value::Int(2)].into())];
    assert_eq!(read(&events, &columns, KSQL, &[0, 2, 4]).unwrap(), row);
    assert_eq!(write(&events, &columns, KSQL, &row).unwrap(), [0, 2, 4]);
    assert_eq!(read(&events, &columns, KSQL, &[2, 6]).unwrap(), [Value::Int(3), Value::Null]);
}

#[test]
fn a_column_has_the_same_value_whichever_others_are_read() {
    let customer = record("Customer", &[("id", json!("int"))]);
    let order = record("Order", &[("id", json!("int")), ("customer", customer.clone())]);
    let events = json!([order, "Customer"]);
    let id = Type::Struct(columns(&[("ID", Type::Integer)]));
    let columns = columns(&[("ID", Type::Integer), ("CUSTOMER", id.clone()), ("ORDER", id)]);
    let (one, with_id) = (Value::Int(1), |id| Value::Struct([Value::Int(id)].into()));
    let cases: [(Json, &[u8], [Value; 3]); 5] = [
        (customer.clone(), &[2], [one.clone(), Value::Null, Value::Null]),
        (json!(["null", customer]), &[2, 2], [one.clone(), Value::Null, Value::Null]),
        (json!([record("Other", &[]), customer]), &[2, 2], [one.clone(), with_id(1), Value::Null]),
        (events.clone(), &[0, 2, 4], [one.clone(), with_id(2), with_id(1)]),
        (events.clone(), &[2, 2], [one, Value::Null, Value::Null]),
    ];
    for (json, payload, row) in cases {
        for range in [0..1, 1..2, 2..3, 0..2, 1..3, 0..3] {
            assert_eq!(read(&schema(&json), &columns[range.clone()], KSQL, payload).unwrap(), row[range], "{json}");
        }
    }
    assert!(infer(&schema(&events), KSQL).unwrap_err().starts_with("Customer is both a branch"));
}

#[test]
fn unwrapped_bytes_have_no_length_unless_they_are_in_a_union() {
    let bytes = |bytes: &[u8]| Value::Bytes(bytes.into());
    let cases: [(Json, Type, Value, &[u8]); 4] = [
        (json!("bytes"), Type::Bytes, bytes(&[255; 300]), &[255; 300]),
        (json!("bytes"), Type::Bytes, bytes(&[]), &[]),
        (decimal_type(4, 2), Type::Decimal(4, 2), decimal("-1.28"), &[0x80]),
        (json!(["null", "bytes"]), Type::Bytes, bytes(&[7]), &[2, 2, 7]),
    ];
    for (json, data_type, value, payload) in cases {
        let (schema, columns, row) = (schema(&json), columns(&[("K", data_type)]), [value]);
        assert_eq!(write(&schema, &columns, UNWRAPPED, &row).unwrap(), payload);
        assert_eq!(read(&schema, &columns, UNWRAPPED, payload).unwrap(), row);
        assert_eq!(read(&schema, &[], UNWRAPPED, payload).unwrap(), []);
    }
}

#[test]
fn a_writer_fits_columns_to_a_users_schema() {
    let fields = json!([
        {"name": "at", "type": logical("long", "timestamp-micros")},
        {"name": "origin", "type": "string", "default": "web"},
        {"name": "suit", "type": {"type": "enum", "name": "Suit", "symbols": ["X", "Y"]}, "default": "X"},
        {"name": "n", "type": ["int", "long"]},
    ]);
    let schema = schema(&json!({"type": "record", "name": "R", "fields": fields}));
    let mut columns = columns(&[("n", Type::BigInt), ("suit", Type::String), ("at", Type::Timestamp)]);
    let row = |suit: Value| [Value::Int(1), suit, Value::Int(2)];
    let expected = |suit| payload(&schema, &json!({"at": 2_000, "suit": suit, "n": {"long": 1}}));
    assert_eq!(write(&schema, &columns, KSQL, &row(Value::string("Y"))), Ok(expected("Y")));
    assert_eq!(write(&schema, &columns, KSQL, &row(Value::Null)), Ok(expected("X")));
    assert!(write(&schema, &columns, FLINK, &row(Value::Null)).unwrap_err().starts_with("field suit: it is null"));
    assert!(write(&schema, &columns, KSQL, &row(Value::string("Z"))).unwrap_err().contains("cannot hold 'Z'"));
    assert!(
        Writer::new(&schema, &columns[..2], KSQL, &Warnings::default())
            .unwrap_err()
            .starts_with("field at: it is missing")
    );
    columns.push(("extra".into(), Type::String));
    assert!(
        Writer::new(&schema, &columns, KSQL, &Warnings::default())
            .unwrap_err()
            .starts_with("field extra: the record R has no")
    );
}

#[test]
fn recursive_and_shared_types_stay_bounded() {
    let list = schema(&record("L", &[("next", json!(["null", "L"])), ("item", json!("int"))]));
    assert!(infer(&list, KSQL).unwrap_err().starts_with("field next: the record L is recursive"));
    let next = columns(&[("next", Type::Struct(columns(&[("item", Type::Integer)])))]);
    assert_eq!(read(&list, &next, KSQL, &[2, 2, 0, 6, 4, 2]).unwrap(), [Value::Struct([Value::Int(2)].into())]);
    assert!(read(&list, &next, KSQL, &[2; 10_000]).unwrap_err().contains("100 levels"));

    let level = |n: usize| record(&format!("R{n}"), &["a", "b"].map(|it| (it, json!(format!("R{}", n - 1)))));
    let doubling = schema(&[record("R0", &[])].into_iter().chain((1..2_000).map(level)).collect());
    assert!(infer(&doubling, KSQL).unwrap_err().contains("more than 10000 fields"));
    assert!(read(&doubling, &[], KSQL, &[120]).unwrap_err().contains("claims more than"));

    let second = record("B", &[("next", json!(["A", "B"]))]);
    let branching = schema(&record("A", &[("next", json!(["A", second]))]));
    let deep =
        (0..30).fold(columns(&[("absent", Type::Integer)]), |inner, _| columns(&[("next", Type::Struct(inner))]));
    assert!(read(&branching, &deep, KSQL, &[]).unwrap_err().contains("more than 200000 fields"));
    assert!(
        Writer::new(&branching, &deep, KSQL, &Warnings::default()).unwrap_err().contains("more than 200000 fields")
    );
}

fn any_type() -> impl Strategy<Value = Json> {
    let mut leaves = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"].map(Json::from).to_vec();
    leaves.extend([decimal_type(9, 2), logical("int", "date"), json!({"type": "enum", "name": "E", "symbols": ["X"]})]);
    proptest::sample::select(leaves).prop_recursive(4, 12, 3, |inner| {
        prop_oneof![
            inner.clone().prop_map(|items| json!({"type": "array", "items": items})),
            inner.clone().prop_map(|values| json!({"type": "map", "values": values})),
            proptest::collection::vec(inner.clone(), 1..4).prop_map(Json::from),
            (any::<u32>(), inner.clone(), inner).prop_map(|(n, a, b)| record(&format!("R{n}"), &[("a", a), ("b", b)])),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(leat_tests::tier::cases(4_096))
    })]

    #[test]
    fn any_payload_is_rejected_or_survives_writing_and_reading_again(
        json in any_type(),
        bytes in proptest::collection::vec(prop_oneof![6 => (0..3_u8).prop_map(|it| 2 * it), 1 => any::<u8>()], 0..24),
    ) {
        let Ok(schema) = Schema::parse(&json.to_string(), &[]) else { return Ok(()) };
        let columns = columns(&[("C", infer(&schema, KSQL).unwrap())]);
        for payload in (0..=bytes.len()).map(|len| &bytes[..len]) {
            let is_valid = schema.validate(payload).is_ok();
            prop_assert!(read(&schema, &[], UNWRAPPED, payload).is_ok() || !is_valid);
            match read(&schema, &columns, UNWRAPPED, payload) {
                Ok(row) => {
                    let written = write(&schema, &columns, UNWRAPPED, &row).unwrap();
                    prop_assert_eq!(schema.validate(&written), Ok(()));
                    prop_assert_eq!(read(&schema, &columns, UNWRAPPED, &written).unwrap(), row);
                }
                Err(error) => prop_assert!(!is_valid || error.contains("DECIMAL") || error.contains("38 digits"), "{}", error),
            }
        }
    }
}
