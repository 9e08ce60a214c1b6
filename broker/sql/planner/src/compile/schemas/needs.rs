//! The schemas that a statement writes with, and which of them it prefers.

use std::sync::Arc;

use leat_schema::framing::SchemaKey;
use leat_schema::{Schema, SchemaType};
use sqlparser::tokenizer::Location;

use super::losses::{correspond, count_pairs, difference, is_stored_as};
use super::resolution::TARGET_READER_SETTINGS;
use super::{Fields, Part, RegisteredSchema, SCHEMA_ID_SETTINGS, Subjects};
use crate::compile::Action;
use crate::compile::catalog::{Definition, Dialect};
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_formats::schema::json::ADDITIONAL;
use leat_formats::schema::{Fit, Lineage, PayloadWriter, SchemaError, derive, find_type, infer, message_indexes};
use leat_plan::{Conventions, Encoding, Envelope, PayloadSchema, PhysicalPlan, SchemaFormat};
use leat_values::logical::{LogicalType, data_types, logical_types};

/// A key or value whose schema has to be in the registry.
#[derive(Debug, Clone)]
pub struct SchemaNeed {
    /// The subject to register it under.
    pub subject: String,
    purpose: Purpose,
    part: Part,
    format: SchemaFormat,
    schema: PayloadSchema,
    /// The name of the stream or table.
    name: String,
    fields: Fields,
    is_unwrapped: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// A new pipeline decides the schema of its output.
    Create,
    /// Other producers may have decided it. Equal keys need equal bytes, and so the same id.
    Insert,
    /// As in ksqlDB, a declaration gives a subject its first schema.
    Publish,
    /// The registry stands in for the Java class that Flink's format `protobuf` names.
    FindMessage,
}

/// A schema that meets a [`SchemaNeed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Candidate {
    /// This schema, which may so far be only in other subjects.
    Id(i32),
    /// A reader schema, which stays in the subject that it has.
    OfType(i32),
    /// The schema with this text.
    Text(String),
}

/// What has to be registered for an action.
pub fn schema_needs(action: &Action) -> Vec<SchemaNeed> {
    let of_definition = |definition: &Definition, purpose| {
        let (formats, unwrapped) = ([definition.key_format, definition.value_format], definition.unwrapped);
        let need = |part: Part| {
            Some(SchemaNeed {
                subject: part.subject(&definition.topic, part.of(&definition.schemas)),
                purpose,
                part,
                format: formats[part as usize].schema_format()?,
                schema: part.of(&definition.schemas).clone(),
                name: definition.declared_name().to_owned(),
                fields: definition.logical_fields(part),
                is_unwrapped: [unwrapped.key, unwrapped.value][part as usize],
            })
        };
        Part::ALL.into_iter().filter_map(need).collect::<Vec<_>>()
    };
    let mut needs = match action {
        Action::Create { plan, definition, already_exists: false, .. } => {
            let with_logical_types =
                |need: SchemaNeed| SchemaNeed { fields: definition.logical_fields(need.part), ..need };
            of_plan(plan, Purpose::Create).into_iter().map(with_logical_types).collect()
        }
        Action::Insert { plan, .. } => of_plan(plan, Purpose::Insert),
        Action::InsertValues { records, .. } => of_definition(&records.target, Purpose::Insert),
        Action::Define { definition, already_exists: false, .. } => match definition.dialect {
            Dialect::Flink => of_definition(definition, Purpose::FindMessage),
            Dialect::Ksql | Dialect::Standard | Dialect::Postgres => of_definition(definition, Purpose::Publish),
        },
        _ => Vec::new(),
    };
    needs.retain(|need| match need.purpose {
        _ if need.fields.is_empty() && need.part == Part::Key => false,
        Purpose::FindMessage => need.format.encoding == Encoding::Protobuf && need.schema.full_name.is_some(),
        Purpose::Publish => need.format.is_framed && !need.fields.is_empty() && need.schema.record_types.is_empty(),
        Purpose::Create | Purpose::Insert => need.format.is_framed || need.schema.id.is_some(),
    });
    needs
}

fn of_plan(plan: &PhysicalPlan, purpose: Purpose) -> Vec<SchemaNeed> {
    let (output, [mut key, mut value]) = (plan.output(), plan.written_fields());
    key.truncate(output.key_window.map_or(key.len(), |window| window.key_columns));
    if output.schemas.envelope.is_some() {
        value = Envelope::fields(value);
    }
    let parts = [
        (Part::Key, output.key_format, key, output.unwrapped.key),
        (Part::Value, output.value_format, value, output.unwrapped.value),
    ];
    let needs = parts.into_iter().filter_map(|(part, format, fields, is_unwrapped)| {
        Some(SchemaNeed {
            subject: part.subject(&output.topic, part.of(&output.schemas)),
            purpose,
            part,
            format: format.schema_format()?,
            schema: part.of(&output.schemas).clone(),
            name: output.name.clone(),
            is_unwrapped: is_unwrapped && fields.len() == 1,
            fields: logical_types(&fields),
        })
    });
    needs.collect()
}

impl SchemaNeed {
    /// The setting that gets the schema's id, after which the statement is compiled again. `None`
    /// if the statement does not depend on the schema, and succeeds without it.
    pub fn setting(&self) -> Option<&'static str> {
        (self.purpose != Purpose::Publish).then_some(SCHEMA_ID_SETTINGS[self.part as usize])
    }

    /// The setting for the reader schema of an `INSERT`'s target, and its value once `written` is chosen.
    pub fn target_setting(&self, written: i32, subjects: &impl Subjects) -> (&'static str, Option<String>) {
        let fits = || subjects.by_id(written).is_ok_and(|it| self.check_as_read(&it.schema, subjects).is_ok());
        let reader = self.target_reader(subjects).filter(|it| it.id != written && fits());
        (TARGET_READER_SETTINGS[self.part as usize], reader.map(|it| it.id.to_string()))
    }

    fn target_reader(&self, subjects: &impl Subjects) -> Option<RegisteredSchema> {
        let has_renames = self.purpose == Purpose::Insert && self.format.encoding != Encoding::Json;
        let reader = self.schema.reader.as_ref().or(self.schema.record_types.first());
        subjects.by_id(reader.filter(|_| has_renames)?.id?).ok()
    }

    /// Like `check`, for a version that may have renamed the fields of the target's columns.
    fn check_as_read(&self, schema: &Arc<Schema>, subjects: &impl Subjects) -> Result<(), SchemaError> {
        let Some(reader) = self.target_reader(subjects) else { return self.check(schema) };
        let (lineage, fields) = (Lineage { is_writer_newer: true, between: Vec::new() }, data_types(&self.fields));
        let reader = (&*reader.schema, &lineage);
        PayloadWriter::for_reader(self.format, &self.schema, schema, reader, &fields, self.is_unwrapped).map(drop)
    }

    /// The type of the candidates.
    pub fn schema_type(&self) -> SchemaType {
        self.format.schema_type()
    }

    /// The schemas to try in order, until the subject's compatibility level allows one. If there
    /// are none, nothing is registered, and `notices` may say why.
    ///
    /// # Errors
    /// No schema can hold the columns.
    pub fn candidates<S: Subjects>(&self, subjects: &S, notices: &mut Vec<Notice>) -> Result<Vec<Candidate>, S::Error> {
        if let Some(id) = self.schema.id {
            let schema = subjects.by_id(id)?.schema;
            if self.purpose == Purpose::Publish {
                infer(self.format, &schema, self.schema.full_name.as_deref())
                    .map_err(|reason| self.error(&format!("schema {id}"), &reason))?;
                return Ok(subjects.latest(&self.subject)?.map_or(vec![Candidate::Id(id)], |_| Vec::new()));
            }
            self.check(&schema).map_err(|reason| self.error(&format!("schema {id}"), &reason))?;
            return Ok(vec![Candidate::Id(id)]);
        }
        let latest = subjects.latest(&self.subject)?;
        notices.extend(latest.as_ref().and_then(|latest| self.unit_notice(&latest.schema)));
        let record_type = self.schema.record_types.first().filter(|_| self.purpose == Purpose::Insert);
        let type_name = record_type.and_then(|it| it.full_name.as_deref());
        let has_type = |schema: &Schema| type_name.is_none_or(|name| find_type(schema, name).is_some());
        let fits = |it: &RegisteredSchema| has_type(&it.schema) && self.check_as_read(&it.schema, subjects).is_ok();
        let fitting = latest.as_ref().filter(|latest| fits(latest));
        if let Some(id) = latest.as_ref().and_then(|latest| self.reader_instead_of(&latest.schema, subjects)) {
            return Ok(vec![Candidate::OfType(id)]);
        }
        if let (Some(id), None) = (record_type.and_then(|it| it.id), fitting) {
            match self.check(&subjects.by_id(id)?.schema) {
                Ok(()) => return Ok(vec![Candidate::OfType(id)]),
                // A derived schema would give this message other field numbers.
                Err(reason) if self.format.encoding == Encoding::Protobuf => {
                    let (_, own_subjects) = subjects.with_subjects(SchemaKey::Id(id))?;
                    let later = own_subjects.iter().filter_map(|it| subjects.latest(it).ok().flatten()).find(fits);
                    let later = later.ok_or_else(|| self.error(&format!("schema {id}"), &reason))?;
                    return Ok(vec![Candidate::OfType(later.id)]);
                }
                Err(_) => {}
            }
        }
        Ok(match (self.purpose, fitting) {
            (Purpose::FindMessage, _) => Vec::from_iter(self.find_message(latest.as_ref(), notices)?),
            (Purpose::Publish, _) if latest.is_some() => Vec::new(),
            _ if self.schema.text.is_some() => vec![self.own_schema()?],
            (Purpose::Insert, Some(latest)) => vec![Candidate::Id(latest.id)],
            (Purpose::Create, Some(latest)) if self.has_same_columns(&latest.schema) => {
                self.own_schema().into_iter().chain(self.plain_schema()).chain([Candidate::Id(latest.id)]).collect()
            }
            _ => match &latest {
                Some(latest) => [self.numbered_like(&latest.schema, notices).own_schema()?]
                    .into_iter()
                    .chain(self.plain_schema())
                    .chain(self.extension_of(&latest.schema))
                    .collect(),
                None => vec![self.own_schema()?],
            },
        })
    }

    /// The reader schema of an `INSERT`'s target, if its Protobuf message has changed so that the
    /// names of the columns no longer lead to their fields in `latest`.
    fn reader_instead_of(&self, latest: &Arc<Schema>, subjects: &impl Subjects) -> Option<i32> {
        if (self.purpose, self.format.encoding) != (Purpose::Insert, Encoding::Protobuf) {
            return None;
        }
        let reader = subjects.by_id(self.schema.reader.as_ref()?.id?).ok()?;
        let written = |schema: &Schema| self.schema.full_name.clone().or_else(|| schema.record_name());
        let name = written(&reader.schema)?;
        find_type(latest, &name)?;
        let fit = |schema: &Schema| Fit::of(schema, Some(name.as_str()), &self.payload_type().data_type());
        let has_changed = self.check(latest).is_err()
            || written(latest).as_ref() != Some(&name)
            || fit(latest).renumbers(&fit(&reader.schema));
        (has_changed && self.check(&reader.schema).is_ok()).then_some(reader.id)
    }

    /// Whether the latest schema of the subject has the types that the columns are computed as.
    pub fn is_registered(&self, subjects: &impl Subjects) -> bool {
        let Ok(Some(latest)) = subjects.latest(&self.subject) else { return false };
        let is_compatible = |text: &str| {
            Schema::parse(self.schema_type(), text, &[]).is_ok_and(|it| it.incompatibilities(&latest.schema).is_empty())
        };
        self.has_same_columns(&latest.schema)
            || matches!(self.extension_of(&latest.schema), Some(Candidate::Text(text)) if is_compatible(&text))
    }

    /// The setting that says which types the subject has for the columns, unless it has theirs.
    pub fn registered_types(&self, subjects: &impl Subjects) -> Option<(String, String)> {
        let latest = subjects.latest(&self.subject).ok()?.filter(|it| !self.has_same_columns(&it.schema))?;
        let mut fields = match infer(self.format, &latest.schema, self.schema.full_name.as_deref()).ok()? {
            LogicalType::Struct(fields) if !self.is_unwrapped => fields,
            whole => vec![(self.fields.first()?.0.clone(), whole)],
        };
        fields.retain(|(name, _)| self.fields.iter().any(|it| it.0.eq_ignore_ascii_case(name)));
        let setting = crate::compile::coercion::output::REGISTERED_TYPES_SETTINGS[self.part as usize];
        Some((setting.to_owned(), LogicalType::Struct(fields).to_string()))
    }

    /// How many columns and nested fields have another type in the latest schema of the subject.
    pub fn changed_type_count(&self, subjects: &impl Subjects) -> usize {
        let Ok(Some(latest)) = subjects.latest(&self.subject) else { return 0 };
        let stored = infer(self.format, &latest.schema, self.schema.full_name.as_deref());
        stored.map_or(0, |it| count_pairs(&self.payload_type(), &it, |own, stored| !is_stored_as(own, stored)))
    }

    /// Avro's compatibility ignores logical types, so a number can become a time in another unit.
    fn unit_notice(&self, latest: &Schema) -> Option<Notice> {
        let is_annotated = self.format.encoding == Encoding::Avro && self.purpose == Purpose::Create;
        let format = SchemaFormat { conventions: Conventions::Standard, ..self.format };
        let stored = infer(format, latest, None).ok().filter(|_| is_annotated)?;
        let gains_unit =
            |own: &LogicalType, stored: &LogicalType| own.data_type().is_micros() && *stored == LogicalType::BigInt;
        (count_pairs(&self.payload_type(), &stored, gains_unit) > 0).then(|| {
            Notice::warning(
                Code::Schema,
                format!(
                    "subject {} has plain numbers where the statement writes times, so those of earlier records will \
                     be read as microseconds. If they have another unit, write to another topic.",
                    self.subject
                ),
            )
        })
    }

    /// The warning about the columns that a schema does not hold as they are.
    pub fn loss_notice(&self, schema: &Schema) -> Option<Notice> {
        // The other conventions infer less than a schema holds.
        let format = SchemaFormat { conventions: Conventions::Standard, ..self.format };
        let stored = match infer(format, schema, self.schema.full_name.as_deref()).ok()? {
            LogicalType::Struct(fields) if !self.is_unwrapped => fields,
            whole => vec![(self.fields.first()?.0.clone(), whole)],
        };
        let keeps_types = self.format.conventions == Conventions::Standard && self.purpose == Purpose::Create;
        let differences = self.fields.iter().enumerate().filter_map(|(position, column)| {
            let by_name = stored
                .iter()
                .find(|it| it.0 == column.0)
                .or_else(|| stored.iter().find(|it| it.0.eq_ignore_ascii_case(&column.0)));
            let is_derived = self.schema.id.is_none() && self.schema.reader.is_none();
            difference(column, by_name.or(stored.get(position).filter(|_| is_derived))?, keeps_types)
        });
        let list = Some(differences.collect::<Vec<_>>().join("; ")).filter(|list| !list.is_empty())?;
        Some(Notice::warning(
            Code::InexactValue,
            format!("the schema of {} cannot hold every column as it is: {list}.", self.subject),
        ))
    }

    /// The fields of a Protobuf value are numbered in their order, so new ones follow those of `latest`.
    fn numbered_like(&self, latest: &Schema, notices: &mut Vec<Notice>) -> SchemaNeed {
        let mut need = self.clone();
        if (self.part, self.format.encoding) == (Part::Value, Encoding::Protobuf)
            && let Ok(LogicalType::Struct(old)) = infer(self.format, latest, self.schema.full_name.as_deref())
        {
            let position = |name: &str| old.iter().position(|field| field.0.eq_ignore_ascii_case(name));
            if self.fields.iter().filter_map(|field| position(&field.0)).count() == old.len() {
                need.fields.sort_by_key(|field| position(&field.0).unwrap_or(usize::MAX));
            } else if self.fields.iter().enumerate().any(|(at, field)| position(&field.0).is_some_and(|old| old != at))
            {
                let subject = &self.subject;
                notices.push(Notice::warning(
                    Code::Schema,
                    format!("fields of {subject} get other numbers, so generated classes must change."),
                ));
            } else if self.schema.full_name.is_some()
                && self.fields.iter().take(old.len()).any(|it| position(&it.0).is_none())
            {
                notices.push(Notice::warning(
                    Code::Schema,
                    format!(
                        "a new column takes the field number of another in {}, so other readers of the topic take it \
                         for a rename. If it is none, write to another topic.",
                        self.subject
                    ),
                ));
            }
        }
        need
    }

    /// A schema that a subject from release 0.3.0 accepts: in Avro with ksqlDB's maps, doubles and
    /// bytes, and in JSON without a property for additional ones.
    fn plain_schema(&self) -> Option<Candidate> {
        let (conventions, fields) = match (self.format.conventions, self.format.encoding) {
            (Conventions::Standard, Encoding::Avro) => {
                (Conventions::Ksql, leat_values::logical::logical_types(&data_types(&self.fields)))
            }
            (Conventions::Standard, Encoding::Json) => (Conventions::Standard, without_additional(&self.fields)),
            _ => return None,
        };
        let format = SchemaFormat { conventions, ..self.format };
        SchemaNeed { format, fields, ..self.clone() }.own_schema().ok()
    }

    /// A Protobuf schema that only adds fields to `latest`, which may be from release 0.3.0. That had
    /// no floats, and left out messages without fields.
    fn extension_of(&self, latest: &Schema) -> Option<Candidate> {
        if (self.format.conventions, self.format.encoding) != (Conventions::Standard, Encoding::Protobuf) {
            return None;
        }
        let LogicalType::Struct(old) = infer(self.format, latest, self.schema.full_name.as_deref()).ok()? else {
            return None;
        };
        let mut need = self.clone();
        align_fields(&mut need.fields, &old);
        need.own_schema().ok()
    }

    /// The schema that the statement gives, or else the one that is derived from the columns.
    fn own_schema(&self) -> Result<Candidate, Error> {
        let is_ksql_avro = self.format.conventions != Conventions::Flink && self.format.encoding == Encoding::Avro;
        let key_name = (self.part == Part::Key && is_ksql_avro).then(|| key_record_name(&self.name));
        let full_name = self.schema.full_name.as_deref().or(key_name.as_deref());
        let text = self
            .schema
            .text
            .clone()
            .map_or_else(|| derive(self.format, &self.fields, full_name, self.is_unwrapped), Ok);
        let checked = text.and_then(|text| {
            let schema = Schema::parse(self.schema_type(), &text, &[]);
            self.check(&Arc::new(schema.map_err(|error| SchemaError::Unresolved(error.0))?))?;
            Ok(Candidate::Text(text))
        });
        checked.map_err(|reason| self.error(&format!("the format {}", super::format_name(self.format)), &reason))
    }

    fn find_message(
        &self,
        latest: Option<&RegisteredSchema>,
        notices: &mut Vec<Notice>,
    ) -> Result<Option<Candidate>, Error> {
        let (name, subject) = (self.schema.full_name.as_deref(), &self.subject);
        let Some(latest) = latest else {
            notices.push(Notice::new(
                Code::Schema,
                format!(
                    "There is no subject {subject} with the message {}, so its fields are taken to be the columns, \
                     numbered from 1 in their order.",
                    name.unwrap_or_default()
                ),
            ));
            return Ok(None);
        };
        let found = match &*latest.schema {
            Schema::Protobuf(file) => message_indexes(file, name).map(drop).map_err(|error| error.to_string()),
            other => Err(format!("its type is {}", other.schema_type().name())),
        };
        found.map_err(|reason| self.error(&format!("the latest schema of subject {subject}"), &reason))?;
        Ok(Some(Candidate::Id(latest.id)))
    }

    fn check(&self, schema: &Arc<Schema>) -> Result<(), SchemaError> {
        PayloadWriter::check(self.format, &self.schema, schema, &data_types(&self.fields), self.is_unwrapped)
    }

    fn payload_type(&self) -> LogicalType {
        match &self.fields[..] {
            [(_, data_type)] if self.is_unwrapped => data_type.clone(),
            _ => LogicalType::Struct(self.fields.clone()),
        }
    }

    fn has_same_columns(&self, schema: &Schema) -> bool {
        let own = self.payload_type();
        infer(self.format, schema, self.schema.full_name.as_deref()).is_ok_and(|it| correspond(&own, &it, is_stored_as))
    }

    fn error(&self, schema: &str, reason: &dyn std::fmt::Display) -> Error {
        let message = format!("{schema} does not fit the {} of {}: {reason}", self.part.name(), self.name);
        Error::at(Location::new(0, 0), message)
    }
}

fn without_additional(fields: &Fields) -> Fields {
    fn nested(data_type: &LogicalType) -> LogicalType {
        match data_type {
            LogicalType::Array(item) => LogicalType::Array(Box::new(nested(item))),
            LogicalType::Map(key, item) => LogicalType::Map(key.clone(), Box::new(nested(item))),
            LogicalType::Struct(fields) => LogicalType::Struct(without_additional(fields)),
            scalar => scalar.clone(),
        }
    }
    fields.iter().filter(|(name, _)| name != ADDITIONAL).map(|(name, it)| (name.clone(), nested(it))).collect()
}

/// Orders fields as in `old` at any depth, with new ones last, and keeps its doubles.
fn align_fields(fields: &mut Fields, old: &Fields) {
    let position = |name: &str| old.iter().position(|field| field.0.eq_ignore_ascii_case(name));
    fields.sort_by_cached_key(|field| position(&field.0).unwrap_or(usize::MAX));
    fields.iter_mut().zip(old).for_each(|(field, old)| align(&mut field.1, &old.1));
}

fn align(own: &mut LogicalType, old: &LogicalType) {
    match (own, old) {
        (LogicalType::Struct(own), LogicalType::Struct(old)) => align_fields(own, old),
        (LogicalType::Array(own), LogicalType::Array(old)) | (LogicalType::Map(_, own), LogicalType::Map(_, old)) => {
            align(own, old);
        }
        (own, LogicalType::Double) if *own == LogicalType::Float => *own = LogicalType::Double,
        _ => {}
    }
}

/// The name that ksqlDB gives the Avro record of a key: `PAGE_VIEWS` has `PageViewsKey`.
fn key_record_name(source: &str) -> String {
    let mut name = String::new();
    for word in source.split(|char: char| !char.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
        name.extend([word[..1].to_ascii_uppercase(), word[1..].to_ascii_lowercase()]);
    }
    let prefix = if name.starts_with(|char: char| char.is_ascii_digit()) { "_" } else { "" };
    format!("io.confluent.ksql.avro_schemas.{prefix}{name}Key")
}
