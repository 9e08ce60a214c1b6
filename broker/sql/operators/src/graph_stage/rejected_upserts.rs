//! In a batch query, holds back the rejected records of a table until all its partitions are read. One
//! that a later record of its key supersedes is no row of the table, and is not reported.
//!
//! ```text
//!   key     a tag, then the key of the row, or that of the record if the former is unreadable
//!   value   its offset, its timestamp, then the reason
//! ```

use std::borrow::Cow;

use leat_formats::row_decoder::RowDecoder;
use leat_plan::Source;
use leat_plan::graph::{Graph, JoinMode, NodeId, NodeKind};
use leat_protocol::records::RecordRef;
use leat_rows::Batch;
use leat_rows::codec::{Reader, put_int};
use leat_state::{Entries, Group, Store};
use leat_values::expr::{EvalError, Expr};
use leat_values::value::Value;

use super::{GraphStage, Input};
use crate::failure::class_headers;
use crate::operators::Version;
use crate::stage::{Emission, StageError, Target, header};

const RECORDS: Group<'static> = Group { table: u32::MAX - 1, key: &[] };

/// The tags of the keys.
const ROW_KEY: u8 = 0;
const RECORD_KEY: u8 = 1;

/// How many records are reported at once.
const PAGE_LEN: usize = 256;

/// An operator that has the latest upsert of each key, from all partitions.
#[derive(Debug)]
struct TableOperator {
    node: NodeId,
    scan_arity: usize,
    /// What turns a row of the scan into one of its input, and its key there.
    projections: Vec<Vec<Expr>>,
    key: Vec<usize>,
}

impl TableOperator {
    /// `None` unless the query needs only the latest record of each key of a scan.
    fn of(graph: &Graph, scan: NodeId) -> Option<TableOperator> {
        let scan_arity = graph.nodes[scan].columns.len();
        let (mut pending, mut table) = (vec![(scan, Vec::<Vec<Expr>>::new())], None);
        while let Some((id, projections)) = pending.pop() {
            for (node, port) in graph.consumers(id) {
                let mut projections = projections.clone();
                match &graph.nodes[node].kind {
                    NodeKind::Calc(calc) => {
                        projections.push(calc.projection.clone());
                        pending.push((node, projections));
                    }
                    NodeKind::Exchange(_) => pending.push((node, projections)),
                    NodeKind::Changelog(changelog) if changelog.emits_at_end => {
                        table = Some(TableOperator { node, scan_arity, projections, key: changelog.key.clone() });
                    }
                    NodeKind::Normalize(normalize) => {
                        table = Some(TableOperator { node, scan_arity, projections, key: normalize.key.clone() });
                    }
                    NodeKind::Join(join) if port == 1 && matches!(join.mode, JoinMode::Lookup(_)) => {
                        table =
                            table.or(Some(TableOperator { node, scan_arity, projections, key: join.keys[1].clone() }));
                    }
                    _ => return None,
                }
            }
        }
        table
    }

    /// The tagged key of a row of the source, whose other columns do not matter.
    fn key_of(&self, mut row: Vec<Value>) -> Vec<u8> {
        row.resize(self.scan_arity, Value::Null);
        for projection in &self.projections {
            row = projection.iter().map(|expr| expr.eval(&row).map_or(Value::Null, Cow::into_owned)).collect();
        }
        let (mut batch, mut key) = (Batch::new(row.len()), Vec::new());
        row.iter().for_each(|value| batch.push_value(value));
        batch.pending().key(&self.key, &mut key);
        tagged(ROW_KEY, &key)
    }
}

fn tagged(tag: u8, key: &[u8]) -> Vec<u8> {
    [&[tag][..], key].concat()
}

#[derive(Debug)]
pub(super) struct RejectedUpserts {
    has_records: bool,
    table: TableOperator,
    has_events: bool,
    /// Where reporting continues.
    next_key: Vec<u8>,
}

impl RejectedUpserts {
    /// `None` if every rejected record of a scan is reported.
    pub(super) fn new(graph: &Graph, scan: NodeId, source: &Source) -> Option<RejectedUpserts> {
        source.deletion_column().filter(|_| graph.is_batch)?;
        let (table, has_events) = (TableOperator::of(graph, scan)?, source.schemas.envelope.is_some());
        Some(RejectedUpserts { has_records: false, table, has_events, next_key: Vec::new() })
    }

    pub(super) fn has_records(&self) -> bool {
        self.has_records
    }

    /// The tagged keys of the rows that a record writes or deletes. The last one is that of its new row.
    fn row_keys(&self, record: &RecordRef<'_>, decoder: &mut RowDecoder) -> Vec<Vec<u8>> {
        if self.has_events {
            let change = decoder.decode_change_as_deletions(record, record.timestamp);
            return change.deleted.into_iter().chain(change.added).map(|row| self.table.key_of(row)).collect();
        }
        let mut deletion = Batch::new(self.table.scan_arity);
        if decoder.decode(&RecordRef { value: None, ..*record }, record.timestamp, &mut deletion).is_err() {
            return Vec::new();
        }
        deletion.push_int(record.timestamp);
        vec![self.table.key_of((0..self.table.scan_arity).map(|column| deletion.pending().value(column)).collect())]
    }

    /// Forgets the earlier records of this one's keys.
    pub(super) fn supersede(
        &self,
        record: &RecordRef<'_>,
        decoder: &mut RowDecoder,
        store: &mut Store,
    ) -> Result<(), StageError> {
        if self.has_records {
            let row_keys = self.row_keys(record, decoder);
            // The tombstone after a change event is ignored unless it has the primary key.
            let record_key = record.key.filter(|_| record.value.is_some() || !self.has_events || !row_keys.is_empty());
            for key in row_keys.into_iter().chain(record_key.map(|it| tagged(RECORD_KEY, it))) {
                store.delete(RECORDS, &key)?;
            }
        }
        Ok(())
    }

    /// Returns false if the record is no upsert, and has to be reported at once.
    pub(super) fn hold(
        &mut self,
        record: &RecordRef<'_>,
        reason: &EvalError,
        decoder: &mut RowDecoder,
        store: &mut Store,
    ) -> Result<bool, StageError> {
        let key = self.row_keys(record, decoder).pop().or_else(|| record.key.map(|it| tagged(RECORD_KEY, it)));
        let Some(key) = key.filter(|_| record.value.is_some()) else { return Ok(false) };
        let mut value = Vec::new();
        put_int(&mut value, record.offset);
        put_int(&mut value, record.timestamp);
        value.extend(reason.encode());
        store.put(RECORDS, &key, &value)?;
        self.has_records = true;
        Ok(true)
    }
}

impl GraphStage {
    /// The scan of a source stage that holds back its rejected records.
    pub(crate) fn table_scan(&self) -> Option<NodeId> {
        let Input::Scan(scan) = &self.input else { return None };
        scan.outcomes.held.is_some().then_some(scan.node)
    }

    /// Reports the next records, without their values. Returns false if none were left. The exchange
    /// stages must have the rows of all partitions.
    pub(crate) fn report_rejected_upserts(
        &mut self,
        exchanges: &mut [GraphStage],
        out: &mut Vec<Emission>,
    ) -> Result<bool, StageError> {
        let Input::Scan(scan) = &mut self.input else { return Ok(false) };
        let (partition, topic, mut page) = (scan.partition, scan.topic().to_owned(), Entries::default());
        let Some(held) = &mut scan.outcomes.held else { return Ok(false) };
        self.store.scan(RECORDS, &held.next_key, PAGE_LEN, &mut page)?;
        for (key, value) in page.iter() {
            held.next_key = [key, &[0]].concat();
            let mut reader = Reader::new(value);
            let (offset, time) = (reader.int()?, reader.int()?);
            if let [ROW_KEY, row_key @ ..] = key
                && let Some(latest) = latest_upsert(exchanges, held.table.node, row_key)?
                && latest.partition != i64::from(partition)
                && (latest.time, latest.partition) > (time, i64::from(partition))
            {
                continue;
            }
            let EvalError(reason, class) = EvalError::decode(reader.take(reader.remaining())?);
            let mut headers = vec![
                header("leat.reason", reason),
                header("leat.topic", topic.as_str()),
                header("leat.partition", partition),
                header("leat.offset", offset),
            ];
            headers.extend(class_headers(&class));
            out.push(Emission { target: Target::Rejected, timestamp: 0, key: None, value: Some(Vec::new()), headers });
        }
        Ok(!page.is_empty())
    }
}

fn latest_upsert(stages: &mut [GraphStage], node: NodeId, key: &[u8]) -> Result<Option<Version>, StageError> {
    for stage in stages {
        let vertex = stage.dataflow.vertices.iter_mut().find(|vertex| vertex.node == node);
        if let Some(operator) = vertex.and_then(|vertex| vertex.operator.as_mut()) {
            return operator.latest_upsert(&mut stage.store, key);
        }
    }
    Ok(None)
}
