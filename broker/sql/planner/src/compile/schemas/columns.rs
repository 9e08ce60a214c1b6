//! Infers the columns of a `CREATE STREAM` or `CREATE TABLE` from the schemas of its topic.

use super::merge::merge;
use super::record_types::RecordType;
use super::{Fields, Part, RecordTypes, Subjects, TYPE_COLUMN, to_uppercase};
use crate::compile::catalog::{Definition, Dialect, SourceKind};
use crate::compile::session::Session;
use crate::compile::source::{Options, without_columns};
use crate::notice::{Code, Notice};
use crate::sql::{self, ColumnOrigin, Error, Statement, StatementKind, column_text};
use leat_formats::schema::{infer, is_named, union_branch};
use leat_plan::{Conventions, Encoding, SchemaFormat};
use leat_schema::Schema;
use leat_values::logical::LogicalType;

/// The most messages of a file that are searched for one that contains the first.
const MESSAGES_MAX: u32 = 1_000;

/// A declaration that leaves the columns of its key or value to the registry.
#[derive(Debug)]
pub struct ColumnInference<'a> {
    statement: &'a Statement,
    define: &'a sql::Define,
    /// Without columns.
    definition: Definition,
    /// The formats of the key and of the value, if their columns are missing.
    formats: [Option<SchemaFormat>; 2],
    is_unwrapped: bool,
    uppercases: bool,
    changelog: Option<super::ChangelogInference<'a>>,
}

impl<'a> ColumnInference<'a> {
    /// `None` for any other statement, including one that does not compile.
    pub fn of(statement: &'a Statement, session: &Session) -> Option<ColumnInference<'a>> {
        let StatementKind::Define(define) = &statement.kind else { return None };
        let (definition, settings, _) = without_columns(define, session).ok()?;
        let lacks = |origin: ColumnOrigin| define.columns.iter().all(|column| column.origin != origin);
        // Flink's options name the key columns among those of the value.
        let is_flink = definition.dialect == Dialect::Flink;
        let key =
            definition.key_format.schema_format().filter(|it| it.is_framed && !is_flink && lacks(ColumnOrigin::Key));
        let value = definition.value_format.schema_format().filter(|format| {
            let has_subject = format.is_framed || definition.schemas.value.full_name.is_some() && is_flink;
            has_subject && lacks(ColumnOrigin::Value) && (!is_flink || lacks(ColumnOrigin::Key))
        });
        let is_unwrapped =
            Options(&settings).get("wrap_single_value").is_some_and(|it| it.eq_ignore_ascii_case("false"));
        let uppercases = session.declared_rules(definition.dialect).uppercase_fields;
        let formats = [key, value];
        key.or(value).map(|_| ColumnInference {
            changelog: super::ChangelogInference::of(statement, session),
            statement,
            define,
            definition,
            formats,
            is_unwrapped,
            uppercases,
        })
    }

    /// The text of the statement with its columns, and notices about what they lack.
    /// `None` if a key's subject does not exist, and nothing else is missing.
    ///
    /// # Errors
    /// The value has no schema, or a schema has no SQL type.
    pub fn run<S: Subjects>(
        &self,
        subjects: &S,
        types: &RecordTypes,
    ) -> Result<Option<(String, Vec<Notice>)>, S::Error> {
        if let Some(changelog) = &self.changelog
            && let Some(declaration) = changelog.run(subjects)?
        {
            return Ok(Some(declaration));
        }
        let (mut columns, mut options, mut notices) = ([Vec::new(), Vec::new()], Vec::new(), Vec::new());
        let mut is_inferred = false;
        for (part, format) in Part::ALL.into_iter().zip(self.formats) {
            let Some(format) = format else { continue };
            let selected = part.of(&self.definition.schemas).full_name.as_deref();
            let chosen = self.record_types(part, types, subjects)?;
            let origin = match &chosen[..] {
                [] => continue,
                [RecordType { subject: Some(subject), .. }] => format!("the latest schema of subject {subject}"),
                [only] => format!("schema {}", only.reader.id),
                several => format!("the schemas of {} record types", several.len()),
            };
            if let [RecordType { name: None, reader, .. }] = &chosen[..] {
                notices.extend(self.check_first_message(part, &reader.schema, &origin)?);
            }
            let mut omitted = Vec::new();
            let fields = self
                .payload_type(format, &chosen, selected.filter(|_| part == Part::Value))
                .map(|data_type| match data_type {
                    LogicalType::Struct(fields) => {
                        LogicalType::Struct(declarable_fields(fields, format.encoding, &mut omitted))
                    }
                    other => other,
                })
                .and_then(|data_type| self.fields(part, format, data_type, &mut options))
                .map_err(|reason| self.error(format!("no columns can be inferred from {origin}: {reason}")))?;
            if !omitted.is_empty() {
                notices.push(Notice::new(
                    Code::InferredColumns,
                    format!("These fields are left out, because they have no fields: {}.", omitted.join(", ")),
                ));
            }
            let role = match (part, self.definition.kind) {
                (Part::Key, SourceKind::Table) => " PRIMARY KEY",
                (Part::Key, SourceKind::Stream) => " KEY",
                (Part::Value, _) => "",
            };
            columns[part as usize] =
                fields.iter().map(|(name, it)| format!("{}{role}", column_text(name, it))).collect();
            if part == Part::Value && chosen.len() > 1 {
                let mut names = fields.iter().map(|it| &it.0).chain(self.define.columns.iter().map(|it| &it.name.text));
                if !names.any(|name| name.eq_ignore_ascii_case(TYPE_COLUMN)) {
                    columns[part as usize].push(format!("{TYPE_COLUMN} STRING{}", RecordTypes::column_role()));
                }
                notices.extend(types.notice(&self.definition.topic));
            }
            is_inferred = true;
        }
        if !is_inferred {
            return Ok(None);
        }
        Ok(Some((sql::with_columns(&self.statement.text, &columns[0], &columns[1], &options)?, notices)))
    }

    /// The types that the columns come from; none for a key without a schema.
    fn record_types<S: Subjects>(
        &self,
        part: Part,
        types: &RecordTypes,
        subjects: &S,
    ) -> Result<Vec<RecordType>, S::Error> {
        let (schema, sampled) = (part.of(&self.definition.schemas), types.of(part));
        let name = schema.full_name.clone();
        if let Some(id) = schema.id {
            return Ok(vec![RecordType { name, reader: subjects.by_id(id)?, subject: None }]);
        }
        let is_selected =
            |it: &&RecordType| name.as_ref().is_none_or(|name| it.name.as_ref().is_some_and(|it| is_named(it, name)));
        let selected: Vec<RecordType> = sampled.iter().filter(is_selected).cloned().collect();
        if !selected.is_empty() {
            return Ok(selected);
        }
        let subject = part.subject(&self.definition.topic, schema);
        match subjects.latest(&subject)? {
            Some(reader) => Ok(vec![RecordType { name, reader, subject: Some(subject) }]),
            None if part == Part::Key || !sampled.is_empty() => Ok(sampled.to_vec()),
            None => Err(self.error(format!("there is no subject '{subject}' to infer the columns from")).into()),
        }
    }

    /// Without records, the type of a Protobuf file is a guess. Returns a notice if it is a poor one.
    fn check_first_message(&self, part: Part, schema: &Schema, origin: &str) -> Result<Option<Notice>, Error> {
        let Some((first, outer)) = enclosing_message(schema) else { return Ok(None) };
        let reason = format!("the first message of {origin} is {first}, which is a part of {outer}");
        let remedy = format!("{}_schema_full_name='{outer}'", part.name());
        // A query of an undeclared topic gets these columns without a notice.
        if self.definition.dialect.is_standard() {
            let message = format!(
                "{reason}: declare a stream that names the message of the records, as in {remedy} or '{first}'"
            );
            return Err(Error::at(self.define.name.at, message));
        }
        Ok(Some(Notice::new(
            Code::InferredColumns,
            format!("The columns may be wrong: {reason}. If the records are of that, set {remedy}."),
        )))
    }

    /// The type of a payload of any of these types. `selected` can name a record of an Avro union.
    fn payload_type(
        &self,
        format: SchemaFormat,
        types: &[RecordType],
        selected: Option<&str>,
    ) -> Result<LogicalType, String> {
        let mut records = Vec::new();
        for RecordType { name, reader, .. } in types {
            let branch = selected.filter(|_| format.resolves).and_then(|name| union_branch(&reader.schema, name));
            let schema: &Schema = branch.as_ref().map_or(&*reader.schema, |(_, schema)| schema);
            let mut data_type = infer(format, schema, name.as_deref()).map_err(|error| error.to_string())?;
            if let LogicalType::Struct(fields) = &mut data_type {
                self.keep_unit_of_event_time(format, schema, fields);
            }
            if types.len() == 1 {
                return Ok(data_type);
            }
            let data_type = if self.uppercases { to_uppercase(&data_type) } else { data_type };
            if let LogicalType::Struct(fields) = data_type {
                records.push((name.as_deref().unwrap_or_default(), fields));
            }
        }
        Ok(LogicalType::Struct(merge(&records, format.encoding)))
    }

    /// ksqlDB infers Avro's microseconds as `BIGINT`, which as event time would be taken for
    /// milliseconds. That column becomes a `TIMESTAMP`, as in Flink.
    fn keep_unit_of_event_time(&self, format: SchemaFormat, schema: &Schema, fields: &mut Fields) {
        let options = Options(&self.define.settings);
        let Some(column) = options.get("timestamp").filter(|_| format.encoding == Encoding::Avro) else { return };
        let as_in_flink = infer(SchemaFormat { conventions: Conventions::Flink, ..format }, schema, None);
        let Ok(LogicalType::Struct(as_in_flink)) = as_in_flink else { return };
        for (name, data_type) in
            fields.iter_mut().filter(|(name, _)| name.eq_ignore_ascii_case(column.trim_matches('`')))
        {
            if *data_type == LogicalType::BigInt
                && as_in_flink.iter().any(|field| field.0 == *name && field.1.data_type().is_timestamp())
            {
                *data_type = LogicalType::Timestamp;
            }
        }
    }

    /// The columns for a payload of this type. Adds the options that they need.
    fn fields(
        &self,
        part: Part,
        format: SchemaFormat,
        data_type: LogicalType,
        options: &mut Vec<(&str, &str)>,
    ) -> Result<Fields, String> {
        // As in ksqlDB, the names of a schema that is given by its id keep their case.
        let uppercases = self.uppercases && part.of(&self.definition.schemas).id.is_none();
        let data_type = if uppercases { to_uppercase(&data_type) } else { data_type };
        let is_protobuf = format.encoding == Encoding::Protobuf;
        let fields = match data_type {
            LogicalType::Struct(fields) if self.definition.schemas.envelope.is_some() => {
                match fields.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("after")) {
                    Some((_, LogicalType::Struct(fields))) => fields,
                    _ => return Err("it has no record 'after', so it is no envelope of Debezium".to_owned()),
                }
            }
            LogicalType::Struct(fields) if is_protobuf || part == Part::Value && !self.is_unwrapped => fields,
            _ if format.conventions == Conventions::Flink => return Err("it is not a record".to_owned()),
            data_type if part == Part::Key => vec![("ROWKEY".to_owned(), data_type)],
            data_type => {
                if Options(&self.define.settings).find("wrap_single_value").is_none() {
                    options.push(("wrap_single_value", "false"));
                } else if !self.is_unwrapped {
                    return Err("it is not a record, which wrap_single_value=true needs".to_owned());
                }
                vec![("ROWVAL".to_owned(), data_type)]
            }
        };
        if fields.is_empty() { Err("it has no fields".to_owned()) } else { Ok(fields) }
    }

    fn error(&self, message: String) -> Error {
        let error = Error::at(self.define.name.at, message).expected("the columns in parentheses after the name");
        error.with_source(&self.statement.script)
    }
}

/// The names of a Protobuf file's first message, and of a later one that has it as a field. Records
/// are then unlikely to be of the first.
fn enclosing_message(schema: &Schema) -> Option<(&str, &str)> {
    let Schema::Protobuf(file) = schema else { return None };
    let first = &file.message(&[0]).ok()?.full_name;
    let outer = (1..MESSAGES_MAX).map_while(|index| file.message(&[index]).ok()).find(|message| {
        message.fields.iter().filter_map(|field| file.types().message_of(field)).any(|it| it.full_name == *first)
    })?;
    Some((first, &outer.full_name))
}

/// Leaves out the fields that SQL cannot declare, and adds their names to `omitted`.
fn declarable_fields(fields: Fields, encoding: Encoding, omitted: &mut Vec<String>) -> Fields {
    let field = |(name, data_type)| match declarable(data_type, encoding, omitted) {
        Some(data_type) => Some((name, data_type)),
        None => {
            omitted.push(name);
            None
        }
    };
    fields.into_iter().filter_map(field).collect()
}

/// A struct needs a field. In JSON, an object without properties can have any, so it is a map.
pub(in crate::compile) fn declarable(
    data_type: LogicalType,
    encoding: Encoding,
    omitted: &mut Vec<String>,
) -> Option<LogicalType> {
    Some(match data_type {
        LogicalType::Array(item) => LogicalType::Array(declarable(*item, encoding, omitted)?.into()),
        LogicalType::Map(key, value) => LogicalType::Map(key, declarable(*value, encoding, omitted)?.into()),
        LogicalType::Struct(fields) => match declarable_fields(fields, encoding, omitted) {
            fields if !fields.is_empty() => LogicalType::Struct(fields),
            _ if encoding == Encoding::Json => LogicalType::string_keyed_map(LogicalType::String),
            _ => return None,
        },
        scalar => scalar,
    })
}
