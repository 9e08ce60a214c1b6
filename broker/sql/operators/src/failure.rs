//! The error of a batch query that would otherwise drop a row.

use crate::stage::{Emission, Target, header};
use leat_plan::graph::{FatalRows, Graph};
use leat_protocol::records::Header;
use leat_values::SqlState;
use leat_values::expr::{Diagnosis, ErrorClass, EvalError};
use leat_values::value::{Type, Value};

/// How many characters of a row or key an error shows.
const SHOWN_CHARS_MAX: usize = 300;

/// What the rows of groups, tables and joins without a key have besides their values.
const INTERNAL_FIELDS: [&str; 5] = [
    r#""window_start":null,"window_end":null,"#,
    r#","is_final":false"#,
    r#","deleted":false"#,
    r#","all_rows":true"#,
    r#""all_rows":true,"#,
];

/// The last header of a name. Earlier ones are those of the source record.
pub fn side_header<'a>(emission: &'a Emission, name: &str) -> Option<&'a str> {
    let header = emission.headers.iter().rfind(|header| &*header.key == name)?;
    str::from_utf8(header.value.as_deref()?).ok()
}

const STATE_HEADER: &str = "leat.sqlstate";
const DIAGNOSIS_HEADER: &str = "leat.diagnosis";

/// Whether the rejected rows go to a client's query. Those in topics have no [`class_headers`].
pub(super) fn reports_classes(graph: &Graph) -> bool {
    graph.sink().is_none()
}

/// The headers that [`side_state`] and [`side_diagnosis`] read.
pub(super) fn class_headers(class: &ErrorClass) -> [Header; 2] {
    [header(STATE_HEADER, class.state.code()), header(DIAGNOSIS_HEADER, class.diagnosis.encode())]
}

/// What has gone wrong with a row that a query has rejected.
pub fn side_diagnosis(emission: &Emission) -> Diagnosis {
    side_header(emission, DIAGNOSIS_HEADER).map(Diagnosis::decode).unwrap_or_default()
}

/// The SQLSTATE of a query that fails because of this side output.
pub fn side_state(emission: &Emission) -> SqlState {
    side_header(emission, STATE_HEADER).and_then(SqlState::from_code).unwrap_or(SqlState::DATA_EXCEPTION)
}

fn violates_cardinality(emission: &Emission) -> bool {
    side_state(emission) == SqlState::CARDINALITY_VIOLATION
}

/// The query's error, if this emission fails it.
pub fn query_failure(fatal_rows: FatalRows, emission: &Emission) -> Option<String> {
    match fatal_rows {
        FatalRows::CardinalityViolations if violates_cardinality(emission) => describe(emission),
        FatalRows::None | FatalRows::CardinalityViolations => None,
        FatalRows::All => describe(emission),
    }
}

/// The side output for the row of a key that a pull query rejects.
pub fn key_rejection(topic: &str, partition: i32, key: &[u8], EvalError(reason, class): EvalError) -> Emission {
    let mut headers =
        vec![header("leat.reason", reason), header("leat.topic", topic), header("leat.partition", partition)];
    headers.extend(class_headers(&class));
    Emission { target: Target::Rejected, timestamp: 0, key: Some(key.to_vec()), value: Some(Vec::new()), headers }
}

/// Names the cause, the row and the remedy of a side output. `None` for a result, and for a tombstone,
/// which has no row to lose.
fn describe(emission: &Emission) -> Option<String> {
    let header = |name: &str| side_header(emission, name);
    let reason = match emission.target {
        Target::Rejected => header("leat.reason")?,
        Target::Late => header("leat.reason").unwrap_or("the row is late"),
        Target::Merge(_) | Target::Output(_) => return None,
    };
    let value = emission.value.as_deref()?;
    let diagnosis = side_diagnosis(emission);
    let row = match (header("leat.topic").zip(header("leat.partition")), header("leat.offset")) {
        (Some((topic, partition)), Some(offset)) => format!("topic {topic}, partition {partition}, offset {offset}"),
        (Some((topic, partition)), None) => {
            format!("topic {topic}, partition {partition}, key {}", shown(emission.key.as_deref().unwrap_or_default()))
        }
        (None, _) => {
            let json = INTERNAL_FIELDS
                .iter()
                .fold(String::from_utf8_lossy(value).into_owned(), |json, field| json.replace(field, ""));
            // Internal values follow the key of the group, or the outer row of the subquery.
            let hides_aggregates = diagnosis == Diagnosis::AggregateOverflow || violates_cardinality(emission);
            match json.split_once(r#""aggregate_0":"#).filter(|_| hides_aggregates) {
                Some(("{", _)) => return Some(reason.to_owned()),
                Some((outer, _)) => format!("the row {}}}", shown(outer.trim_end_matches(',').as_bytes())),
                None => format!("the row {}", shown(json.as_bytes())),
            }
        }
    };
    let (reason, remedy) = match diagnosis {
        Diagnosis::TypeMismatch { column, mismatch } => (
            format!("column '{column}': {mismatch}"),
            "Declare the column as STRING (SHOW CREATE prints the statement to edit) and use TRY_CAST",
        ),
        Diagnosis::Unreadable => {
            (reason.to_owned(), "Declare a format and types that fit, and convert values with TRY_CAST")
        }
        Diagnosis::AggregateOverflow => return Some(format!("{reason} ({row})")),
        Diagnosis::Remedy { cause, remedy } => return Some(format!("{cause} ({row}); {remedy}")),
        Diagnosis::Expression => {
            (reason.to_owned(), "Use TRY_CAST or NULLIF to get null instead, exclude the row with WHERE")
        }
    };
    Some(format!("{reason} ({row}). {remedy}, or SET 'on.error' = 'skip' to leave out such rows"))
}

/// Omits the columns that repeat the name and value of an earlier one, and numbers those that repeat only a name.
pub(super) fn with_unique_names(columns: &[(String, Type)], values: &[Value]) -> (Vec<(String, Type)>, Vec<Value>) {
    let (mut unique, mut kept) = (Vec::<(String, Type)>::new(), Vec::new());
    for (index, ((name, data_type), value)) in columns.iter().zip(values).enumerate() {
        if columns[..index].iter().zip(values).any(|(column, other)| column.0 == *name && other == value) {
            continue;
        }
        let (mut label, mut number) = (name.clone(), 1);
        while unique.iter().chain(columns.iter().filter(|_| number > 1)).any(|column| column.0 == label) {
            number += 1;
            label = format!("{name}_{number}");
        }
        unique.push((label, data_type.clone()));
        kept.push(value.clone());
    }
    (unique, kept)
}

fn shown(bytes: &[u8]) -> String {
    match str::from_utf8(bytes).ok().filter(|text| !text.contains(char::is_control)) {
        Some(text) if let Some((end, _)) = text.char_indices().nth(SHOWN_CHARS_MAX) => format!("{}...", &text[..end]),
        Some(text) => text.to_owned(),
        None => bytes.iter().take(SHOWN_CHARS_MAX / 2).fold("0x".to_owned(), |hex, byte| format!("{hex}{byte:02x}")),
    }
}
