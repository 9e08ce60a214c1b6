//! The types that samples yield.

use super::*;

fn bytes<T: AsRef<str>>(texts: &[T]) -> Vec<&[u8]> {
    texts.iter().map(|text| text.as_ref().as_bytes()).collect()
}

fn value_schema(values: &[&[u8]]) -> ValueSchema {
    let mut profile = ValueProfile::default();
    for value in values {
        profile.observe(value);
    }
    profile.schema()
}

#[test]
fn a_type_holds_every_sampled_value() {
    for (documents, expected) in [
        ("1 -2 null 9223372036854775807", "BIGINT"),
        ("1 2.5 1e3 100000000000000000000", "DOUBLE"),
        ("1 9223372036854775808", "DECIMAL(38, 0)"),
        ("0.5 9007199254740993", "STRING"),
        ("123456789012345678901234567890123456789", "STRING"),
        ("1e999", "STRING"),
        ("true false", "BOOLEAN"),
        ("true 1", "STRING"),
        (r#"1 "1""#, "STRING"),
        ("null", "STRING"),
        (r#""2025-01-15" null"#, "DATE"),
        (r#""2025-01-15" "2025-01-15T10:00\u002B01:00""#, "TIMESTAMP"),
        (r#""2025-01-15" "2025-02-30""#, "STRING"),
        ("[] [1,null] [2.5]", "ARRAY<DOUBLE>"),
        ("[]", "ARRAY<STRING>"),
        ("[1] 1", "STRING"),
        ("{}", "MAP<STRING, STRING>"),
        (r#"{"b":1} {"a":[{"c":true}],"b":2,"B":"x"}"#, "STRUCT<b BIGINT, a ARRAY<STRUCT<c BOOLEAN>>, B STRING>"),
    ] {
        let inferred = json_type(&bytes(&documents.split(' ').collect::<Vec<_>>())).unwrap();
        assert_eq!(inferred.to_string(), expected, "{documents}");
    }
}

#[test]
fn an_object_with_very_many_keys_is_a_map() {
    let objects: Vec<String> = (0..201).map(|key| format!(r#"{{"user{key}":{{"n":{key}}}}}"#)).collect();
    assert_eq!(json_type(&bytes(&objects)).unwrap().to_string(), "MAP<STRING, STRUCT<n BIGINT>>");
}

#[test]
fn deep_nesting_ends_in_a_string() {
    let document = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let expected = format!("{}STRING{}", "ARRAY<".repeat(12), ">".repeat(12));
    assert_eq!(json_type(&bytes(&[document])).unwrap().to_string(), expected);
}

#[test]
fn the_majority_of_values_decides_the_format() {
    let columns = vec![("a".to_owned(), Type::BigInt)];
    assert_eq!(value_schema(&bytes(&[r#"{"a":1}"#, r#"{"a":"x","b":"#])), ValueSchema::Objects(columns));
    assert_eq!(value_schema(&bytes(&[r#"{"a":1}"#, "GET /", "[1]"])), ValueSchema::Text);
    assert_eq!(value_schema(&bytes(&["{}"])), ValueSchema::Text);
    assert_eq!(value_schema(&bytes(&["\0\0\0\0\u{1}avro"])), ValueSchema::Binary);
    assert_eq!(value_schema(&[]), ValueSchema::Empty);
}

#[test]
fn keys_are_text_integers_or_bytes() {
    assert_eq!(primitive_type(&[b"abcd"]), Type::String);
    assert_eq!(primitive_type(&[b"abcd", &7_i32.to_be_bytes()]), Type::Integer);
    assert_eq!(primitive_type(&[&7_i64.to_be_bytes()]), Type::BigInt);
    assert_eq!(primitive_type(&[b"abc", &7_i64.to_be_bytes()]), Type::Bytes);
}

#[test]
fn a_declared_decimal_is_widened_to_hold_other_records() {
    let declared = r#"{"value_bytes":0,"example":{"a":[0.5]},"types":{"a":["DECIMAL(5, 2)"]}}"#;
    for (other_header, number, expected) in [
        ("", "-1.500", Type::Decimal(5, 2)),
        ("", "1234.125", Type::Decimal(7, 3)),
        ("", "1e99", Type::Double),
        (r#"{"value_bytes":0,"example":{"a":[0]}}"#, "1", Type::Decimal(21, 2)),
        (r#"{"value_bytes":0,"example":{"a":[0.5]}}"#, "1", Type::Double),
    ] {
        let mut profile = ValueProfile::default();
        profile.observe_header(declared.as_bytes(), b"");
        profile.observe_header(other_header.as_bytes(), b"");
        profile.observe(format!(r#"{{"a":[{number}]}}"#).as_bytes());
        assert_eq!(profile.schema(), ValueSchema::Objects(vec![("a".to_owned(), Type::Array(Box::new(expected)))]));
    }
}

#[test]
fn a_declared_type_changes_only_for_what_contradicts_it() {
    for (declared, value, expected) in [
        ("STRING", r#""2025-01-15""#, "STRING"),
        ("UUID", "null", "UUID"),
        ("UUID", r#""x""#, "STRING"),
        ("FLOAT", r#""-Infinity""#, "FLOAT"),
        ("FLOAT", "19.99", "FLOAT"),
        ("FLOAT", "2207537.2", "FLOAT"),
        ("FLOAT", "2207537.3", "FLOAT"),
        ("FLOAT", "2207537.31", "DOUBLE"),
        ("FLOAT", "0.123456789012", "DOUBLE"),
        ("DOUBLE", "9007199254740993", "STRING"),
        ("TINYINT", "300", "BIGINT"),
        ("BINARY(2)", r#""AAAA""#, "BYTES"),
        ("DECIMAL(5, 2)", "1234.125", "DECIMAL(7, 3)"),
        ("TIMESTAMP", r#""2025-01-15T00:00:00.000001Z""#, "TIMESTAMP(6)"),
        ("MAP<INTEGER, ARRAY<BYTES>>", r#"{"1":[]}"#, "MAP<INTEGER, ARRAY<BYTES>>"),
        ("MAP<BYTES, STRUCT<>>", "{}", "MAP<STRING, JSON>"),
        ("STRUCT<b FLOAT>", r#"{"c":true}"#, "STRUCT<b FLOAT, c BOOLEAN>"),
        ("ARRAY<DATE>", "1", "STRING"),
        ("TINYINT; TINYINT UNSIGNED", "1", "SMALLINT"),
        ("BIGINT; BIGINT UNSIGNED", "1", "DECIMAL(20, 0)"),
        ("NULL; TIME; TIME(6); GEOMETRY", "null", "TIME(6)"),
        ("DATE; BOOLEAN", "null", "STRING"),
    ] {
        let mut profile = ValueProfile::default();
        for name in declared.split("; ") {
            profile.observe_header(format!(r#"{{"value_bytes":0,"columns":{{"a":"{name}"}}}}"#).as_bytes(), b"");
        }
        profile.observe(format!(r#"{{"a":{value}}}"#).as_bytes());
        assert_eq!(profile.declared_type("a").unwrap().to_string(), expected, "{declared} with {value}");
        assert!(profile.is_described() && profile.untyped_fields().is_empty());
    }
}

#[test]
fn outliers_do_not_change_the_usual_type() {
    let (date, declared) = (r#""2025-01-15""#, r#""columns":{"a":"TINYINT"}"#);
    for (header, (usual, usual_count), (odd, odd_count), expected) in [
        ("", (date, 9), (r#""""#, 1), "DATE"),
        ("", (date, 8), (r#""""#, 1), "STRING"),
        ("", ("1", 297), ("{}", 3), "BIGINT"),
        ("", ("1", 296), ("{}", 4), "STRING"),
        ("", ("1", 300), ("0.5", 1), "DOUBLE"),
        ("", ("null", 300), ("true", 1), "BOOLEAN"),
        ("", (r#"{"b":[1]}"#, 20), (r#"{"b":["x"]}"#, 1), "STRUCT<b ARRAY<BIGINT>>"),
        (r#""example":{"a":""}"#, (date, 300), (r#""x""#, 1), "STRING"),
        (declared, ("1", 20), (r#""x""#, 1), "TINYINT"),
        (declared, ("1", 20), (r#""x""#, 2), "STRING"),
    ] {
        let mut profile = ValueProfile::default();
        profile.observe_header(format!(r#"{{"value_bytes":0,{header}}}"#).as_bytes(), b"");
        for value in [vec![odd; odd_count], vec![usual; usual_count]].concat() {
            profile.observe(format!(r#"{{"a":{value}}}"#).as_bytes());
        }
        let ValueSchema::Objects(fields) = profile.schema() else { panic!("no objects") };
        let inferred = profile.declared_type("a").map_or_else(|| fields[0].1.to_string(), |it| it.to_string());
        let inferred = profile.usual_types().pop().map_or(inferred, |it| it.1.to_string());
        assert_eq!(inferred, expected, "{usual_count} of {usual}, {odd_count} of {odd}");
    }
}
