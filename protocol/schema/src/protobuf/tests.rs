use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::descriptor::MessageProto;
use super::*;

const ORDER: &str = r#"
// An order, naïvely.
syntax = 'proto3'; package shop.v1;
import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto"; import "google/protobuf/any.proto";
import "google/protobuf/wrappers.proto"; import "google/protobuf/duration.proto";
message Order {
  int64 order_id = 1; string note = 2; repeated sint32 deltas = 3; map<int32, Item> items = 4;
  oneof payment { string card = 5; Item voucher = 6; }
  optional uint32 rank = 7; State state = 8; bytes blob = 9; float ratio = 10; uint64 big = 11;
  google.protobuf.Timestamp at = 12; google.protobuf.Value extra = 13; google.protobuf.Any any = 14;
  google.protobuf.BoolValue flag = 15; google.protobuf.Duration ttl = 16; Order parent = 17;
  message Item { string sku = 1; fixed32 count = 2; }
  enum State { NEW = 0; PAID = 1; }
}"#;

const LEGACY: &str = r#"
package old; import "google/protobuf/descriptor.proto";
option java_multiple_files = true; option java_package = "é\n";
extend google.protobuf.FieldOptions { optional Rule rule = 5000; repeated sint32 levels = 5001; }
message Rule { optional double min = 1; repeated Kind kinds = 2; optional Rule inner = 3; }
enum Kind { option allow_alias = true; B = 2; A = -1 [deprecated = true]; C = 2; reserved 5 to max; }
message Row {
  reserved "gone"; reserved 20 to 22, 10; extensions 100 to max;
  required int32 id = 2 [(rule).min = -1e300, (rule).inner = { kinds: [A, B] }, (levels) = -1, (unknown) = { a <b: 1> }];
  optional bytes blob = 1 [default = "\xff\"", json_name = "B"];
  optional float ratio = 3 [default = 1e30];
  repeated group Part = 4 { required Kind kind = 1 [default = A]; }
  optional Row next = 5;
}
service Rows { rpc Get (Row) returns (stream Rule) { option deprecated = true; } }"#;

fn parse(text: &str) -> Schema {
    Schema::parse(text, &[]).unwrap_or_else(|error| panic!("{error}"))
}

fn proto3(body: &str) -> Schema {
    parse(&format!("syntax = \"proto3\"; {body}"))
}

fn error(text: &str) -> String {
    Schema::parse(text, &[]).map(drop).unwrap_err().0
}

fn to_json(schema: &Schema, payload: &[u8]) -> Result<Value, InvalidPayload> {
    let mut out = Vec::new();
    schema.write_json(&schema.message_indexes(None)?, payload, &mut out)?;
    Ok(serde_json::from_slice(&out).unwrap())
}

fn encode(schema: &Schema, value: &Value) -> Result<Vec<u8>, InvalidPayload> {
    let mut out = Vec::new();
    schema.encode(&[0], value, &mut out).map(|()| out)
}

fn edit_descriptor(schema: &Schema, edit: impl FnOnce(&mut FileProto)) -> String {
    let mut file = FileProto::decode(&schema.descriptor[..]).unwrap();
    edit(&mut file);
    BASE64.encode(file.encode_to_vec())
}

fn full_order() -> Value {
    json!({
        "order_id": i64::MIN, "note": "é".repeat(100), "deltas": [-1, 0, 300],
        "items": {"-1": {"sku": "a", "count": 4_000_000_000_u32}}, "rank": 0, "state": "PAID", "blob": "/wA=",
        "ratio": 0.1, "big": u64::MAX, "at": "9999-12-31T23:59:59.120Z", "extra": {"a": [null, 1.5, "x", true]},
        "any": {"@type": "type.googleapis.com/shop.v1.Order.Item", "sku": "b", "count": 0}, "flag": false,
        "ttl": "-0.000001s", "card": "",
    })
}

#[test]
fn the_canonical_text_has_confluents_layout() {
    let schema = proto3(
        r#"package a; import "confluent/type/decimal.proto"; enum E { X = 0; }
        message M { oneof o { N n = 3; } map<string, E> m = 1; message N { reserved 2; bool b = 1; } message Empty {}
          confluent.type.Decimal d = 2 [(confluent.field_meta).params = { key: "scale" value: "2" }]; }"#,
    );
    let expected = r#"syntax = "proto3";
package a;

import "confluent/type/decimal.proto";

message M {
  map<string, .a.E> m = 1;
  .confluent.type.Decimal d = 2 [(confluent.field_meta) = {
    params: [
      {
        value: "2",
        key: "scale"
      }
    ]
  }];

  oneof o {
    .a.M.N n = 3;
  }

  message N {
    reserved 2;
~~
    bool b = 1;
  }
  message Empty {}
}
enum E {
  X = 0;
}
"#;
    assert_eq!(schema.canonical_text(), expected.replace('~', " "));
    assert_eq!(schema.message(&[0]).unwrap().fields[1].scale, Some(2));
}

#[test]
fn every_form_that_the_registry_returns_is_found_again() {
    for schema in [parse(ORDER), parse(LEGACY)] {
        assert_eq!(parse(&schema.canonical_text()).canonical_text(), schema.canonical_text());
        assert_eq!(parse(&schema.serialized()).canonical_text(), schema.canonical_text());
        let normalized = parse(&schema.normalized_text());
        assert_eq!(normalized.canonical_text(), schema.normalized_text());
        assert_eq!(normalized.normalized_text(), schema.normalized_text());
    }
    let text = parse(LEGACY).canonical_text();
    for kept in ["min: -1e300", "(old.levels) = -1", "(unknown) = {", r#"default = "\377\"""#, "\"é\\n\"", "group Part"]
    {
        assert!(text.contains(kept), "{kept} in {text}");
    }
}

#[test]
fn map_entries_count_in_indexes_only_where_they_are_declared() {
    let text = proto3("package p; message A {} message B { map<string, int32> m = 1; message Inner {} }");
    assert_eq!(text.message_indexes(Some("p.B.Inner")).unwrap(), [1, 0]);
    // protoc puts the entry where its field is.
    let compiled = parse(&edit_descriptor(&text, |file| file.messages[1].messages.reverse()));
    for schema in [&parse(&compiled.canonical_text()), &parse(&compiled.serialized()), &compiled] {
        assert_eq!(schema.message_indexes(Some("B.Inner")).unwrap(), [1, 1]);
        assert_eq!(schema.message_name(&[1, 1]).unwrap(), "p.B.Inner");
        assert_eq!(schema.normalized_text(), text.normalized_text());
        assert_eq!(schema.incompatibilities(&text), []);
    }
}

#[test]
fn an_only_nested_message_is_found_whether_or_not_the_serializer_counts_map_entries() {
    let text = proto3("message B { map<string, int32> m = 1; message Inner {} }");
    let compiled = parse(&edit_descriptor(&text, |file| file.messages[0].messages.reverse()));
    for schema in [&text, &compiled, &parse(&compiled.normalized_text())] {
        let names = [0, 1, 2].map(|index| schema.message_name(&[0, index]));
        assert_eq!(names, [Some("B.Inner".to_owned()), Some("B.Inner".to_owned()), None]);
    }
    let two = proto3("message B { map<string, int32> m = 1; message X {} message Y {} }");
    assert!(two.message(&[0, 2]).is_err());
    assert!(proto3("message B { map<string, int32> m = 1; }").message(&[0, 0]).is_err());
}

#[test]
fn normalization_ignores_order_but_keeps_an_enums_default() {
    let a = proto3("message M { oneof y { bool d = 4; } oneof x { bool c = 3; } M b = 2; bool a = 1; reserved 9, 8; }");
    let b =
        proto3("message M { reserved 8, 9; bool a = 1; .M b = 2; oneof x { bool c = 3; } oneof y { bool d = 4; } }");
    assert_ne!(a.canonical_text(), b.canonical_text());
    assert_eq!(a.normalized_text(), b.canonical_text());
    assert!(parse("enum E { C = 3; B = 2; A = 1; }").normalized_text().contains("C = 3;\n  A = 1;\n  B = 2;"));
}

#[test]
fn references_resolve_through_public_imports_and_are_compared() {
    let build = |leaf: &str| {
        let imports =
            [("c.proto", leaf), ("b.proto", "import public 'c.proto';"), ("a.proto", "import public 'b.proto';")];
        let imports = imports.map(|(name, text)| Import { name, text });
        Schema::parse("import 'a.proto'; message M { optional x.C c = 1; }", &imports)
    };
    let old = build("package x; message C { optional int32 n = 1; }").unwrap();
    let new = build("package x; message C { optional string n = 1; }").unwrap();
    assert_eq!(
        new.incompatibilities(&old)[0].to_string(),
        "FIELD_SCALAR_KIND_CHANGED at C.n: field 1 is optional string for the reader, and optional int32 for the \
         writer: keep the type, or give the field a new number"
    );
    assert!(build("message {").unwrap_err().0.starts_with("reference \"c.proto\": line 1, column 9: expected"));
}

#[test]
fn compatibility_follows_confluents_rules() {
    for (writer, reader, expected) in [
        ("optional int32 a = 1; optional string s = 2;", "optional bool b = 1; repeated bytes s = 2;", ""),
        ("optional int32 a = 1; enum E { X = 0; }", "optional int32 b = 2; message N {}", ""),
        ("optional int32 a = 1;", "oneof o { int32 a = 1; int32 b = 2; }", ""),
        ("oneof o { int32 a = 1; int32 b = 2; }", "", ""),
        ("optional int32 a = 1;", "optional sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED M.a"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED M.a"),
        ("optional bytes a = 1;", "optional M a = 1;", "FIELD_KIND_CHANGED M.a"),
        ("map<string, M> a = 1;", "repeated M a = 1;", "FIELD_KIND_CHANGED M.a"),
        ("map<string, float> a = 1;", "map<string, double> b = 1;", "FIELD_SCALAR_KIND_CHANGED M.b.value"),
        ("optional M a = 1;", "optional N a = 1; message N {}", "FIELD_NAMED_TYPE_CHANGED M.a"),
        ("message N {}", "", "MESSAGE_REMOVED M.N"),
        ("", "required int32 a = 1;", "REQUIRED_FIELD_ADDED M.a"),
        ("required int32 a = 1;", "", "REQUIRED_FIELD_REMOVED M.a"),
        ("oneof o { int32 a = 1; int32 b = 2; }", "oneof p { int32 a = 1; }", "ONEOF_FIELD_REMOVED M.b"),
        ("optional M a = 1; optional M b = 2;", "oneof o { M a = 1; M b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o"),
        (
            "optional M a = 1; oneof o { M b = 2; }",
            "oneof o { M a = 1; M b = 2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF M.o",
        ),
    ] {
        let [old, new] = [writer, reader].map(|body| parse(&format!("message M {{ {body} }}")));
        let found: Vec<_> = new.incompatibilities(&old).iter().map(|it| format!("{} {}", it.kind, it.path)).collect();
        assert_eq!(found.join(", "), expected, "{writer} -> {reader}");
    }
    assert_eq!(proto3("package a;").incompatibilities(&proto3("package b;"))[0].kind, "PACKAGE_CHANGED");
}

#[test]
fn invalid_schemas_get_errors_that_name_the_cause() {
    let nested = |open: &str, depth| format!("{}{}", open.repeat(depth), "}".repeat(depth));
    let descriptor = |edit: fn(&mut FileProto)| edit_descriptor(&parse(ORDER), edit);
    for (text, expected) in [
        (" ".to_owned(), "empty"),
        ("/* new */ edition = \"2099\";".to_owned(), "the edition is unknown"),
        ("edition = '2023'; message M {\n optional int32 a = 1; }".to_owned(), "line 2: editions have no 'optional'"),
        ("edition = '2023'; option features.field_presence = NO;".to_owned(), "NO is not a value"),
        (descriptor(|file| file.syntax = "editions".to_owned()), "the edition is unknown"),
        (descriptor(|file| file.messages[0].name = "A {} message B".to_owned()), "not a Protobuf name"),
        (descriptor(|file| file.messages[0].oneofs.clear()), "a oneof is missing"),
        (descriptor(|file| file.messages[0].messages[1].fields.clear()), "must have two fields"),
        ("message M {\n  int32 = 1; }".to_owned(), "line 2, column 9"),
        ("message M { optional N n = 1; }".to_owned(), "message M: field n: the type N is not defined"),
        ("import 'n.proto'; message M { optional N n = 1; }".to_owned(), "\"n.proto\" has no reference"),
        ("message M { optional M a = 1; optional M b = 1; }".to_owned(), "a and b both have the number 1"),
        ("message M {} enum M { A = 0; }".to_owned(), "M is defined twice"),
        (nested("message M {", 40), "recursion limit"),
        (nested("message M {", 50_000), "more than 100 deep"),
        (format!("option (a) = {{ {} }};", "a < ".repeat(20_000)), "more than 32 deep"),
        (format!("option (a){} = 1;", ".a".repeat(20_000)), "more than 32 deep"),
        (format!("package a{};", ".a".repeat(20_000)), "64 components"),
        (format!("message M {{ extensions 1{} [a = '{}']; }}", ",1".repeat(2000), "a".repeat(2000)), "ranges"),
    ] {
        let error = error(&text);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let mut message = MessageProto::default();
    for _ in 0..200 {
        message = MessageProto { name: "M".to_owned(), messages: vec![message], ..MessageProto::default() };
    }
    assert!(
        error(&BASE64.encode(FileProto { messages: vec![message], ..FileProto::default() }.encode_to_vec()))
            .contains("neither")
    );
}

#[test]
fn schemas_at_the_limits_fit_the_stack() {
    parse(&format!("{}{}", "message M {".repeat(31), "}".repeat(31)));
    let long = "é".repeat(20_000);
    let schema = parse(&format!("// {long}\n/* {long} */ option go_package = '{long}';{}", " \n".repeat(20_000)));
    assert!(schema.canonical_text().contains(&long));
}

#[test]
fn json_round_trips_with_exact_numbers_and_defaults() {
    let schema = parse(ORDER);
    let payload = encode(&schema, &full_order()).unwrap();
    schema.validate(&[0], &payload).unwrap();
    assert_eq!(to_json(&schema, &payload).unwrap(), full_order());
    let defaults = json!({"order_id": 0, "note": "", "deltas": [], "items": {}, "state": "NEW", "blob": "", "ratio": 0.0, "big": 0});
    assert_eq!(to_json(&schema, &[]).unwrap(), defaults);
    assert_eq!(encode(&schema, &defaults).unwrap(), [0; 0]);
    let spelled =
        json!({"deltas": ["-1", 1.0], "orderId": "150", "state": 1, "at": "1970-01-01T01:00:01+01:00", "rank": null});
    assert_eq!(encode(&schema, &spelled).unwrap(), [8, 150, 1, 26, 2, 1, 2, 64, 1, 98, 2, 8, 1]);
}

#[test]
fn encoding_rejects_what_it_would_lose() {
    let schema = parse(ORDER);
    for (value, expected) in [
        (json!({"nope": 1}), "field nope: message shop.v1.Order has no such field"),
        (json!({"order_id": 1.5}), "field order_id: expected a number that int64 holds exactly, found 1.5"),
        (json!({"order_id": 1e18}), "field order_id: expected a number"),
        (json!({"deltas": [0, 2_147_483_648_u32]}), "field deltas[1]: expected a number that sint32"),
        (json!({"big": -1}), "field big: expected a number"),
        (json!({"ratio": 16_777_217}), "field ratio: expected a number"),
        (json!({"ratio": 1e39}), "field ratio: expected a number"),
        (json!({"items": {"x": {}}}), "field items.x: expected int32"),
        (json!({"state": "LOST"}), "field state: expected a value of shop.v1.Order.State (NEW, PAID)"),
        (json!({"card": "", "voucher": {}}), "field voucher: another field of oneof payment"),
        (json!({"order_id": 1, "orderId": 2}), "field orderId: order_id is given under both"),
        (json!({"at": "2026-01-01T00:00:00"}), "field at: expected a timestamp"),
        (json!({"note": 1}), "field note: expected string, found 1"),
    ] {
        let error = encode(&schema, &value).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{value}: {error}");
    }
}

#[test]
fn text_takes_the_type_of_its_field() {
    let schema = parse(ORDER);
    for (field, text, expected) in [
        ("note", "12", json!("12")),
        ("orderId", "12", json!(12)),
        ("order_id", "", json!(null)),
        ("flag", "TRUE", json!(true)),
        ("deltas", "[1]", json!([1])),
        ("state", "PAID", json!("PAID")),
    ] {
        assert_eq!(schema.value_of_text(None, field, text), expected, "{field}");
    }
}

#[test]
fn later_values_replace_or_merge_with_earlier_ones() {
    let parts: [&[u8]; 6] = [
        &[8, 1, 8, 2],
        &[24, 1, 26, 2, 2, 4],
        &[50, 3, 10, 1, b'x', 42, 0],
        &[50, 5, 21, 7, 0, 0, 0, 50, 0],
        // An unknown group that contains field 1.
        &[0xa3, 6, 8, 9, 0xa4, 6],
        &[34, 5, 18, 3, 10, 1, b'y', 34, 0],
    ];
    let value = to_json(&parse(ORDER), &parts.concat()).unwrap();
    assert_eq!((&value["order_id"], &value["deltas"], value.get("card")), (&json!(2), &json!([-1, 1, 2]), None));
    assert_eq!(value["voucher"], json!({"sku": "", "count": 7}));
    assert_eq!(value["items"], json!({"0": {"sku": "", "count": 0}}));
}

#[test]
fn validation_names_the_field() {
    let (order, legacy) = (parse(ORDER), parse(LEGACY));
    let mut deep = Vec::new();
    for _ in 0..200 {
        let inner = std::mem::take(&mut deep);
        wire::put_field(&mut deep, 17, wire::DELIMITED, 0, &inner);
    }
    for (schema, index, payload, expected) in [
        (&order, 0, &[50, 3, 10, 1, 0xff][..], "field voucher.sku: the string is not valid UTF-8"),
        (&order, 0, &[10, 0], "field order_id: expected wire type 0"),
        (&order, 0, &[18, 0xff, 0xff, 0xff, 0xff, 0x0f], "ends in the middle"),
        (&order, 0, &[0], "invalid field tag"),
        (&order, 0, &deep, "more than 100 deep"),
        (&order, 0, &[11; 100_000], "more than 100 deep"),
        (&order, 1, &[], "no message with the indexes [1]"),
        (&legacy, 1, &[16, 1, 35, 36], "field part.kind: the field is required"),
    ] {
        let error = schema.validate(&[index], payload).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
        assert!(schema.write_json(&[index], payload, &mut Vec::new()).is_err(), "{expected}");
    }
    // The required field of `next` is in its second part.
    legacy.validate(&[1], &[16, 1, 42, 0, 42, 2, 16, 1]).unwrap();
}

fn mutate(mut bytes: Vec<u8>, edits: &[(usize, usize, u8)]) -> Vec<u8> {
    for &(at, from, byte) in edits {
        let (at, from) = (at % bytes.len(), from % bytes.len());
        match byte % 4 {
            0 => bytes[at] = byte / 2,
            1 => bytes[at] = bytes[from],
            2 => bytes[at] ^= 1 << (from % 8),
            _ => drop(
                bytes.splice(at..at, bytes[from..].iter().take(usize::from(byte / 8)).copied().collect::<Vec<_>>()),
            ),
        }
    }
    bytes
}

fn config(cases: u32) -> ProptestConfig {
    let (cases, rng_seed) = (leat_tests::tier::cases(cases), RngSeed::Fixed(1));
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

#[test]
fn a_mutated_schema_is_rejected_or_has_a_stable_text() {
    let descriptors = [parse(ORDER).descriptor, parse(LEGACY).descriptor];
    proptest!(config(2400), |(which in 0..4_usize, edits in prop::collection::vec(any::<(usize, usize, u8)>(), 1..3))| {
        let text = match which {
            0 | 1 => BASE64.encode(mutate(descriptors[which].clone(), &edits)),
            _ => String::from_utf8_lossy(&mutate([ORDER, LEGACY][which - 2].into(), &edits)).into_owned(),
        };
        if let Ok(schema) = Schema::parse(&text, &[]) {
            prop_assert_eq!(parse(&schema.canonical_text()).canonical_text(), schema.canonical_text());
            prop_assert_eq!(parse(&schema.normalized_text()).canonical_text(), schema.normalized_text());
            prop_assert_eq!(schema.incompatibilities(&schema), []);
        }
    });
}

#[test]
fn a_mutated_payload_is_rejected_or_survives_json() {
    let schema = parse(ORDER);
    let mut value = full_order();
    value["note"] = json!("é");
    let payload = encode(&schema, &value).unwrap();
    proptest!(config(16_000), |(edits in prop::collection::vec(any::<(usize, usize, u8)>(), 1..4))| {
        let payload = mutate(payload.clone(), &edits);
        if let (Ok(()), Ok(value)) = (schema.validate(&[0], &payload), to_json(&schema, &payload))
            // A duration can be out of the range that JSON allows.
            && let Ok(encoded) = encode(&schema, &value)
        {
            prop_assert_eq!(to_json(&schema, &encoded).unwrap(), value);
        }
    });
}

#[test]
fn features_of_an_edition_decide_the_encoding() {
    let schema = parse(
        r#"edition = "2024"; option features = { message_encoding: DELIMITED };
        message Row {
          reserved gone, lost; reserved 20 to max;
          int32 explicit = 1 [default = 7];
          int32 implicit = 2 [features.field_presence = IMPLICIT];
          repeated int32 packed = 3;
          repeated int32 expanded = 4 [features.repeated_field_encoding = EXPANDED];
          .Row.Part part = 5;
          map<int32, Part> parts = 6;
          oneof choice { string text = 7 [features.utf8_validation = NONE, default = "\";{"]; }
          export message Part { int32 id = 1 [features.field_presence = LEGACY_REQUIRED]; }
        }"#,
    );
    let text = schema.canonical_text();
    for part in ["edition = \"2024\";", "reserved lost;", "export message Part", "features.utf8_validation = NONE"] {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(parse(&schema.serialized()).canonical_text(), text);
    let cases: [(Value, &[u8]); 5] = [
        (json!({ "explicit": 0, "implicit": 0 }), &[8, 0]),
        (json!({ "packed": [1, 2] }), &[26, 2, 1, 2]),
        (json!({ "expanded": [1, 2] }), &[32, 1, 32, 2]),
        (json!({ "part": { "id": 1 } }), &[43, 8, 1, 44]),
        (json!({ "parts": { "1": { "id": 1 } } }), &[50, 6, 8, 1, 18, 2, 8, 1]),
    ];
    for (value, expected) in cases {
        let mut payload = Vec::new();
        schema.encode(&[0], &value, &mut payload).unwrap();
        assert_eq!(payload, expected, "{value}");
    }
    assert!(schema.validate(&[0], &[43, 44]).is_err());
}

#[test]
fn a_file_can_move_from_proto3_to_an_edition() {
    let old = proto3("message M { int32 a = 1; optional int32 b = 2; map<string, M> c = 3; }");
    let new = parse("edition = '2023'; message M { int32 a = 1; int32 b = 2; map<string, M> c = 3; }");
    assert!(new.incompatibilities(&old).is_empty() && old.incompatibilities(&new).is_empty());
}
