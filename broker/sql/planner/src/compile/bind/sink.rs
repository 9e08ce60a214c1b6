//! Ends a graph with the node that writes its results to a topic.

use super::Binder;
use super::calc::{NULL, and_all, boolean, is_null, not, uses_column};
use super::relation::{Record, Relation, Selection, column_of};
use crate::compile::catalog::{Definition, Dialect, SourceKind};
use crate::compile::output::{key_format_in_ksql, key_format_of, output_of};
use crate::notice::{Code, Notice};
use crate::sql::{Error, Query};
use leat_plan::graph::{Calc, NodeId, NodeKind, Sink, SinkField, SinkKey};
use leat_plan::{Encoding, Field, Format, Output, ProtobufNulls};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// Whether a flat projection of this source handles each record on its own; see `Binder::new`.
/// `is_stream` says that the results are appended to a stream.
pub(super) fn copies_records(query: &Query, source: &Definition, is_stream: bool) -> bool {
    source.view.is_none()
        && !source.has_change_events()
        && query.limit.is_none()
        && !super::temporal_filter::filters_by_clock(query)
        && match source.kind {
            SourceKind::Table => is_stream,
            SourceKind::Stream => {
                source.dialect == Dialect::Ksql && query.select.selection.is_none() && !super::check::has_unnest(query)
            }
        }
}

/// Whether a format writes a null field as 0 or the empty string.
pub(super) fn writes_null_as_default(format: Format) -> bool {
    format
        .schema_format()
        .is_some_and(|it| it.encoding == Encoding::Protobuf && it.protobuf_nulls == ProtobufNulls::Default)
}

/// Whether readers of the output find a row that has a null in this key.
pub(super) fn holds_null_key(output: &Output, key: &[Field]) -> bool {
    let is_record = matches!(output.key_format, Format::Json | Format::Schema(_)) && !output.unwrapped.key;
    let has_null = !writes_null_as_default(output.key_format) && (key.len() != 1 || is_record);
    has_null || key.is_empty() || output.schemas.envelope.is_some()
}

impl Selection {
    /// The position of the field that is the event time, among those of the key and the value.
    pub(super) fn time_field(&self) -> Option<usize> {
        let mut fields = self.fields.key.iter().chain(&self.fields.value);
        fields.position(|field| self.relation.time.is_event_time(&field.expr))
    }
}

impl Binder<'_> {
    /// An output in the formats of the first source, still without a name and a topic.
    pub(super) fn default_output(&self, selection: &Selection) -> Output {
        let Selection { relation, fields, .. } = selection;
        let source = self.source(relation);
        let key_format = relation.record.key_format.unwrap_or_else(|| key_format_of(source, &fields.key));
        let rules = self.session.declared_rules(source.dialect);
        let Record { is_windowed, key_window, join_key, .. } = &relation.record;
        let mut output = output_of(source, (&fields.key, &fields.value), *is_windowed, key_format, rules, self.context);
        if rules.has_ksql_records && (!is_windowed || key_window.is_some()) {
            let joined = join_key.as_ref().and_then(|key| key.format.or(relation.record.key_format));
            let format = match joined.unwrap_or(source.key_format) {
                Format::None if !fields.key.is_empty() => self.session.default_key_format().unwrap_or(Format::None),
                format => format,
            };
            let key = &fields.key[..key_window.map_or(fields.key.len(), |window| window.key_columns)];
            (output.key_format, output.key_window) = (key_format_in_ksql(format, key, false), *key_window);
        }
        output
    }

    /// Prepares results for a topic or a client that cannot take rows back. Returns whether they
    /// are append-only now.
    pub(super) fn make_stream(&mut self, relation: &mut Relation) -> Result<bool, Error> {
        if relation.upsert_key.is_some() && self.is_flat {
            self.drop_deletions(relation)?;
        } else if matches!(relation.window_results, Some(super::relation::WindowResults::Table(_))) {
            self.read_final_results(relation)?;
        }
        Ok(self.is_append_only(relation))
    }

    /// A record without a key is no row of a table, so a null key is written as the field of an
    /// object or record, or not at all.
    pub(super) fn require_record_key(&mut self, selection: &mut Selection, output: &Output) -> Result<(), Error> {
        let Selection { relation, fields, .. } = selection;
        relation.record.omits_null_key = false;
        if holds_null_key(output, &fields.key) {
            return Ok(());
        }
        let names = fields.key.iter().map(|key| key.name.as_str()).collect::<Vec<_>>().join("' or '");
        self.notice(Notice::new(
            Code::RejectedRows,
            format!("Rows whose key '{names}' is null are dropped, because its format has no null."),
        ));
        self.filter(relation, fields.key.iter().map(|key| not(is_null(key.expr.clone()))).collect())
    }

    /// Adds the sink.
    pub(super) fn write(&mut self, selection: Selection, mut output: Output) -> Result<(), Error> {
        let time_field = selection.time_field();
        let Selection { mut relation, fields, .. } = selection;
        let (mut key, mut value) = (fields.key, fields.value);
        // A change event has the row that is deleted.
        if !keeps_upsert_key(&relation, &key) || output.schemas.envelope.is_some() {
            relation = self.normalize(relation)?;
        } else if relation.upsert_key.is_some() && self.session.corrections().reconciles_tables {
            // The values of a row that `WHERE` drops must not reach the internal topic.
            if let Some(deleted) = relation.deleted {
                for field in &mut value {
                    field.expr = Expr::Case(vec![(Expr::Column(deleted), NULL)], field.expr.clone().into());
                }
            }
            // Only before the exchange can a failing row be rejected with its record.
            let columns = self.append(&mut relation, &value)?;
            value.iter_mut().zip(columns).for_each(|(field, column)| field.expr = Expr::Column(column));
            relation = self.reconcile(relation)?;
        }
        self.compute_tombstone_key(&mut relation, &mut key)?;
        let key_count = key.len();
        let is_changing = !self.is_append_only(&relation);
        let Relation { record, time, deleted, .. } = &relation;
        let all_null = and_all(key.iter().map(|field| is_null(field.expr.clone())).collect());
        let has_key = all_null.filter(|_| record.omits_null_key && !is_changing).map(|all_null| Field {
            name: "has_key".to_owned(),
            data_type: Type::Boolean,
            expr: Expr::Case(vec![(all_null, NULL)], boolean(true).into()),
        });
        let micros_time = time_field.and_then(|field| key.iter().chain(&value).nth(field));
        let micros_time_ms = match micros_time {
            Some(Field { data_type: Type::TimestampMicros, expr: Expr::Column(column), .. }) => {
                Some(time.in_millis(*column))
            }
            _ => None,
        };
        // A value that is in the key too is carried once.
        let mut all: Vec<Field> = Vec::new();
        let mut add = |field: Option<Field>| {
            let field = field?;
            let existing = all.iter().position(|it| it.expr == field.expr && it.data_type == field.data_type);
            all.extend(existing.is_none().then_some(field));
            Some(existing.unwrap_or(all.len() - 1))
        };
        let sink_field = |field: Field| Some(SinkField { name: field.name.clone(), column: add(Some(field))? });
        let sink_fields: Vec<SinkField> = key.into_iter().chain(value).filter_map(sink_field).collect();
        let column = |column: Option<usize>| column.map(|column| self.field(&relation, column));
        let key = match (add(column(record.source_key)), add(has_key)) {
            (Some(source_key), _) if key_count == 0 => SinkKey::Raw(source_key),
            _ if key_count == 0 && output.schemas.envelope.is_some() => SinkKey::None,
            _ if key_count == 0 && !is_changing && !record.is_key_unique => SinkKey::None,
            (source_key, has_key) => SinkKey::Fields {
                fields: sink_fields[..key_count].to_vec(),
                unless_null: source_key.or(has_key),
                is_windowed: record.is_windowed || output.key_window.is_some(),
            },
        };
        // The time of a change is its row's time, unless the row has several or was held back.
        let is_explicit = !is_changing && deleted.is_none() && (time.is_delayed || !time.windows.is_empty());
        let time_field = match micros_time_ms {
            Some(ms) if is_explicit => add(column(Some(ms))),
            _ => time_field.map(|field| sink_fields[field].column),
        };
        let timestamp = if is_explicit { time_field.or_else(|| add(column(time.row))) } else { None };
        let mut result_time = output.time.take();
        result_time.iter_mut().for_each(|time| time.map_columns(&|field| sink_fields[field].column));
        let mut sink = Sink {
            key,
            value: sink_fields[key_count..].to_vec(),
            deleted: add(column(*deleted)),
            headers: add(column(record.headers)),
            is_final: add(column(record.is_final)),
            timestamp,
            column_types: None,
            forwards_watermark: time.row.is_some() && result_time.is_none(),
            output,
        };
        let mut node = self.project(relation, &all)?;
        if let Some(time) = result_time {
            (node, sink.timestamp) =
                self.add_result_time(node, time, sink.deleted).map(|(node, it)| (node, Some(it)))?;
        }
        self.add(NodeKind::Sink(Box::new(sink)), vec![node], Vec::new()).map(drop)
    }

    /// Computes the time that the option `timestamp` names. Returns the node and the time's column.
    fn add_result_time(
        &mut self,
        node: NodeId,
        mut time: Expr,
        deleted: Option<usize>,
    ) -> Result<(NodeId, usize), Error> {
        if let Expr::Column(column) = time {
            return Ok((node, column));
        }
        // Without a record to reject, a result with an invalid time keeps that of its row.
        if self.is_shuffled() {
            time = Expr::OrNull(time.into());
        }
        if let Some(deleted) = deleted {
            time = Expr::Case(vec![(Expr::Column(deleted), NULL)], time.into());
        }
        let (mut columns, column) = (self.columns(node).to_vec(), self.width(node));
        let projection = (0..column).map(Expr::Column).chain([time]).collect();
        columns.push(("timestamp".to_owned(), Type::BigInt));
        Ok((self.add(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![node], columns)?, column))
    }

    /// Whether rows leave the partition of their record.
    pub(super) fn is_shuffled(&self) -> bool {
        let is_local = |kind: &NodeKind| {
            matches!(kind, NodeKind::Scan(_) | NodeKind::Calc(_) | NodeKind::Unnest(_) | NodeKind::Window(_))
        };
        !self.graph.nodes.iter().all(|node| is_local(&node.kind))
    }

    /// A forwarded tombstone has the fields of the new key that depend only on its own key.
    fn compute_tombstone_key(&mut self, relation: &mut Relation, key: &mut [Field]) -> Result<(), Error> {
        let source_key = self.source(relation).key_fields();
        let is_other = |column| !source_key.iter().any(|field| field.expr == Expr::Column(column));
        let Some(deleted) = relation.deleted.take() else { return Ok(()) };
        for field in key {
            if uses_column(&field.expr, is_other) {
                field.expr = Expr::Case(vec![(Expr::Column(deleted), NULL)], field.expr.clone().into());
            } else {
                field.expr = Expr::Column(self.append(relation, std::slice::from_ref(field))?[0]);
            }
        }
        relation.deleted = Some(deleted);
        Ok(())
    }
}

/// Whether a table's upserts identify the same rows in the sink, so that no row needs to be stored.
fn keeps_upsert_key(relation: &Relation, key: &[Field]) -> bool {
    let Some(upsert_key) = &relation.upsert_key else { return true };
    let columns: Option<Vec<usize>> = match key {
        [] => relation.record.source_key.map(|column| vec![column]),
        _ => key.iter().map(|field| column_of(&field.expr)).collect(),
    };
    columns.is_some_and(|columns| {
        columns.iter().all(|it| upsert_key.contains(it)) && upsert_key.iter().all(|it| columns.contains(it))
    })
}
