//! Applies a statement's reader schemas, which are among its settings, to what it has compiled to.
//!
//! That happens last, so a statement also resolves the sources of the older views that it inlines.

use leat_plan::{Conventions, Encoding, Format, ProtobufNulls, ReaderSchema, RecordSchemas, Source};

use super::Part;
use super::record_types::keep_written_type;
use crate::compile::Action;
use crate::compile::catalog::{Catalog, Definition, Dialect, SourceKind};
use crate::compile::session::Session;
use crate::notice::{Code, Notice};

/// Starts the settings about schemas, which only the broker sets. The registry erases no schema
/// whose id is in one.
pub const SCHEMA_SETTING_PREFIX: &str = "schema.";

/// Starts the settings with reader schemas.
pub const READER_SETTING_PREFIX: &str = "schema.reader.";

/// With this setting, `UPGRADE` corrects the formats of an older pipeline, and keeps the rest of its plan.
pub const RESOLVES_SETTING: &str = "schema.resolves";

/// The settings of an `INSERT` with the reader schemas of its target, if it writes other versions.
pub(super) const TARGET_READER_SETTINGS: [&str; 2] = ["schema.key.target", "schema.value.target"];

/// Stands for the schema whose text is in the declaration, in place of an id.
pub(super) const DECLARED_TEXT: &str = "text";

/// The setting for a source that the statement reads, or else for the one that it declares.
pub(super) fn reader_setting(part: Part, source: Option<&str>) -> String {
    let suffix = source.map_or_else(String::new, |name| format!(".{name}"));
    format!("{READER_SETTING_PREFIX}{}{suffix}", part.name())
}

/// Like [`reader_setting`], for one of several record types. Its value is an id, a space and a name.
fn type_setting(part: Part, index: usize, source: Option<&str>) -> String {
    let suffix = source.map_or_else(String::new, |name| format!(".{name}"));
    format!("{READER_SETTING_PREFIX}{index}.{}{suffix}", part.name())
}

/// The settings with the record types of a definition's keys or values.
pub(super) fn type_settings(definition: &Definition, part: Part, source: Option<&str>) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    for (index, it) in part.of(&definition.schemas).record_types.iter().enumerate() {
        let name = it.full_name.as_deref().unwrap_or_default();
        settings.extend(it.id.map(|id| (type_setting(part, index, source), format!("{id} {name}"))));
    }
    settings
}

impl Session {
    /// Whether records are resolved to reader schemas, and not only matched by name.
    pub fn resolves_schemas(&self) -> bool {
        self.corrections().resolves_schemas || self.get(RESOLVES_SETTING).is_some()
    }

    /// Gives the key and value formats that a statement declares or writes the rules of its dialect
    /// and edition.
    pub(in crate::compile) fn apply_conventions(&self, formats: &mut [Format; 2], dialect: Dialect) {
        for (part, format) in Part::ALL.into_iter().zip(formats) {
            let Format::Schema(format) = format else { continue };
            format.resolves = self.corrections().resolves_schemas;
            format.conventions = match format.conventions {
                Conventions::Flink => continue,
                _ if format.resolves && dialect.is_standard() => Conventions::Standard,
                _ => Conventions::Ksql,
            };
            // The keys of an upgraded pipeline must keep their bytes.
            if (format.resolves || (part == Part::Value && self.resolves_schemas()))
                && dialect.is_standard()
                && (format.encoding, format.is_framed) == (Encoding::Protobuf, true)
                && format.protobuf_nulls == ProtobufNulls::Default
            {
                format.protobuf_nulls = ProtobufNulls::Optional;
            }
        }
    }

    /// Gives the sources of an action their reader schemas.
    pub fn apply_readers(&self, action: &mut Action, catalog: &Catalog) {
        let to_source = |source: &mut Source| {
            let formats = [&mut source.key_format, &mut source.value_format];
            self.resolve(catalog.get(&source.name), formats, &mut source.schemas);
        };
        match action {
            Action::Define { definition, .. } => match definition.connector.as_mut().and_then(|it| it.input.as_mut()) {
                Some(input) => to_source(&mut input.source),
                None => self.store_readers(definition),
            },
            Action::Create { plan, .. } | Action::Insert { plan, .. } => {
                plan.sources_mut().into_iter().for_each(to_source)
            }
            Action::Query(query) => query.graph.sources_mut().for_each(to_source),
            Action::Pull(pull) => {
                let table = &mut pull.table;
                self.resolve(
                    catalog.get(&table.name),
                    [&mut table.key_format, &mut table.value_format],
                    &mut table.schemas,
                );
            }
            Action::AssertRow(assertion) => self.apply_readers(&mut assertion.query, catalog),
            Action::Explain(compiled) => self.apply_readers(&mut compiled.action, catalog),
            _ => {}
        }
    }

    fn record_types(&self, part: Part, source: Option<&str>) -> Vec<ReaderSchema> {
        let record_type = |index: usize| {
            let (id, name) = self.get(&type_setting(part, index, source))?.split_once(' ')?;
            let full_name = (!name.is_empty()).then(|| name.to_owned());
            Some(ReaderSchema { id: Some(id.parse().ok()?), text: None, full_name })
        };
        (0..).map_while(record_type).collect()
    }

    fn store_readers(&self, definition: &mut Definition) {
        for (part, format) in Part::ALL.into_iter().zip([definition.key_format, definition.value_format]) {
            let schema = part.of_mut(&mut definition.schemas);
            let id = schema.id.or_else(|| self.get(&reader_setting(part, None))?.parse().ok());
            schema.record_types = self.record_types(part, None);
            schema.reader = id.filter(|_| format.is_framed()).map(|_| ReaderSchema { id, ..ReaderSchema::default() });
        }
    }

    fn resolve(&self, definition: Option<&Definition>, formats: [&mut Format; 2], schemas: &mut RecordSchemas) {
        let has_key_fields = match *formats[0] {
            Format::Schema(_) => self.resolves_schemas(),
            format => format == Format::Json && self.corrections().resolves_schemas,
        };
        let table = definition.filter(|it| has_key_fields && it.kind == SourceKind::Table && !it.materialized);
        schemas.key.key_column_count =
            table.filter(|it| !it.is_changelog()).map(|it| it.payload_columns(Part::Key).len());
        for (part, format) in Part::ALL.into_iter().zip(formats) {
            let Format::Schema(format) = format else { continue };
            format.resolves = self.resolves_schemas();
            let (schema, source) = (part.of_mut(schemas), definition.filter(|_| format.resolves && format.is_framed));
            schema.record_types = source.map_or_else(Vec::new, |it| self.record_types(part, Some(&it.name)));
            let selected = source.filter(|_| part == Part::Value).and_then(Definition::selected_type);
            schema.selected_type = selected.map(str::to_owned);
            schema.reader = definition.filter(|_| format.is_framed).and_then(|definition| {
                let (value, declared) =
                    (self.get(&reader_setting(part, Some(&definition.name)))?, part.of(&definition.schemas));
                let (id, text) = match value {
                    DECLARED_TEXT => (None, Some(declared.text.clone()?)),
                    id => (Some(id.parse().ok()?), None),
                };
                Some(ReaderSchema { id, text, full_name: declared.full_name.clone() })
            });
            schema.is_derived = format.encoding == Encoding::Protobuf
                && schema.reader.is_none()
                && source.is_some_and(|it| part.of(&it.schemas).id.is_some());
        }
    }

    /// Like [`Session::apply_readers`], for the target of an `INSERT`, which another release may have declared.
    pub(in crate::compile) fn apply_to_target(&self, action: &mut Action, notices: &mut Vec<Notice>) {
        let (formats, schemas) = match action {
            Action::Insert { plan, .. } => {
                let output = plan.output_mut();
                ([&mut output.key_format, &mut output.value_format], &mut output.schemas)
            }
            Action::InsertValues { records, .. } => {
                let target = &mut records.target;
                ([&mut target.key_format, &mut target.value_format], &mut target.schemas)
            }
            _ => return,
        };
        if schemas.value.record_types.len() > 1 && schemas.value.full_name.is_none() {
            notices.push(Notice::warning(
                Code::Schema,
                "the target has several record types, so the rows may get a new type, derived from its columns. To \
                 choose one, insert into a source that is declared with value_schema_full_name.",
            ));
        }
        for (schema, setting) in [&mut schemas.key, &mut schemas.value].into_iter().zip(TARGET_READER_SETTINGS) {
            // Once the schema to write is chosen, the plan no longer depends on the target's reader schema.
            if schema.id.is_some() || !self.corrections().resolves_schemas {
                let id: Option<i32> = self.get(setting).and_then(|id| id.parse().ok());
                schema.reader = id.map(|_| ReaderSchema { id, ..ReaderSchema::default() });
            }
            if self.corrections().has_record_types { keep_written_type(schema) } else { schema.record_types.clear() }
        }
        for format in formats {
            if let Format::Schema(format) = format {
                format.resolves = self.corrections().resolves_schemas;
            }
        }
    }
}
