//! Renders a definition as a `CREATE` statement.

use super::catalog::{Definition, Dialect, SourceKind};
use crate::sql::{column_text, quote_identifier as quoted};
use leat_plan::{ColumnOrigin, Conventions, Encoding, Format, SchemaFormat, TimestampFormat};

impl Definition {
    /// The statement that defines the same columns over the same topic. `None` if no statement can
    /// express the definition.
    pub fn to_sql(&self) -> Option<String> {
        let is_flink = self.dialect == Dialect::Flink;
        let is_table = self.kind == SourceKind::Table;
        let is_foreign = |it: SchemaFormat| (it.conventions == Conventions::Flink) != is_flink;
        // A primary key would change the schema of the format `avro`.
        let has_bare_key = is_table
            && self
                .key_format
                .schema_format()
                .is_some_and(|it| is_flink && !it.is_framed && it.encoding == Encoding::Avro);
        if has_bare_key
            || [self.key_format, self.value_format].iter().filter_map(|it| it.schema_format()).any(is_foreign)
        {
            return None;
        }
        let mut columns = Vec::new();
        let mut key_columns = Vec::new();
        for column in &self.columns {
            let name = quoted(&column.name);
            let key_suffix = match column.origin {
                ColumnOrigin::Key(index) if self.key_window.is_some_and(|window| index >= window.key_columns) => {
                    continue;
                }
                ColumnOrigin::Key(_) if is_flink => {
                    key_columns.push(column.name.as_str());
                    ""
                }
                ColumnOrigin::Key(_) if is_table => " PRIMARY KEY",
                ColumnOrigin::Key(_) => " KEY",
                ColumnOrigin::Value(_) if column.computed.is_none() => "",
                _ => return None,
            };
            columns.push(match self.dialect {
                // There, a time without a precision has microseconds.
                Dialect::Postgres => format!("{name} {:#.3}{key_suffix}", column.logical_type),
                // Inferred structs have fields of any name.
                Dialect::Standard => {
                    format!("{}{key_suffix}", column_text(&column.name, &column.logical_type))
                }
                _ if self.has_schemas() => format!("{}{key_suffix}", column_text(&column.name, &column.logical_type)),
                Dialect::Ksql | Dialect::Flink => format!("{name} {}{key_suffix}", column.logical_type),
            });
        }
        if is_flink && is_table {
            let key_columns: Vec<String> = key_columns.iter().map(|name| quoted(name)).collect();
            columns.push(format!("PRIMARY KEY ({}) NOT ENFORCED", key_columns.join(", ")));
        }
        let mut options = if is_flink { self.flink_options(is_table, &key_columns) } else { self.ksql_options() };
        let format_duration = |ms: Option<i64>| ms.map_or("never".to_owned(), |ms| ms.to_string());
        options.push(("idle", format_duration(self.idle_timeout_ms)));
        options.push(("future", format_duration(self.max_future_ms)));
        let options: Vec<String> =
            options.iter().map(|(name, value)| format!("'{name}' = '{}'", value.replace('\'', "''"))).collect();
        let object_kind = if is_table || is_flink { "TABLE" } else { "STREAM" };
        let (name, columns, options) = (quoted(&self.name), columns.join(", "), options.join(", "));
        let statement = format!("CREATE {object_kind} {name} ({columns}) WITH ({options})");
        crate::sql::parse(&statement).is_ok().then_some(statement)
    }

    fn ksql_options(&self) -> Vec<(&'static str, String)> {
        let mut options = vec![
            ("kafka_topic", self.topic.clone()),
            ("key_format", format_name(self.key_format).to_owned()),
            ("value_format", format_name(self.value_format).to_owned()),
        ];
        for (name, format) in [("key_delimiter", self.key_format), ("value_delimiter", self.value_format)] {
            if let Format::Delimited { separator, .. } = format {
                options.push((name, separator.to_string()));
            }
        }
        options.extend(self.key_window.into_iter().flat_map(super::windowed_source::window_options));
        options.extend(super::schemas::schema_options(self));
        if self.dialect.is_standard() {
            options.push(("dialect", self.dialect.name().to_owned()));
        }
        options
    }

    fn flink_options(&self, is_table: bool, key_columns: &[&str]) -> Vec<(&'static str, String)> {
        let mut options = vec![
            ("connector", if is_table { "upsert-kafka" } else { "kafka" }.to_owned()),
            ("topic", self.topic.clone()),
            ("value.format", format_name(self.value_format).to_lowercase()),
        ];
        if !key_columns.is_empty() {
            options.push(("key.format", format_name(self.key_format).to_lowercase()));
            options.push(("value.fields-include", if self.key_in_value { "ALL" } else { "EXCEPT_KEY" }.to_owned()));
        }
        if !key_columns.is_empty() && !is_table {
            options.push(("key.fields", key_columns.join(";")));
        }
        if self.timestamps == TimestampFormat::Iso {
            options.push(("json.timestamp-format.standard", "ISO-8601".to_owned()));
        }
        if let Format::Delimited { separator, .. } = self.value_format {
            options.push(("csv.field-delimiter", separator.to_string()));
        }
        options
    }
}

fn format_name(format: Format) -> &'static str {
    match format {
        Format::Json => "JSON",
        Format::Delimited { .. } => "DELIMITED",
        Format::Kafka => "KAFKA",
        Format::None => "NONE",
        Format::Schema(format) => super::format_name(format),
    }
}
