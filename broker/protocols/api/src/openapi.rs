//! The OpenAPI 3.1 document.

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::call::Call;
use crate::error::Error;
use crate::operation::{JSON, Json, Method, NoParameters, Operation};

/// Every operation, in the order of the OpenAPI document.
pub fn operations() -> Vec<Operation> {
    let document = Operation::new(Method::Get, "/v1/openapi.json", "getOpenApi", "This document", get);
    crate::subjects::operations().into_iter().chain([document.with_tag("openapi")]).collect()
}

async fn get(_: Call, _: NoParameters, (): ()) -> Result<Json<Value>, Error> {
    Ok(Json(document()))
}

fn document() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let mut generator = settings.into_generator();
    let mut paths = json!({});
    for operation in operations() {
        let method = format!("{:?}", operation.method).to_lowercase();
        paths[operation.path][method] = describe(&operation, &mut generator);
    }
    paths["/v1/sql"]["post"] = with_errors(crate::sql::describe(&mut generator));
    // This route has plain-text errors, unless the client accepts only JSON.
    paths["/v1/sql"]["post"]["responses"]["default"]["content"]["text/plain"] = json!({});
    let mut schemas = generator.take_definitions(true);
    let error = json!({
        "type": "object",
        "required": ["error_code", "message"],
        "properties": {
            "error_code": { "type": "integer", "description": "Its first three digits are the HTTP status." },
            "message": { "type": "string", "description": "The cause and the remedy." },
        },
    });
    schemas.insert("Error".to_owned(), error);
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Leat HTTP API", "version": env!("CARGO_PKG_VERSION") },
        "security": [{}, { "password": [] }, { "token": [] }, { "session": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic" },
                "token": { "type": "http", "scheme": "bearer" },
                "session": { "type": "http", "scheme": "session", "description": "A token from POST /v1/session" },
            },
        },
    })
}

fn describe(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let mut description = json!({
        "operationId": operation.id,
        "summary": operation.summary,
        "tags": [operation.tag],
        "parameters": parameters(operation, generator),
        "responses": (operation.describe_output)(generator),
    });
    if let Some(body) = (operation.describe_input)(generator) {
        description["requestBody"] = body;
    }
    with_errors(description)
}

fn with_errors(mut description: Value) -> Value {
    description["responses"]["default"] = json!({
        "description": "An error",
        "content": { JSON: { "schema": { "$ref": "#/components/schemas/Error" } } },
    });
    description
}

fn parameters(operation: &Operation, generator: &mut SchemaGenerator) -> Vec<Value> {
    let schema = (operation.describe_parameters)(generator).to_value();
    let is_required = |name: &str| schema["required"].as_array().is_some_and(|names| names.contains(&name.into()));
    let properties = schema["properties"].as_object().cloned().unwrap_or_else(Map::new);
    let describe = |(name, mut schema): (String, Value)| {
        let location = if operation.path.contains(&format!("{{{name}}}")) { "path" } else { "query" };
        // An optional parameter is omitted, never null.
        if let Some(Value::Array(types)) = schema.get_mut("type") {
            types.retain(|name| name != "null");
        }
        if let Some(Value::Array(alternatives)) = schema.get_mut("anyOf") {
            alternatives.retain(|alternative| alternative["type"] != "null");
        }
        let description = schema.as_object_mut().and_then(|it| it.remove("description")).unwrap_or_else(|| "".into());
        json!({ "name": name, "in": location, "required": is_required(&name), "description": description, "schema": schema })
    };
    properties.into_iter().map(describe).collect()
}
