use leat_plan::{Conventions, Mapping, ProtobufNulls};
use leat_schema::json::Schema;
use leat_values::value::Type;
use serde_json::{Value, json};

const WRAPPED: Mapping = Mapping {
    conventions: Conventions::Ksql,
    resolves: false,
    is_unwrapped: false,
    ignores_case: true,
    protobuf_nulls: ProtobufNulls::Default,
};
const UNWRAPPED: Mapping = Mapping { is_unwrapped: true, ..WRAPPED };

fn inferred(text: &str) -> Result<Type, String> {
    super::infer(&Schema::parse(text, &[]).unwrap(), WRAPPED).map(|it| it.data_type())
}

fn derive(fields: &[(String, Type)], name: Option<&str>, mapping: Mapping) -> Result<String, String> {
    super::derive(&leat_values::logical::logical_types(fields), name, mapping)
}

fn fields(fields: &[(&str, Type)]) -> Vec<(String, Type)> {
    fields.iter().map(|(name, data_type)| ((*name).to_owned(), data_type.clone())).collect()
}

#[test]
fn every_type_is_inferred_from_its_derived_schema_even_when_normalized() {
    let mut types = vec![Type::Boolean, Type::Integer, Type::BigInt, Type::Double, Type::Decimal(9, 2), Type::String];
    types.extend([Type::Bytes, Type::Timestamp, Type::Date, Type::Time, Type::Array(Box::new(Type::Date))]);
    types.extend([Type::string_keyed_map(Type::Bytes), Type::Struct(fields(&[("z", Type::Time), ("a", Type::Date)]))]);
    let columns: Vec<_> = types.into_iter().enumerate().map(|(index, it)| (format!("c{index}"), it)).collect();
    let schema = Schema::parse(&derive(&columns, Some("shop.Order"), WRAPPED).unwrap(), &[]).unwrap();
    assert_eq!(schema.record_name().as_deref(), Some("shop.Order"));
    assert_eq!(inferred(&schema.normalized_text()), Ok(Type::Struct(columns.clone())));
    for column in columns.chunks(1) {
        assert_eq!(inferred(&derive(column, None, UNWRAPPED).unwrap()).as_ref(), Ok(&column[0].1));
    }
}

#[test]
fn a_bound_before_the_type_does_not_make_an_integer_a_double() {
    assert_eq!(inferred(r#"{"allOf": [{"minimum": 0}, {"type": "integer"}]}"#), Ok(Type::BigInt));
}

#[test]
fn a_derived_schema_has_the_keywords_of_kafka_connect_in_its_order() {
    assert_eq!(
        derive(&fields(&[("PRICE", Type::Decimal(6, 3))]), None, WRAPPED).unwrap(),
        concat!(
            r#"{"type":"object","properties":{"PRICE":{"connect.index":0,"oneOf":[{"type":"null"},{"type":"number","#,
            r#""title":"org.apache.kafka.connect.data.Decimal","connect.version":1,"connect.type":"bytes","#,
            r#""connect.parameters":{"scale":"3","connect.decimal.precision":"6"}}]}}}"#
        )
    );
    let map = Type::Map(Box::new(Type::Integer), Box::new(Type::String));
    let error = derive(&fields(&[("m", map)]), None, WRAPPED).unwrap_err();
    assert_eq!(error, "m: JSON Schema supports only MAP types with STRING keys");
}

#[test]
fn handwritten_schemas_get_types_that_hold_all_their_values() {
    let object = |name: &str, json_type: &str| json!({"properties": {name: {"type": json_type}}});
    for (schema, expected) in [
        (json!({"type": ["null", "integer"]}), Type::BigInt),
        (json!({"type": ["integer", "number"]}), Type::Double),
        (json!({"type": ["integer", "boolean"]}), Type::String),
        (json!({"type": "integer", "enum": [1, 2]}), Type::BigInt),
        (json!({"enum": [true, null]}), Type::Boolean),
        (json!({"anyOf": [{"type": "integer"}, {}]}), Type::String),
        (json!({"type": "array"}), Type::Array(Box::new(Type::String))),
        (json!({"additionalProperties": {"type": "number"}}), Type::string_keyed_map(Type::Double)),
        (
            json!({"allOf": [{"$ref": "#/base"}, object("a", "boolean")], "base": object("z", "integer")}),
            Type::Struct(fields(&[("z", Type::BigInt), ("a", Type::Boolean)])),
        ),
        (
            json!({"oneOf": [object("a", "integer"), object("b", "null"), object("a", "number")]}),
            Type::Struct(fields(&[("a", Type::Double), ("b", Type::String)])),
        ),
    ] {
        assert_eq!(inferred(&schema.to_string()), Ok(expected), "{schema}");
    }
}

#[test]
fn recursive_and_exponential_schemas_are_refused_with_the_field() {
    let wide = |next: usize| {
        let properties: Value =
            ["a", "b", "c", "d"].map(|name| (name, json!({"$ref": format!("#/d/{next}")}))).into_iter().collect();
        json!({"properties": properties})
    };
    let definitions: Vec<_> = (1..15).map(wide).chain([json!({})]).collect();
    for (schema, expected) in [
        (json!({"properties": {"next": {"$ref": "#"}}}), "next.next is recursive"),
        (json!({"anyOf": [{"$ref": "#"}, {"type": "null"}]}), "the schema is recursive"),
        (json!({"$ref": "#/d/0", "d": definitions}), "expands to more than 20000 types: declare the columns"),
    ] {
        let error = inferred(&schema.to_string()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
