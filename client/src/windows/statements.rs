//! Renders an aggregation as two statements in the ksqlDB dialect: a stream over the source topic,
//! and the table that aggregates it.
//!
//! The text identifies a pipeline: [`Pipelines::create`](super::Pipelines::create) compares it with
//! what the broker has stored. So the text of an existing aggregation must never change, or
//! applications would no longer recognize their pipelines after an upgrade of this crate.

use std::time::Duration;

use super::aggregation::{Emit, Spec, TimeFormat, WindowKind};
use super::field::{Aggregate, Column, Function, Literal, Location, Predicate};
use super::quote::{identifier, literal, milliseconds, string, timestamp};
use super::schema::{Names, Schema};
use crate::{Error, Start};

/// The nesting limit of conditions. The broker allows twice as many parentheses.
const CONDITION_DEPTH_MAX: usize = 45;

/// How many hopping windows one record may be in. The broker emits a result for each.
const WINDOWS_PER_RECORD_MAX: u128 = 100_000;

/// What is appended to a pipeline's name to name each of its topics.
pub(super) const TOPIC_SUFFIXES: [&str; 4] = ["", "-late", "-rejected", "-partials"];

/// Kafka's limit on the length of a topic's name, less the longest suffix.
const NAME_LENGTH_MAX: usize = 240;

/// The name of the stream that the pipeline `name` reads.
pub(super) fn source_name(name: &str) -> String {
    format!("{name}-source")
}

/// The statements of an aggregation, and what is needed to read its results.
#[derive(Debug, Clone)]
pub(super) struct Statements {
    pub(super) name: String,
    pub(super) source_topic: String,
    pub(super) create_source: String,
    pub(super) create_table: String,
    /// The names of the key's fields in the results. Empty if the aggregation has no key.
    pub(super) key_names: Vec<String>,
    pub(super) aggregate_names: Vec<String>,
    /// Whether a result can be replaced by one with other bounds, as when two sessions merge.
    pub(super) retracts_results: bool,
}

impl Statements {
    pub(super) fn render(spec: &Spec, name: &str) -> Result<Statements, Error> {
        let invalid = |reason: &str| Err(Error::Invalid(format!("the aggregation {name:?} {reason}")));
        let Some(window) = &spec.window else { return invalid("has no window: call `window`") };
        if spec.aggregates.is_empty() {
            return invalid("has no aggregate: call `aggregate`");
        }
        let is_valid_char = |char: char| char.is_ascii_alphanumeric() || ".-_".contains(char);
        if !(1..=NAME_LENGTH_MAX).contains(&name.len()) || !name.chars().all(is_valid_char) {
            return invalid(&format!("needs a name of 1 to {NAME_LENGTH_MAX} ASCII letters, digits, '.', '-' or '_'"));
        }
        if let WindowKind::Hopping { size, advance } = window.0
            && size.as_millis() / advance.as_millis().max(1) > WINDOWS_PER_RECORD_MAX
        {
            return invalid(&format!(
                "puts each record in over {WINDOWS_PER_RECORD_MAX} windows: increase the advance"
            ));
        }
        if spec.topic.strip_prefix(name).is_some_and(|suffix| TOPIC_SUFFIXES.contains(&suffix)) {
            return invalid("would write to the topic that it reads: give the output another name");
        }
        let mut schema = Schema::new(&used_columns(spec)?)?;
        let source_options = source_options(spec, &mut schema)?;

        let (mut result_names, mut select) = (Names::default(), Vec::new());
        for (aggregate_name, aggregate) in &spec.aggregates {
            if !result_names.claim(aggregate_name) {
                return invalid(&format!(
                    "cannot have an aggregate named {aggregate_name:?}: another aggregate or a window's bound has that name"
                ));
            }
            select.push(format!("{} AS {}", render_aggregate(aggregate, &schema)?, identifier(aggregate_name)));
        }
        let mut group_by: Vec<String> = spec.key.iter().map(|column| schema.reference(column)).collect();
        if (1..group_by.len()).any(|index| group_by[..index].contains(&group_by[index])) {
            return invalid("has the same field twice in its key");
        }
        let mut key_names: Vec<String> =
            spec.key.iter().map(|column| result_names.allocate(&preferred_key_name(column))).collect();
        if spec.key.is_empty() {
            // A window needs GROUP BY.
            group_by.push(identifier(&schema.add_computed("all", "0")));
            key_names.push(result_names.allocate("all"));
        }
        let keys = group_by.iter().zip(&key_names).map(|(column, name)| format!("{column} AS {}", identifier(name)));
        let select = keys.chain(select).collect::<Vec<_>>().join(", ");
        key_names.truncate(spec.key.len());

        let filter = match &spec.filter {
            Some(filter) => format!(" WHERE {}", render_predicate(&filter.0, &schema)?),
            None => String::new(),
        };
        let emit = match spec.emit {
            Emit::Final => "FINAL",
            Emit::OnTime => "ON TIME",
            Emit::Changes => "CHANGES",
        };
        let start = match spec.start {
            Start::Earliest => "EARLIEST".to_owned(),
            Start::Latest => "LATEST".to_owned(),
            Start::Timestamp(ms) => timestamp(ms)?,
            Start::Offset(_) | Start::Last(_) => return invalid("can start only at Earliest, Latest or a Timestamp"),
        };
        let (source, table) = (identifier(&source_name(name)), identifier(name));
        Ok(Statements {
            name: name.to_owned(),
            source_topic: spec.topic.clone(),
            create_source: format!(
                "CREATE STREAM IF NOT EXISTS {source} ({}) WITH ({source_options});",
                schema.render()
            ),
            create_table: format!(
                "CREATE TABLE IF NOT EXISTS {table} AS SELECT {select} FROM {source} WINDOW {}{filter} GROUP BY {} \
                 EMIT {emit} START FROM {start};",
                render_window(&window.0, spec)?,
                group_by.join(", "),
            ),
            key_names,
            aggregate_names: spec.aggregates.iter().map(|(name, _)| name.clone()).collect(),
            retracts_results: matches!(window.0, WindowKind::Session { .. }) && spec.emit != Emit::Final,
        })
    }
}

fn preferred_key_name(column: &Column) -> String {
    match &column.location {
        Location::RecordKey => "key".to_owned(),
        Location::Value(path) => path.join("_"),
    }
}

/// Every field that the aggregation reads. Also checks the nesting of its conditions, which bounds
/// the recursion of [`render_predicate`].
fn used_columns(spec: &Spec) -> Result<Vec<&Column>, Error> {
    let aggregates = || spec.aggregates.iter().map(|(_, aggregate)| aggregate);
    let mut columns: Vec<&Column> = spec.key.iter().collect();
    columns.extend(spec.event_time.iter().map(|event_time| &event_time.column));
    columns.extend(aggregates().filter_map(|aggregate| aggregate.argument.as_ref()));
    let filters = aggregates().filter_map(|aggregate| aggregate.filter.as_ref()).chain(&spec.filter);
    let mut pending: Vec<(&Predicate, usize)> = filters.map(|filter| (&filter.0, 0)).collect();
    while let Some((predicate, depth)) = pending.pop() {
        if depth > CONDITION_DEPTH_MAX {
            return Err(Error::Invalid(format!("a condition is nested more than {CONDITION_DEPTH_MAX} levels deep")));
        }
        match predicate {
            Predicate::Compare(column, ..)
            | Predicate::In(column, _)
            | Predicate::IsNull(column)
            | Predicate::StartsWith(column, _)
            | Predicate::Contains(column, _) => columns.push(column),
            Predicate::All(operands) | Predicate::Any(operands) => {
                pending.extend(operands.iter().map(|operand| (operand, depth + 1)));
            }
            Predicate::Not(operand) => pending.push((operand, depth + 1)),
        }
    }
    Ok(columns)
}

fn source_options(spec: &Spec, schema: &mut Schema) -> Result<String, Error> {
    let mut options = vec![format!("kafka_topic={}", string(&spec.topic)), "value_format='JSON'".to_owned()];
    if let Some(event_time) = &spec.event_time {
        let mut time = schema.reference(&event_time.column);
        if matches!(event_time.format, TimeFormat::Rfc3339) {
            time = format!("CAST({time} AS TIMESTAMP)");
        }
        options.push(format!("timestamp={}", string(&schema.add_computed("event_time", &time))));
        if let TimeFormat::Pattern(pattern) = &event_time.format {
            options.push(format!("timestamp_format={}", string(pattern)));
        }
    }
    if spec.has_unordered_history {
        options.push("history='unordered'".to_owned());
    }
    match spec.idle_timeout {
        Some(Some(timeout)) => options.push(format!("idle='{} ms'", positive("the idle timeout", timeout)?)),
        Some(None) => options.push("idle='never'".to_owned()),
        None => {}
    }
    Ok(options.join(", "))
}

fn positive(what: &str, duration: Duration) -> Result<i64, Error> {
    if duration.is_zero() {
        return Err(Error::Invalid(format!("{what} must be above zero")));
    }
    milliseconds(what, duration)
}

fn render_window(window: &WindowKind, spec: &Spec) -> Result<String, Error> {
    let start = match window {
        WindowKind::Tumbling { size } => {
            format!("TUMBLING (SIZE {} MILLISECONDS", positive("the window's size", *size)?)
        }
        WindowKind::Hopping { size, advance } => format!(
            "HOPPING (SIZE {} MILLISECONDS, ADVANCE BY {} MILLISECONDS",
            positive("the window's size", *size)?,
            positive("the window's advance", *advance)?
        ),
        WindowKind::Session { gap } => format!("SESSION ({} MILLISECONDS", positive("the session's gap", *gap)?),
        WindowKind::Calendar { unit, time_zone } => format!("TUMBLING (SIZE 1 {unit}, TIME ZONE {}", string(time_zone)),
    };
    let retention = match spec.retention {
        Some(retention) => format!(", RETENTION {} MILLISECONDS", positive("the retention", retention)?),
        None => String::new(),
    };
    Ok(format!("{start}, GRACE PERIOD {} MILLISECONDS{retention})", milliseconds("the grace period", spec.grace)?))
}

fn render_aggregate(aggregate: &Aggregate, schema: &Schema) -> Result<String, Error> {
    let argument = aggregate.argument.as_ref().map_or_else(|| "*".to_owned(), |column| schema.reference(column));
    let filter = match &aggregate.filter {
        Some(filter) => format!(" FILTER (WHERE {})", render_predicate(&filter.0, schema)?),
        None => String::new(),
    };
    Ok(match aggregate.function {
        Function::Named(name) => format!("{name}({argument}){filter}"),
        // In this dialect, the mean of no values would be 0.
        Function::Average => format!("CASE WHEN COUNT({argument}){filter} > 0 THEN AVG({argument}){filter} END"),
        Function::Quantile(quantile) if (0.0..=1.0).contains(&quantile) => {
            format!("APPROX_PERCENTILE({argument}, {}){filter}", literal(&Literal::Double(quantile))?)
        }
        Function::Quantile(quantile) => {
            return Err(Error::Invalid(format!("the quantile {quantile} is not between 0 and 1")));
        }
    })
}

fn render_predicate(predicate: &Predicate, schema: &Schema) -> Result<String, Error> {
    let join = |operands: &[Predicate], operator: &str| {
        let operands: Result<Vec<_>, _> = operands.iter().map(|operand| render_predicate(operand, schema)).collect();
        Ok::<_, Error>(format!("({})", operands?.join(operator)))
    };
    Ok(match predicate {
        Predicate::Compare(column, operator, value) => {
            format!("{} {operator} {}", schema.reference(column), literal(value)?)
        }
        Predicate::In(_, values) if values.is_empty() => "false".to_owned(),
        // The null checks keep every condition true or false, never null.
        Predicate::In(column, values) => {
            let values: Result<Vec<_>, _> = values.iter().map(literal).collect();
            let column = schema.reference(column);
            format!("({column} IS NOT NULL AND {column} IN ({}))", values?.join(", "))
        }
        Predicate::IsNull(column) => format!("{} IS NULL", schema.reference(column)),
        Predicate::StartsWith(column, prefix) => {
            let column = schema.reference(column);
            format!("({column} IS NOT NULL AND STARTS_WITH({column}, {}))", string(prefix))
        }
        Predicate::Contains(column, text) if text.is_empty() => format!("{} IS NOT NULL", schema.reference(column)),
        Predicate::Contains(column, text) => format!("INSTR({}, {}) > 0", schema.reference(column), string(text)),
        Predicate::All(operands) => join(operands, " AND ")?,
        Predicate::Any(operands) => join(operands, " OR ")?,
        Predicate::Not(operand) => format!("NOT ({})", render_predicate(operand, schema)?),
    })
}
