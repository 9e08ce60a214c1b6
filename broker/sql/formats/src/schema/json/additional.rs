//! Moves the members of an object that its schema does not name into the member [`ADDITIONAL`], so
//! that the JSON readers find them in that column or field.

use std::collections::{BTreeMap, HashMap};

use leat_json::write_string;
use leat_plan::{Conventions, PayloadSchema, SchemaFormat};
use leat_schema::Schema;
use leat_values::logical::LogicalType;
use leat_values::value::Type;
use serde_json::value::RawValue;

use super::ADDITIONAL;
use super::infer::{ADDITIONAL_IN_PLACE, encoded_type};
use crate::schema::Schemas;

/// The places in a document that have additional properties.
#[derive(Debug)]
pub(crate) enum AdditionalProperties {
    Array(Box<AdditionalProperties>),
    Map(Box<AdditionalProperties>),
    /// The properties, and whether the object itself has additional ones.
    Object(HashMap<String, Option<AdditionalProperties>>, bool),
}

impl AdditionalProperties {
    /// Whether a column of this format holds additional properties, at any depth.
    pub(crate) fn are_in(format: SchemaFormat, name: &str, data_type: &Type) -> bool {
        let has_field =
            |it: &LogicalType| matches!(it, LogicalType::Struct(fields) if fields.iter().any(|it| it.0 == ADDITIONAL));
        format.conventions == Conventions::Standard
            && (name == ADDITIONAL || LogicalType::from(data_type).contains(&has_field))
    }

    /// `None` if the reader's schema has none.
    pub(crate) fn of_reader(
        format: SchemaFormat,
        schema: &PayloadSchema,
        schemas: &Schemas,
    ) -> Result<Option<Self>, String> {
        let Some(reader) = &schema.reader else { return Ok(None) };
        let parsed = schemas.parse(format, reader.id, reader.text.as_deref())?;
        let Schema::Json(parsed) = &*parsed else { return Ok(None) };
        Ok(encoded_type(parsed, format.mapping(false, false)).ok().as_ref().and_then(Self::of_type))
    }

    fn of_type(data_type: &LogicalType) -> Option<Self> {
        match data_type {
            LogicalType::Array(item) => Some(Self::Array(Box::new(Self::of_type(item)?))),
            LogicalType::Map(_, item) => Some(Self::Map(Box::new(Self::of_type(item)?))),
            LogicalType::Struct(fields) => {
                let properties: HashMap<_, _> =
                    fields.iter().map(|(name, it)| (name.clone(), Self::of_type(it))).collect();
                let is_open = properties.contains_key(ADDITIONAL_IN_PLACE);
                (is_open || properties.values().any(Option::is_some)).then_some(Self::Object(properties, is_open))
            }
            _ => None,
        }
    }

    /// Appends the rearranged document. What does not have the expected form stays as it is.
    pub(crate) fn gather(&self, json: &[u8], out: &mut Vec<u8>) {
        let members = || serde_json::from_slice::<BTreeMap<String, &RawValue>>(json);
        match self {
            Self::Array(item) if let Ok(items) = serde_json::from_slice::<Vec<&RawValue>>(json) => {
                out.push(b'[');
                for (index, json) in items.into_iter().enumerate() {
                    out.extend((index > 0).then_some(b','));
                    item.gather(json.get().as_bytes(), out);
                }
                out.push(b']');
            }
            Self::Map(item) if let Ok(members) = members() => {
                put_object(members.iter().map(|(name, it)| (name.as_str(), it.get().as_bytes(), Some(&**item))), out);
            }
            Self::Object(properties, is_open) if let Ok(members) = members() => {
                let (named, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
                    members.into_iter().partition(|(name, _)| !is_open || properties.contains_key(name));
                let others = serde_json::to_vec(&others).unwrap_or_default();
                let within = |name: &str| properties.get(name).and_then(Option::as_ref);
                let named = named.iter().map(|(name, it)| (name.as_str(), it.get().as_bytes(), within(name)));
                put_object(named.chain(is_open.then(|| (ADDITIONAL, &others[..], within(ADDITIONAL_IN_PLACE)))), out);
            }
            _ => out.extend_from_slice(json),
        }
    }
}

fn put_object<'a>(
    members: impl Iterator<Item = (&'a str, &'a [u8], Option<&'a AdditionalProperties>)>,
    out: &mut Vec<u8>,
) {
    out.push(b'{');
    for (index, (name, json, within)) in members.enumerate() {
        out.extend((index > 0).then_some(b','));
        write_string(name, out);
        out.push(b':');
        match within {
            Some(within) => within.gather(json, out),
            None => out.extend_from_slice(json),
        }
    }
    out.push(b'}');
}
