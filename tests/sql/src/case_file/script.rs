//! `*.case` files: SQL scripts with their input.

use leat_schema::SchemaType;

use super::record::{encode, parse_record};
use crate::Harness;

const DIALECTS: [&str; 4] = ["ksql", "flink", "standard", "postgresql"];

/// One case of a file.
#[derive(Debug)]
pub struct Case<'a> {
    /// The rest of the line that starts it.
    pub name: &'a str,
    /// The heading and the body of each section.
    pub sections: Vec<(&'a str, &'a str)>,
}

impl Case<'_> {
    /// The dialects for which it has statements.
    pub fn dialects(&self) -> impl Iterator<Item = &'static str> {
        DIALECTS
            .into_iter()
            .filter(|dialect| self.sections.iter().any(|(head, _)| for_dialect(head, dialect) == Some("")))
    }
}

/// The cases of a file.
pub fn parse(text: &str) -> impl Iterator<Item = Case<'_>> {
    let cases = text.split("\n# ").enumerate().filter_map(|(at, case)| match at {
        0 => case.strip_prefix("# "),
        _ => Some(case),
    });
    cases.map(|case| {
        let (name, sections) = case.split_once('\n').unwrap_or((case, ""));
        let sections = sections
            .split("-- ")
            .skip(1)
            .map(|part| part.split_once('\n').map_or((part, ""), |(head, body)| (head.trim(), body.trim())));
        Case { name, sections: sections.collect() }
    })
}

/// A heading without the dialects that it starts with; `None` if it is only for other dialects.
pub fn for_dialect<'a>(mut heading: &'a str, dialect: &str) -> Option<&'a str> {
    let mut named: Vec<&str> = Vec::new();
    loop {
        let (word, rest) = heading.split_once(' ').unwrap_or((heading, ""));
        match word {
            "both" => named.extend(["ksql", "flink"]),
            "all" => named.extend(DIALECTS),
            _ if DIALECTS.contains(&word) => named.push(word),
            _ => return (named.is_empty() || named.contains(&dialect)).then_some(heading),
        }
        heading = rest.trim_start();
    }
}

/// The harness on which a case starts.
///
/// # Panics
/// If the dialect cannot be set.
pub fn harness(dialect: &str) -> Harness {
    let mut harness = Harness::new(0);
    if matches!(dialect, "standard" | "postgresql") {
        harness.run(&format!("SET 'dialect' = '{dialect}';")).expect("a dialect");
    }
    harness
}

/// Applies a section that has neither statements nor a check.
///
/// # Errors
/// Fails if the section is invalid, or if a pipeline stops.
pub fn apply_input(harness: &mut Harness, dialect: &str, heading: &str, body: &str) -> Result<(), String> {
    let (directive, argument) = heading.split_once(' ').unwrap_or((heading, ""));
    match directive {
        "stream" | "table" => drop(harness.run(&create_source_statement(dialect, directive, argument)?)?),
        "in" => body.lines().try_for_each(|line| harness.produce(argument, encode(harness, parse_record(line)?)?))?,
        "schema" => {
            let (subject, schema_type) = argument.split_once(' ').ok_or("schema SUBJECT TYPE")?;
            let schema_type = SchemaType::from_name(schema_type).ok_or("no such type of schema")?;
            harness.register_schema(subject, (schema_type, body), &[], None)?;
        }
        "wait" => harness.wait(argument.parse().map_err(|_| "not a number")?)?,
        "advance" => {
            let (topic, ms) = argument.split_once(' ').ok_or("advance TOPIC MS")?;
            harness.advance(topic, ms.parse().map_err(|_| "not a number")?);
            harness.settle()?;
        }
        other => return Err(format!("there is no part '{other}'")),
    }
    Ok(())
}

/// The statement for `stream NAME COLUMNS` or `table NAME COLUMNS`. A table's first column is its
/// key.
fn create_source_statement(dialect: &str, object_kind: &str, rest: &str) -> Result<String, String> {
    let (name, columns) = rest.split_once(' ').ok_or("a name and columns are missing")?;
    let key = columns.split(' ').next().unwrap_or_default();
    Ok(match (dialect, object_kind) {
        ("ksql", "stream") => {
            format!("CREATE STREAM {name} ({columns}) WITH (kafka_topic='{name}', value_format='JSON');")
        }
        ("ksql", _) => {
            let (key, values) = columns.split_once(',').ok_or("a non-key column is missing")?;
            format!("CREATE TABLE {name} ({key} PRIMARY KEY, {values}) WITH (kafka_topic='{name}', format='JSON');")
        }
        ("standard" | "postgresql", "stream") => format!(
            "CREATE STREAM {name} ({columns}) WITH (kafka_topic='{name}', value_format='JSON', dialect='{dialect}');"
        ),
        ("standard" | "postgresql", _) => {
            let (key, values) = columns.split_once(',').ok_or("a non-key column is missing")?;
            format!(
                "CREATE TABLE {name} ({key} PRIMARY KEY, {values})
                 WITH (kafka_topic='{name}', format='JSON', dialect='{dialect}');"
            )
        }
        (_, "stream") => format!(
            "CREATE TABLE {name} ({columns}, ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', WATERMARK FOR ts AS ts)
             WITH ('connector'='kafka', 'topic'='{name}', 'format'='json');"
        ),
        _ => format!(
            "CREATE TABLE {name} ({columns}, PRIMARY KEY ({key}) NOT ENFORCED) WITH ('connector'='upsert-kafka',
             'topic'='{name}', 'key.format'='json', 'value.format'='json', 'value.fields-include'='EXCEPT_KEY');"
        ),
    })
}
