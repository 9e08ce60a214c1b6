use super::*;
use leat_plan::{Column, ColumnOrigin, Format, Source, StartPosition, TimestampFormat, TombstonePolicy, Unwrapped};
use leat_values::expr::CastRules;
use leat_values::value::{Type, Value};

pub(crate) fn source(format: Format, timestamps: TimestampFormat, columns: &[(&str, Type, ColumnOrigin)]) -> Source {
    let column = |(name, data_type, from): &(&str, Type, ColumnOrigin)| Column {
        name: (*name).to_owned(),
        data_type: data_type.clone(),
        origin: from.clone(),
    };
    Source {
        name: "s".into(),
        topic: "t".into(),
        key_format: Format::Kafka,
        value_format: format,
        unwrapped: Unwrapped::default(),
        schemas: leat_plan::RecordSchemas::default(),
        columns: columns.iter().map(column).collect(),
        event_time: None,
        out_of_orderness_ms: 0,
        idle_timeout_ms: None,
        max_future_ms: None,
        upstream_watermark: false,
        watermark_from_writer: false,
        writer: None,
        unordered_history: false,
        key_window: None,
        idle_keeps_empty_windows: false,
        final_results_only: false,
        casts: CastRules::V1,
        case_insensitive_fields: timestamps == TimestampFormat::Number,
        lossless_json: true,
        expanded_years: false,
        exact_numbers: false,
        drops_null_keys: true,
        tombstones: TombstonePolicy::Reject,
        min_event_time_ms: None,
        null_on_error: false,
        lenient_columns: Vec::new(),
        start: StartPosition::Earliest,
        timestamps,
        bounded: false,
        uses_log_append_time: false,
    }
}

fn decode(source: &Source, key: &[u8], value: &[u8]) -> Result<Vec<Value>, String> {
    let mut row = vec![Value::Bool(true); 9];
    let headers = [("h", Some(&b"one"[..])), ("h", Some(b"two"))];
    let input =
        RecordInput { key: Some(key), value: Some(value), headers: &headers, timestamp: 7, partition: 3, offset: 11 };
    let mut decoder = Decoder::new(source, &schema::Schemas::default()).map_err(|error| error.to_string())?;
    decoder.decode(&input, &mut row).map_err(|error| error.to_string())?;
    Ok(row)
}

#[test]
fn json_decodes_the_projected_columns() {
    let columns = [
        ("pageid", Type::String, ColumnOrigin::Value(2)),
        ("viewtime", Type::BigInt, ColumnOrigin::Value(0)),
        ("k", Type::String, ColumnOrigin::Key(0)),
        ("h", Type::String, ColumnOrigin::Header("h".into())),
        ("ROWOFFSET", Type::BigInt, ColumnOrigin::RowOffset),
    ];
    let source = source(Format::Json, TimestampFormat::Number, &columns);
    let row =
        decode(&source, b"key", br#" {"userid": {"deep": [1, {}]}, "PAGEID": "x", "viewtime": 12, "pageid": "p\n"}"#);
    let text = Value::string;
    assert_eq!(row, Ok(vec![text("p\n"), Value::Int(12), text("key"), text("two"), Value::Int(11)]));
    let row = decode(&source, b"key", br#"{"pageid": "exact", "PAGEID": "x"}"#).unwrap();
    assert_eq!(row[..2], [text("exact"), Value::Null], "a field that is missing is null");
    let row = decode(&source, b"key", br#"{"PageId": 5}"#).unwrap();
    assert_eq!(row[0], text("5"), "case-insensitive if there is no exact match");
    for (invalid, reason) in [
        (&br#"{"viewtime": "soon"}"#[..], "field 'viewtime': expected BIGINT, found the text 'soon'"),
        (br#"{"viewtime": [1]}"#, "expected BIGINT, found an array"),
        (br#"{"viewtime": 1.5}"#, "found the number 1.5"),
        (br#"{"pageid": "#, "EOF"),
        (br#"{} x"#, "trailing"),
        (b"[1]", "a JSON object"),
        (b"null", "a JSON object"),
        (&[b'['; 100_000], "a JSON object"),
        (&[br#"{"x":"#.repeat(10_000)].concat(), "EOF"),
    ] {
        let error = decode(&source, b"key", invalid).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn json_nests() {
    let data_type = Type::Struct(vec![
        ("a".into(), Type::Array(Box::new(Type::Double))),
        ("m".into(), Type::string_keyed_map(Type::Integer)),
    ]);
    let columns = [("s", data_type.clone(), ColumnOrigin::Value(0)), ("t", Type::String, ColumnOrigin::Value(1))];
    let source = source(Format::Json, TimestampFormat::Sql, &columns);
    let json = br#"{"s": {"m": {"z": 1, "y": null}, "a": [1, 2.5]}, "t": {"x": [1]}}"#;
    let row = decode(&source, b"", json).unwrap();
    assert_eq!(row[1], Value::string(r#"{"x":[1]}"#));
    let mut out = Vec::new();
    encode(&[("s".into(), data_type)], &row[..1], Format::Json, TimestampFormat::Sql, &mut out);
    assert_eq!(String::from_utf8(out).unwrap(), r#"{"s":{"a":[1.0,2.5],"m":{"y":null,"z":1}}}"#);
}

#[test]
fn numbers_keep_their_digits_from_rules_version_3() {
    let array = |of: Type| Type::Array(Box::new(of));
    let columns = [
        ("k", Type::String, ColumnOrigin::Key(0)),
        ("s", array(Type::String), ColumnOrigin::Value(0)),
        ("n", Type::BigInt, ColumnOrigin::Value(1)),
    ];
    let source = Source {
        key_format: Format::Json,
        casts: CastRules::Flink,
        ..source(Format::Json, TimestampFormat::Sql, &columns)
    };
    let value = br#"{"s": [12345678901234567890123, -0, 1E2, "x", [1.0]], "n": 9007199254740993.5}"#;
    let row = |key, items: [&str; 5], int| {
        Ok(vec![Value::string(key), Value::Array(items.map(Value::string).into()), Value::Int(int)])
    };
    for null_on_error in [false, true] {
        let read = |lossless_json| decode(&Source { lossless_json, null_on_error, ..source.clone() }, b"1.10", value);
        assert_eq!(read(true), row("1.10", ["12345678901234567890123", "-0", "1E2", "x", "[1.0]"], 9007199254740993));
        assert_eq!(
            read(false),
            row("1.1", ["1.2345678901234568e+22", "-0.0", "100.0", "x", "[1.0]"], 9007199254740994)
        );
    }
}

#[test]
fn an_exact_name_wins_at_any_depth_and_width_from_rules_version_3() {
    let names: Vec<String> = (0..130).map(|index| format!("f{index}")).collect();
    let nested = Type::Struct(vec![("name".into(), Type::Integer)]);
    let column = |(index, name)| (name, nested.clone(), ColumnOrigin::Value(index));
    let columns: Vec<_> = names.iter().map(String::as_str).enumerate().map(column).collect();
    let source = source(Format::Json, TimestampFormat::Number, &columns);
    let value = br#"{"f0": {"name": 1, "NAME": 2}, "f129": {"name": 1}, "F129": {"name": 2}}"#;
    for (lossless_json, expected) in [(true, 1), (false, 2)] {
        let row = decode(&Source { lossless_json, ..source.clone() }, b"", value).unwrap();
        assert_eq!([&row[0], &row[129]], [&Value::Struct([Value::Int(expected)].into()); 2]);
    }
}

#[test]
fn timestamps_follow_their_dialect() {
    let columns = [("t", Type::Timestamp, ColumnOrigin::Value(0))];
    let ms = Ok(vec![Value::Int(1_500)]);
    let json = |timestamps, text: &str| decode(&source(Format::Json, timestamps, &columns), b"", text.as_bytes());
    assert_eq!(json(TimestampFormat::Sql, r#"{"t": "1970-01-01 00:00:01.5"}"#), ms);
    assert_eq!(json(TimestampFormat::Iso, r#"{"t": "1970-01-01T00:00:01.500Z"}"#), ms);
    assert_eq!(json(TimestampFormat::Number, r#"{"T": 1500}"#), ms);
    assert!(json(TimestampFormat::Sql, r#"{"t": 1500}"#).is_err());
    for (timestamps, text) in [
        (TimestampFormat::Sql, r#"{"t": "1970-01-01T00:00:01.5"}"#),
        (TimestampFormat::Iso, r#"{"t": "1970-01-01 00:00:01.5"}"#),
        (TimestampFormat::Number, r#"{"t": "1970-01-01T00:00:01.5"}"#),
    ] {
        assert_eq!(json(timestamps, text), ms);
        let before_version_3 = Source { lossless_json: false, ..source(Format::Json, timestamps, &columns) };
        assert!(decode(&before_version_3, b"", text.as_bytes()).is_err(), "{text}");
    }
    for (timestamps, expected) in [
        (TimestampFormat::Sql, r#"{"t":"1970-01-01 00:00:01.500"}"#),
        (TimestampFormat::Iso, r#"{"t":"1970-01-01T00:00:01.500"}"#),
        (TimestampFormat::Number, r#"{"t":1500}"#),
    ] {
        let mut out = Vec::new();
        encode(&[("t".into(), Type::Timestamp)], &[Value::Int(1_500)], Format::Json, timestamps, &mut out);
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}

#[test]
fn delimited_and_kafka_round_trip() {
    let columns = [("b", Type::String, ColumnOrigin::Value(1)), ("c", Type::Double, ColumnOrigin::Value(2))];
    let comma = Format::Delimited { separator: ',', ksql_quoting: false };
    let delimited = source(comma, TimestampFormat::Number, &columns);
    assert_eq!(
        decode(&delimited, b"", b"1,\"x, \"\"y\"\"\",2.5\r\n"),
        Ok(vec![Value::string("x, \"y\""), Value::Double(2.5)])
    );
    assert_eq!(decode(&delimited, b"", b"1,,"), Ok(vec![Value::Null, Value::Null]));
    assert!(decode(&delimited, b"", b"1,x").is_err());
    assert!(decode(&delimited, b"", b"1,\"x").is_err());
    let fields = [("b".to_owned(), Type::String), ("c".to_owned(), Type::Double)];
    let mut out = Vec::new();
    encode(&fields, &[Value::string("x, \"y\""), Value::Double(0.1)], comma, TimestampFormat::Number, &mut out);
    assert_eq!(out, b"\"x, \"\"y\"\"\",0.1");

    let kafka = source(Format::Kafka, TimestampFormat::Number, &[("v", Type::Integer, ColumnOrigin::Value(0))]);
    assert_eq!(decode(&kafka, b"", &[0, 0, 1, 0]), Ok(vec![Value::Int(256)]));
    assert!(decode(&kafka, b"", &[0, 0, 1]).is_err());
    let mut out = Vec::new();
    encode(&[("v".into(), Type::Integer)], &[Value::Int(256)], Format::Kafka, TimestampFormat::Number, &mut out);
    assert_eq!(out, [0, 0, 1, 0]);
}
