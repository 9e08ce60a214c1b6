//! Writes the changes of one table. Their fields are found by the description that precedes them in the
//! stream, since the catalog may be ahead of a backlog.

use leat_connector_api::Table;
use leat_values::postgres::PgType;

use super::capture::{self, Capture};
use super::event::{Buffers, EventWriter};
use super::json::Converter;
use super::pgoutput::{Change, Relation, Transaction};
use super::snapshot;
use super::task::{Exit, Result, Task};
use crate::postgres::types::Attribute;

/// Why changes cannot be written.
#[derive(Clone, Copy)]
enum Obstacle {
    /// They lack a column, or PostgreSQL has not described them.
    Columns,
    Identity,
}

pub(super) struct Decoder<'a> {
    /// The index of the table.
    table: usize,
    /// `None` if the table gets a snapshot next, or stops. Then a missing column is null, and a change that cannot be
    /// written is skipped.
    capture: Option<Capture>,
    /// With the number of fields in a change. An error matters only for changes after the snapshot.
    writer: std::result::Result<(EventWriter<'a>, usize), Obstacle>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(table: usize, capture: Option<Capture>) -> Decoder<'a> {
        Decoder { table, capture, writer: Err(Obstacle::Columns) }
    }

    /// Sets the layout of the changes that follow.
    pub(super) async fn describe(&mut self, task: &mut Task<'a>, relation: &Relation<'_>) -> Result<()> {
        let has = |it: &Attribute| relation.columns.contains(&(it.name.as_bytes(), it.type_oid, it.type_modifier));
        // PostgreSQL repeats the layout after any DDL, which may have dropped the key, and for each partition.
        let is_repeated = self.writer.is_ok();
        let is_outdated = |it: &&mut Capture| (is_repeated && it.relation.kind == 'r') || !it.present().all(has);
        if let Some(capture) = self.capture.as_mut().filter(is_outdated) {
            *capture = task.inspect(self.table).await?;
        }
        self.writer = self.new_writer(task, relation).map(|writer| (writer, relation.columns.len()));
        Ok(())
    }

    fn new_writer(&self, task: &Task<'a>, relation: &Relation<'_>) -> std::result::Result<EventWriter<'a>, Obstacle> {
        if !relation.has_full_identity {
            return Err(Obstacle::Identity);
        }
        let (tables, mut columns) = (task.tables, Vec::new());
        let table = &tables[self.table];
        for (index, column) in table.columns.iter().enumerate() {
            // The changes from before a rename or a drop have the column's own name.
            let source_name = capture::source_name(table, column);
            let is_dropped = || self.capture.as_ref().is_some_and(|it| it.relation.position(&column.name).is_none());
            let names = [source_name, &column.name];
            let field =
                names.iter().filter(|_| !source_name.is_empty() || is_dropped()).find_map(|it| field(relation, it));
            let attribute = self.capture.as_ref().filter(|capture| capture.attributes[index].is_some());
            if field.is_none() && (attribute.is_some() || table.primary_key.contains(&index)) {
                return Err(Obstacle::Columns);
            }
            let type_oid = field.map(|field| relation.columns[field].1);
            let converter = attribute.map(|capture| capture.converters[index].clone());
            columns.push((converter.unwrap_or_else(|| declared_converter(table, index, type_oid)), field));
        }
        let [schema, name] = [relation.schema, relation.name].map(String::from_utf8_lossy);
        let names = [&*task.config.database, &*schema, &*name];
        Ok(EventWriter::new(task.cx.reporter, (self.table, table), columns.into_iter(), names))
    }

    pub(super) async fn write(
        &mut self,
        task: &mut Task<'_>,
        (transaction, change): (Transaction, &Change<'_>),
        buffers: &mut Buffers,
    ) -> Result<()> {
        let table = self.table;
        let (writer, width) = match &mut self.writer {
            Ok((writer, width)) => (writer, *width),
            &mut Err(obstacle) => return self.skip(task, obstacle).await,
        };
        writer.begin(transaction, false);
        match change {
            Change::Insert(new) => writer.write(None, Some(new), buffers, task.output),
            Change::Delete(old) => writer.write(Some(old), None, buffers, task.output),
            // A partition with the default identity logs the old row only if the key has changed.
            Change::Update(old, new) if writer.is_whole(new) => {
                writer.write(Some(old.as_ref().unwrap_or(new)), Some(new), buffers, task.output);
            }
            Change::Update(..) => return self.skip(task, Obstacle::Identity).await,
            Change::Truncate if task.tables[table].primary_key.is_empty() => writer.write_truncation(task.output),
            // The position stays before this change until all keys are deleted.
            Change::Truncate => {
                task.commit().await?;
                task.output.begin_replacement(table).await?;
                task.output.delete_replaced(table).await?;
            }
            Change::Oversized { is_insert, start }
                if self.capture.as_ref().is_none_or(|it| *is_insert && width == it.present().count()) =>
            {
                snapshot::reject_oversized(task, table, None, start);
            }
            Change::Oversized { .. } => {
                return Err(Exit::Resync(table, format!("a change has exceeded {} bytes", task.cx.message_bytes_max)));
            }
        }
        Ok(())
    }

    async fn skip(&self, task: &mut Task<'_>, obstacle: Obstacle) -> Result<()> {
        let cause = match obstacle {
            Obstacle::Identity if self.capture.is_some() => {
                return Err(Exit::Stop(self.table, task.inspect(self.table).await?.identity_remedy(true)));
            }
            Obstacle::Columns if self.capture.is_some() => {
                return Err(Exit::Resync(self.table, "some changes have other columns than the table".to_owned()));
            }
            Obstacle::Identity => "PostgreSQL has not logged their whole rows",
            Obstacle::Columns => "they lack the key",
        };
        task.warn_of_skipped_changes(self.table, cause);
        Ok(())
    }
}

/// The index of the field with this name, or else of one that differs in case.
fn field(relation: &Relation<'_>, name: &str) -> Option<usize> {
    let names = || relation.columns.iter().map(|(name, ..)| *name);
    let similar = || names().position(|it| it.eq_ignore_ascii_case(name.as_bytes()));
    names().position(|it| it == name.as_bytes()).or_else(similar)
}

fn declared_converter(table: &Table, column: usize, type_oid: Option<u32>) -> Converter {
    let converter = Converter::new(&table.columns[column].data_type).unwrap_or(Converter::String);
    let base_type = type_oid.and_then(PgType::from_oid).map(|it| it.element().unwrap_or(it));
    if base_type == Some(PgType::BPCHAR) { converter.without_padding() } else { converter }
}
