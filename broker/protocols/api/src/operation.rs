//! An operation: a route, its handler, and its description. The handler's types both parse the
//! request and describe it, so the OpenAPI document cannot differ from the code.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::call::{Call, Request};
use crate::content_encoding;
use crate::error::Error;
use crate::upload::Upload;

pub(crate) const JSON: &str = "application/json";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Patch,
    Delete,
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// Empty if there is no body.
    pub content_type: &'static str,
    pub body: Body,
}

#[derive(Debug)]
pub enum Body {
    Full(Bytes),
    /// Ends when the sender is dropped. The sender is closed when the client disconnects.
    Stream(mpsc::Receiver<Bytes>),
}

/// The body of a request.
pub(crate) trait Input: Sized {
    /// Set if the handler reads the body as it arrives, instead of having it parsed.
    const FROM_UPLOAD: Option<fn(Upload) -> Self> = None;

    fn parse(call: &Call, body: Bytes) -> Result<Self, Error>;

    /// OpenAPI's `requestBody`, if there is one.
    fn describe(generator: &mut SchemaGenerator) -> Option<Value>;
}

/// The result of a handler.
pub(crate) trait Output {
    fn into_response(self) -> Result<Response, Error>;

    /// OpenAPI's `responses`, without the errors.
    fn describe(generator: &mut SchemaGenerator) -> Value;
}

impl Input for Upload {
    const FROM_UPLOAD: Option<fn(Upload) -> Self> = Some(std::convert::identity);

    fn parse(_: &Call, _: Bytes) -> Result<Self, Error> {
        Err(Error::new(500, "the server has not passed the body as an upload"))
    }

    fn describe(_: &mut SchemaGenerator) -> Option<Value> {
        let schema = json!({ "type": "string", "format": "binary" });
        Some(json!({ "required": true, "content": { "application/octet-stream": { "schema": schema } } }))
    }
}

/// A body in JSON.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

/// The parameters of an operation that has none.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParameters {}

impl Input for () {
    fn parse(_: &Call, _: Bytes) -> Result<(), Error> {
        Ok(())
    }

    fn describe(_: &mut SchemaGenerator) -> Option<Value> {
        None
    }
}

impl<T: DeserializeOwned + JsonSchema> Input for Json<T> {
    /// The content type is ignored, so that `curl -d` works.
    fn parse(_: &Call, body: Bytes) -> Result<Self, Error> {
        let invalid = |error: &dyn fmt::Display| Error::invalid(format!("invalid request body: {error}"));
        content_encoding::check_uncompressed(&body)?;
        // serde would also accept an array for a struct.
        if !body.trim_ascii_start().starts_with(b"{") {
            return Err(invalid(&"expected a JSON object"));
        }
        let mut deserializer = serde_json::Deserializer::from_slice(&body);
        let value = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| invalid(&error))?;
        deserializer.end().map(|()| Json(value)).map_err(|error| invalid(&error))
    }

    fn describe(generator: &mut SchemaGenerator) -> Option<Value> {
        Some(json!({ "required": true, "content": { JSON: { "schema": generator.subschema_for::<T>() } } }))
    }
}

impl Output for () {
    fn into_response(self) -> Result<Response, Error> {
        Ok(Response { status: 204, content_type: "", body: Body::Full(Bytes::new()) })
    }

    fn describe(_: &mut SchemaGenerator) -> Value {
        json!({ "204": { "description": "Done" } })
    }
}

impl<T: Serialize + JsonSchema> Output for Json<T> {
    fn into_response(self) -> Result<Response, Error> {
        let mut body = serde_json::to_vec(&self.0).map_err(|error| Error::new(500, error.to_string()))?;
        body.push(b'\n');
        Ok(Response { status: 200, content_type: JSON, body: Body::Full(body.into()) })
    }

    fn describe(generator: &mut SchemaGenerator) -> Value {
        json!({ "200": { "description": "OK", "content": { JSON: { "schema": generator.subschema_for::<T>() } } } })
    }
}

type Handler = Arc<dyn Fn(Request) -> LocalBoxFuture<'static, Result<Response, Error>> + Send + Sync>;

#[derive(Clone)]
pub struct Operation {
    pub method: Method,
    /// With parameters in braces: `/v1/topics/{topic}`.
    pub path: &'static str,
    /// Whether the response can be a stream without an end. Such requests have a limit of their own.
    pub is_stream: bool,
    /// Whether the body is passed as an [`Upload`].
    pub is_upload: bool,
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) tag: &'static str,
    pub(crate) describe_parameters: fn(&mut SchemaGenerator) -> Schema,
    pub(crate) describe_input: fn(&mut SchemaGenerator) -> Option<Value>,
    pub(crate) describe_output: fn(&mut SchemaGenerator) -> Value,
    handler: Handler,
}

impl Operation {
    /// `P` is a struct with the parameters of both the path and the query.
    pub(crate) fn new<P, I, O, F>(
        method: Method,
        path: &'static str,
        id: &'static str,
        summary: &'static str,
        handler: fn(Call, P, I) -> F,
    ) -> Operation
    where
        P: DeserializeOwned + JsonSchema + 'static,
        I: Input + 'static,
        O: Output,
        F: Future<Output = Result<O, Error>> + 'static,
    {
        let handler: Handler = Arc::new(
            move |Request {
                      services,
                      session,
                      session_id,
                      token_issuer,
                      path,
                      query,
                      headers,
                      body,
                      upload,
                      deadline,
                  }| {
                Box::pin(async move {
                    let call = Call { services, session, session_id, token_issuer, headers, deadline };
                    let query = join_parameters(&path, &query);
                    let deserializer = serde_urlencoded::Deserializer::new(form_urlencoded::parse(query.as_bytes()));
                    let parameters = serde_path_to_error::deserialize(deserializer)
                        .map_err(|error| Error::invalid(format!("invalid parameter: {error}")))?;
                    let input = match I::FROM_UPLOAD.zip(upload) {
                        Some((from_upload, upload)) => from_upload(upload),
                        None => I::parse(&call, content_encoding::decode(call.header("content-encoding"), body)?)?,
                    };
                    handler(call, parameters, input).await?.into_response()
                })
            },
        );
        Operation {
            method,
            path,
            is_stream: false,
            is_upload: I::FROM_UPLOAD.is_some(),
            id,
            summary,
            tag: "",
            describe_parameters: P::json_schema,
            describe_input: I::describe,
            describe_output: O::describe,
            handler,
        }
    }

    pub(crate) fn streaming(self) -> Operation {
        Operation { is_stream: true, ..self }
    }

    pub(crate) fn with_tag(self, tag: &'static str) -> Operation {
        Operation { tag, ..self }
    }

    /// Runs the handler. The future must be polled in a `LocalSet`.
    pub fn call(&self, request: Request) -> LocalBoxFuture<'static, Result<Response, Error>> {
        (self.handler)(request)
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.method, self.path)
    }
}

/// One query string with all parameters. A query that repeats a parameter of the path is invalid.
fn join_parameters(path: &[(String, String)], query: &str) -> String {
    format!("{}&{query}", form_urlencoded::Serializer::new(String::new()).extend_pairs(path).finish())
}
