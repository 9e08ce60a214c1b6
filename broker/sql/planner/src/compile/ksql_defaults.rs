//! ksqlDB's settings for the defaults of options. They exist from semantics version 3, because a
//! broker of an earlier release would compile a stored statement without them.

use super::edition::needs_newer_rules;
use super::session::Session;
use super::source::Options;
use crate::sql::{Error, Setting};
use leat_plan::Format;
use sqlparser::tokenizer::Location;

pub(super) const KEY_FORMAT_SETTING: &str = "ksql.persistence.default.format.key";
pub(super) const VALUE_FORMAT_SETTING: &str = "ksql.persistence.default.format.value";
pub(super) const WRAP_SETTING: &str = "ksql.persistence.wrap.single.values";
pub(super) const TOPIC_PREFIX_SETTING: &str = "ksql.output.topic.name.prefix";

/// The values of the settings for formats.
pub(super) const FORMATS: &[&str] =
    &["json", "delimited", "kafka", "none", "avro", "protobuf", "protobuf_nosr", "json_sr"];

impl Session {
    /// The value of one of these settings, for the statement at a location.
    pub(super) fn ksql_default(&self, setting: &str, at: Location) -> Result<Option<&str>, Error> {
        match self.get(setting) {
            Some(_) if !self.corrections().has_extended_options => {
                Err(needs_newer_rules(at, &format!("the setting '{setting}'")))
            }
            value => Ok(value),
        }
    }

    /// The options of a statement, followed by those that the settings stand for. A source takes its
    /// formats from the settings, whereas a result has those of its input.
    pub(super) fn with_ksql_defaults(
        &self,
        options: &[Setting],
        is_source: bool,
        at: Location,
    ) -> Result<Vec<Setting>, Error> {
        let has_formats = !is_source || Options(options).find("format").is_some();
        let formats = [("key_format", KEY_FORMAT_SETTING), ("value_format", VALUE_FORMAT_SETTING)];
        let mut options = options.to_vec();
        for (name, setting) in formats.into_iter().filter(|_| !has_formats).chain([("wrap_single_value", WRAP_SETTING)])
        {
            if let Some(value) = self.ksql_default(setting, at)? {
                options.push(Setting { name: name.to_owned(), value: value.to_owned(), at, value_location: at });
            }
        }
        Ok(options)
    }

    /// The format of a new key for rows whose source has none.
    pub(super) fn default_key_format(&self) -> Option<Format> {
        match self.get(KEY_FORMAT_SETTING)? {
            "json" => Some(Format::Json),
            "delimited" => Some(Format::Delimited { separator: ',', ksql_quoting: true }),
            value => {
                let (name, at) = ("key_format".to_owned(), Location::new(0, 0));
                super::schemas::named_format(&Setting { name, value: value.to_owned(), at, value_location: at }, false)
                    .ok()
            }
        }
    }
}
