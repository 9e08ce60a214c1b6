//! The parameters and the body of a request. As in Confluent's registry, unknown parameters and
//! fields are ignored, a null field counts as missing, and the content type does not matter.

use axum::extract::{FromRequestParts as _, Query, RawPathParams};
use leat_admin::registry::{Error, NewSchema, Reference, RegisterOptions, Registry, VersionSelector, Visibility};
use leat_admin::{Admin, Caller};
use leat_schema::SchemaType;
use serde_json::Value;

use crate::error::ApiError;
use crate::request::ApiRequest;

/// The prefix that names the default context, which is the only one.
const DEFAULT_CONTEXT: &str = ":.:";

/// A request with its decoded parameters.
pub(super) struct Request {
    pub(super) inner: ApiRequest,
    path: Vec<(String, String)>,
    query: Vec<(String, String)>,
}

impl Request {
    pub(super) async fn new(mut inner: ApiRequest) -> Result<Request, ApiError> {
        let path = RawPathParams::from_request_parts(&mut inner.parts, &()).await;
        let path = path.map_err(|rejection| ApiError::with_code(400, rejection.body_text()))?;
        let path = path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let query = Query::try_from_uri(&inner.parts.uri);
        let Query(query) = query.map_err(|rejection| ApiError::with_code(400, rejection.body_text()))?;
        Ok(Request { inner, path, query })
    }

    pub(super) fn admin(&self) -> Admin<'_> {
        Admin::new(&self.inner.services.server)
    }

    pub(super) fn caller(&self) -> &Caller {
        self.inner.session.caller()
    }

    pub(super) async fn registry(&self) -> Result<Registry<'_>, Error> {
        self.admin().registry(self.caller()).await
    }

    pub(super) fn path(&self, name: &str) -> Option<&str> {
        self.path.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The subject in the path; empty if there is none.
    pub(super) fn subject(&self) -> &str {
        unqualified(self.path("subject").unwrap_or_default())
    }

    /// The version in the path, if the route has one.
    pub(super) fn version(&self) -> Result<Option<VersionSelector>, ApiError> {
        let Some(text) = self.path("version") else { return Ok(None) };
        let number = if text.trim().eq_ignore_ascii_case("latest") { Some(-1) } else { text.trim().parse().ok() };
        number.and_then(version_selector).map(Some).ok_or_else(|| invalid_version(text))
    }

    pub(super) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The first value of a query parameter; empty if there is none.
    pub(super) fn value<'a>(&'a self, name: &'a str) -> &'a str {
        self.values(name).next().unwrap_or_default()
    }

    /// Python's client sends `True` and `False`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.value(name).eq_ignore_ascii_case("true")
    }

    /// `subjectPrefix`, without a prefix that selects the default context or all contexts.
    pub(super) fn subject_prefix(&self) -> &str {
        let prefix = self.value("subjectPrefix");
        prefix.strip_prefix(":*:").unwrap_or(unqualified(prefix))
    }

    pub(super) fn visibility(&self) -> Visibility {
        match (self.flag("deletedOnly"), self.flag("deleted")) {
            (true, _) => Visibility::SoftDeleted,
            (false, true) => Visibility::All,
            (false, false) => Visibility::Active,
        }
    }

    /// The items that `offset` and `limit` select. A limit below 1 selects all.
    pub(super) fn page<T>(&self, mut items: Vec<T>) -> Result<Vec<T>, ApiError> {
        items.drain(..self.count("offset")?.min(items.len()));
        items.truncate(self.count("limit")?.checked_sub(1).map_or(usize::MAX, |last| last + 1));
        Ok(items)
    }

    /// A parameter that is 0 if it is missing or negative.
    fn count(&self, name: &str) -> Result<usize, ApiError> {
        let text = self.value(name);
        let number: Result<i64, _> = if text.is_empty() { Ok(0) } else { text.parse() };
        let number = number.map_err(|_| ApiError::with_code(400, format!("{name} must be an integer")))?;
        Ok(usize::try_from(number).unwrap_or(0))
    }

    /// The body, which must be a JSON object.
    pub(super) fn body(&self) -> Result<Value, ApiError> {
        let bytes = self.inner.body.trim_ascii();
        if bytes.is_empty() || bytes == b"null" {
            return Err(ApiError::with_code(422, "the request needs a JSON object as its body"));
        }
        match serde_json::from_slice(bytes) {
            Ok(object @ Value::Object(_)) => Ok(object),
            Ok(_) => Err(ApiError::with_code(400, "the body must be a JSON object")),
            Err(error) => Err(ApiError::with_code(400, format!("the body is not valid JSON: {error}"))),
        }
    }

    /// The schema in a body.
    pub(super) fn schema(&self, body: &Value) -> Result<NewSchema, ApiError> {
        let name = string(body, "schemaType")?.filter(|name| !name.is_empty()).unwrap_or("AVRO");
        let unknown_type =
            || Error::InvalidSchema(format!("Invalid schema type {name:.100}: use AVRO, PROTOBUF or JSON"));
        let references = match &body["references"] {
            Value::Null => Vec::new(),
            Value::Array(references) => references.iter().map(reference).collect::<Result<_, _>>()?,
            _ => return Err(wrong_type("references", "an array")),
        };
        let object = |name: &str| body.get(name).filter(|value| !value.is_null()).cloned();
        Ok(NewSchema {
            schema_type: SchemaType::from_name(name).ok_or_else(unknown_type)?,
            text: string(body, "schema")?.unwrap_or_default().to_owned(),
            references,
            metadata: object("metadata"),
            rule_set: object("ruleSet"),
            normalize: self.flag("normalize"),
        })
    }

    pub(super) fn register_options(&self, body: &Value) -> Result<RegisterOptions, ApiError> {
        reject_unsupported(body, &["schemaTagsToAdd", "schemaTagsToRemove", "propagateSchemaTags"])?;
        let version = integer(body, "version")?.filter(|version| *version != 0);
        let version = version.map(|it| version_selector(it).ok_or_else(|| invalid_version(&it.to_string())));
        let id = integer(body, "id")?.filter(|id| *id >= 0);
        let too_high = |_| Error::InvalidSchema(format!("the id is above the maximum of {}", i32::MAX));
        Ok(RegisterOptions {
            id: id.map(i32::try_from).transpose().map_err(too_high)?,
            guid: string(body, "guid")?.and_then(parse_guid),
            version: version.transpose()?,
            force: self.flag("force"),
        })
    }
}

/// Adds to the error of an invalid schema which field the body seems to lack.
pub(super) fn with_missing_field(error: Error, body: &Value) -> Error {
    let is_json = |text: &str| text.trim_start().starts_with(['{', '[', '"']);
    let (reason, remedy) = match (&error, body["schema"].as_str()) {
        (Error::EmptySchema, None) => {
            ("Empty schema", r#"the body needs the field "schema", with the schema as a string"#)
        }
        (Error::InvalidSchema(reason), Some(text))
            if body["schemaType"].is_null() && !text.trim().is_empty() && !is_json(text) =>
        {
            (reason.as_str(), r#"without the field "schemaType" (PROTOBUF or JSON), a schema is read as Avro"#)
        }
        _ => return error,
    };
    Error::InvalidSchema(format!("{reason}; {remedy}"))
}

/// A subject without the prefix of the default context.
pub(super) fn unqualified(subject: &str) -> &str {
    subject.strip_prefix(DEFAULT_CONTEXT).unwrap_or(subject)
}

/// Parses 32 hexadecimal digits, with or without hyphens.
pub(super) fn parse_guid(text: &str) -> Option<[u8; 16]> {
    let digits = text.replace('-', "");
    let is_valid = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    u128::from_str_radix(&digits, 16).ok().filter(|_| is_valid).map(u128::to_be_bytes)
}

fn version_selector(number: i64) -> Option<VersionSelector> {
    match i32::try_from(number) {
        Ok(-1) => Some(VersionSelector::Latest),
        Ok(number @ 1..) => Some(VersionSelector::Number(number)),
        _ => None,
    }
}

fn invalid_version(text: &str) -> ApiError {
    let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
    ApiError::with_code(42202, format!("The specified version '{text}' is not a valid version id. {allowed}"))
}

fn reference(object: &Value) -> Result<Reference, ApiError> {
    let version = integer(object, "version")?.and_then(version_selector);
    let (Some(name), Some(subject), Some(version)) = (string(object, "name")?, string(object, "subject")?, version)
    else {
        return Err(Error::InvalidSchema("a reference needs a name, a subject and a version".to_owned()).into());
    };
    Ok(Reference { name: name.to_owned(), subject: unqualified(subject).to_owned(), version })
}

pub(super) fn string<'a>(object: &'a Value, name: &str) -> Result<Option<&'a str>, ApiError> {
    match &object[name] {
        Value::Null => Ok(None),
        value => value.as_str().map(Some).ok_or_else(|| wrong_type(name, "a string")),
    }
}

/// Like Confluent's registry, this and [`boolean`] accept a value in quotes.
fn integer(object: &Value, name: &str) -> Result<Option<i64>, ApiError> {
    let value = &object[name];
    let number = value.as_i64().or_else(|| value.as_str()?.parse().ok());
    if number.is_none() && !value.is_null() { Err(wrong_type(name, "an integer")) } else { Ok(number) }
}

pub(super) fn boolean(object: &Value, name: &str) -> Result<Option<bool>, ApiError> {
    let value = &object[name];
    let flag = value.as_bool().or_else(|| value.as_str()?.parse().ok());
    if flag.is_none() && !value.is_null() { Err(wrong_type(name, "true or false")) } else { Ok(flag) }
}

fn wrong_type(name: &str, expected: &str) -> ApiError {
    ApiError::with_code(400, format!("the field {name} must be {expected}"))
}

/// Fails if one of these fields of Confluent's has a value that asks for something.
pub(super) fn reject_unsupported(object: &Value, names: &[&str]) -> Result<(), ApiError> {
    let is_set = |name: &&&str| match &object[**name] {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(true) | Value::Number(_) => true,
    };
    match names.iter().find(is_set) {
        Some(name) => Err(Error::NotPermitted(format!("{name} is not supported: remove it from the request")).into()),
        None => Ok(()),
    }
}
