//! The table `leat_offsets`, in the schema of the target, with one row for each sink, a second
//! while some of its changes wait, and a third for its [foreign rows](super::foreign_rows).
//!
//! A row advances only by compare-and-set. Of two tasks that write the same records, one fails.

use std::collections::BTreeSet;

use leat_connector_api::{Change, Error, Position, Result, Table};

use super::foreign_rows::{ForeignRows, Replay};
use super::schema;
use crate::postgres::client::{Client, quote_identifier};
use crate::postgres::types::TableName;

/// Unlike an OID, a `regclass` still names its table after a dump has been restored.
const COLUMNS: &str = "(id uuid PRIMARY KEY, connector text NOT NULL, cluster_id text NOT NULL, \
    target regclass NOT NULL, resync_id numeric NOT NULL, positions jsonb NOT NULL, writer_id numeric NOT NULL, \
    files jsonb)";

const PRIVILEGES: &str = "
    SELECT bool_and(pg_catalog.has_table_privilege(pg_catalog.to_regclass($1), privilege)), current_user
    FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE']) privilege";

const HAS_POSITIONS: &str = "positions <> '[]'";

/// What the database contains of a sink's topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) cluster_id: String,
    pub(super) target_oid: u32,
    pub(super) resync_id: u64,
    /// The last record of each partition, stored as `[partition, offset, leader epoch]`.
    pub(super) positions: Vec<Position>,
    /// Of the run that has delivered those records, or 0.
    pub(super) writer_id: u64,
}

impl Checkpoint {
    pub(super) fn advance(&mut self, changes: &[Change]) {
        let runs = changes.chunk_by(|one, next| one.position.partition == next.position.partition);
        for last in runs.filter_map(<[Change]>::last) {
            match self.positions.iter_mut().find(|it| it.partition == last.position.partition) {
                Some(position) => *position = last.position,
                None => self.positions.push(last.position),
            }
        }
    }

    fn parameters(&self) -> [String; 5] {
        [
            self.cluster_id.clone(),
            self.target_oid.to_string(),
            self.resync_id.to_string(),
            encode(&self.positions),
            self.writer_id.to_string(),
        ]
    }
}

/// What is applied beyond a checkpoint that stays before waiting changes.
#[derive(Debug, Clone, Default)]
pub(super) struct Lead {
    pub(super) positions: Vec<Position>,
    /// The partition and the offset of each change up to there that is not applied.
    pub(super) waiting: BTreeSet<(i32, i64)>,
}

impl Lead {
    pub(super) fn has_applied(&self, (partition, offset): (i32, i64)) -> bool {
        has_reached(&self.positions, partition, offset) && !self.waiting.contains(&(partition, offset))
    }

    /// Follows a sink that has read up to `reached`, and has these waiting changes. Returns whether a lead remains.
    pub(super) fn update(&mut self, reached: &[Position], waiting: impl Iterator<Item = Position>) -> bool {
        self.waiting.retain(|&(partition, offset)| !has_reached(reached, partition, offset));
        self.waiting.extend(waiting.map(|it| (it.partition, it.offset)));
        self.positions.retain(|it| !has_reached(reached, it.partition, it.offset));
        let remains = !self.waiting.is_empty() || !self.positions.is_empty();
        let others = reached.iter().filter(|it| self.positions.iter().all(|ahead| ahead.partition != it.partition));
        let others = Vec::from_iter(others.filter(|_| remains).copied());
        self.positions.extend(others);
        remains
    }
}

pub(super) fn has_reached(positions: &[Position], partition: i32, offset: i64) -> bool {
    positions.iter().any(|it| it.partition == partition && it.offset >= offset)
}

/// Moves the positions forward to the others, and returns whether that has changed any.
pub(super) fn advance_to(positions: &mut Vec<Position>, others: &[Position]) -> bool {
    let ahead = Vec::from_iter(others.iter().filter(|it| !has_reached(positions, it.partition, it.offset)));
    positions.retain(|it| ahead.iter().all(|other| other.partition != it.partition));
    positions.extend(ahead.iter().copied());
    !ahead.is_empty()
}

fn encode(positions: &[Position]) -> String {
    let positions = positions.iter().map(|it| format!("[{},{},{}]", it.partition, it.offset, it.leader_epoch));
    format!("[{}]", Vec::from_iter(positions).join(","))
}

fn decode(text: &str) -> Option<Vec<Position>> {
    let positions = serde_json::from_str::<Vec<(i32, i64, i32)>>(text).ok()?.into_iter();
    Some(positions.map(|(partition, offset, leader_epoch)| Position { partition, offset, leader_epoch }).collect())
}

/// The rows of one sink.
pub(super) struct Offsets {
    name: TableName,
    id: String,
    lead_id: String,
    foreign_rows_id: String,
    connector: String,
}

impl Offsets {
    pub(super) fn new(schema: &str, table: &Table) -> Offsets {
        let name = TableName { schema: Some(schema.to_owned()), name: "leat_offsets".to_owned() };
        let lead_id = uuid::Uuid::from_u128(!table.id.as_u128()).to_string();
        let foreign_rows_id = uuid::Uuid::from_u128(table.id.as_u128() ^ 1).to_string();
        Offsets { name, id: table.id.to_string(), lead_id, foreign_rows_id, connector: table.name.clone() }
    }

    /// Checks the privileges, and returns whether the table exists.
    pub(super) async fn check(&self, client: &mut Client) -> Result<bool> {
        let name = self.name.to_string();
        let row = client.query(PRIVILEGES, &[&name]).await?.pop().unwrap_or_default();
        let grant = format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {name} TO {}", quote_identifier(row.text(1)));
        match row.get(0) {
            Some("t") => Ok(true),
            Some(_) => Err(Error::Fatal(format!(
                "the sink has no permission to store its position; run in PostgreSQL: {grant}"
            ))),
            None => match schema::check_creatable(client, &self.name).await {
                Err(Error::Fatal(cause)) => {
                    Err(Error::Fatal(format!("{cause}; or: CREATE TABLE {name} {COLUMNS}; {grant}")))
                }
                result => result.map(|_| false),
            },
        }
    }

    pub(super) async fn create_table(&self, client: &mut Client) -> Result<()> {
        if self.check(client).await? {
            return Ok(());
        }
        schema::create(client, &format!("CREATE TABLE IF NOT EXISTS {} {COLUMNS}", self.name)).await
    }

    pub(super) async fn read(&self, client: &mut Client) -> Result<Option<Checkpoint>> {
        let sql =
            format!("SELECT cluster_id, target::oid, resync_id, positions, writer_id FROM {} WHERE id = $1", self.name);
        let Some(row) = client.query(&sql, &[&self.id]).await?.pop() else { return Ok(None) };
        let (Ok(resync_id), Some(positions)) = (row.parse(2), decode(row.text(3))) else {
            return Err(Error::Fatal(format!("the row {} of {} is invalid; delete it", self.id, self.name)));
        };
        let cluster_id = row.text(0).to_owned();
        Ok(Some(Checkpoint { cluster_id, target_oid: row.parse(1)?, resync_id, positions, writer_id: row.parse(4)? }))
    }

    /// The row stays locked until the transaction ends.
    pub(super) async fn replace(&self, client: &mut Client, old: Option<&Checkpoint>, new: &Checkpoint) -> Result<()> {
        let (name, fields) = (&self.name, "cluster_id, target, resync_id, positions, writer_id");
        let sql = match old {
            None => format!(
                "INSERT INTO {name} (id, connector, {fields}) VALUES ($1, $2, $3, $4, $5, $6, $7) \
                 ON CONFLICT DO NOTHING RETURNING true"
            ),
            Some(_) => format!(
                "UPDATE {name} SET (connector, {fields}) = ($2, $3, $4, $5, $6, $7) \
                 WHERE (id, {fields}) = ($1, $8, $9, $10, $11, $12) RETURNING true"
            ),
        };
        let values: Vec<_> = [new].into_iter().chain(old).flat_map(Checkpoint::parameters).collect();
        let parameters: Vec<_> = [&self.id, &self.connector].into_iter().chain(&values).map(String::as_str).collect();
        if client.query(&sql, &parameters).await?.is_empty() {
            return Err(self.position_has_changed());
        }
        Ok(())
    }

    fn position_has_changed(&self) -> Error {
        Error::Transient(format!("the position in {} has changed; the sink continues from there", self.name))
    }

    /// With the version of its row, unless it is empty.
    pub(super) async fn lead(&self, client: &mut Client) -> Result<(Lead, Option<String>)> {
        let sql = format!("SELECT positions, files, xmin FROM {} WHERE id = $1 AND {HAS_POSITIONS}", self.name);
        let row = client.query(&sql, &[&self.lead_id]).await?.pop().unwrap_or_default();
        let parts = decode(row.text(0)).zip(serde_json::from_str(row.text(1)).ok());
        let lead = parts.map_or_else(Lead::default, |(positions, waiting)| Lead { positions, waiting });
        Ok((lead, row.get(2).map(str::to_owned)))
    }

    /// Fails unless its row has this `version`, or is empty if there is none. The checkpoint stands still while changes wait,
    /// so only this reveals a commit that was lost, or a late one of a predecessor. The checkpoint's row must be locked.
    pub(super) async fn check_lead(&self, client: &mut Client, version: Option<&str>) -> Result<()> {
        let sql = format!("SELECT xmin, {HAS_POSITIONS} FROM {} WHERE id = $1", self.name);
        let row = client.query(&sql, &[&self.lead_id]).await?.pop().unwrap_or_default();
        let is_same = if version.is_some() { row.get(0) == version } else { !row.is_true(1) };
        if is_same { Ok(()) } else { Err(self.position_has_changed()) }
    }

    /// Returns the new version of its row.
    pub(super) async fn set_lead(&self, client: &mut Client, lead: &Lead) -> Result<String> {
        let sql = format!("SELECT xmin FROM {} WHERE id = $1", self.name);
        let waiting = serde_json::to_string(&lead.waiting).unwrap_or_default();
        self.set_further_row(client, &self.lead_id, &lead.positions, &waiting).await?;
        Ok(client.query(&sql, &[&self.lead_id]).await?.pop().unwrap_or_default().text(0).to_owned())
    }

    pub(super) async fn foreign_rows(&self, client: &mut Client) -> Result<ForeignRows> {
        let sql = format!("SELECT positions, files FROM {} WHERE id = $1", self.name);
        let row = client.query(&sql, &[&self.foreign_rows_id]).await?.pop().unwrap_or_default();
        let (keys, partial_cuts, replay): (_, _, Option<(bool, String)>) =
            serde_json::from_str(row.text(1)).unwrap_or_default();
        let mut rows = ForeignRows::new(keys, decode(row.text(0)).unwrap_or_default(), partial_cuts);
        rows.replay = replay
            .map(|(is_of_copy, committed)| Replay { is_of_copy, committed: decode(&committed).unwrap_or_default() });
        Ok(rows)
    }

    pub(super) async fn set_foreign_rows(&self, client: &mut Client, rows: &ForeignRows) -> Result<()> {
        let replay = rows.replay.as_ref().map(|it| (it.is_of_copy, encode(&it.committed)));
        let lists = serde_json::to_string(&(&rows.keys, &rows.applied.partial_cuts, replay)).unwrap_or_default();
        self.set_further_row(client, &self.foreign_rows_id, &rows.replayed, &lists).await
    }

    /// The column `files` gets the list. Such a row is emptied and not deleted, which needs no further privilege.
    async fn set_further_row(&self, client: &mut Client, id: &str, positions: &[Position], list: &str) -> Result<()> {
        let name = &self.name;
        let sql = format!(
            "INSERT INTO {name} (id, connector, cluster_id, target, resync_id, positions, writer_id, files) \
             SELECT $2::uuid, connector, cluster_id, target, resync_id, $3::jsonb, writer_id, $4::jsonb FROM {name} WHERE id = $1 \
             ON CONFLICT (id) DO UPDATE SET (target, positions, files) = (excluded.target, excluded.positions, excluded.files)"
        );
        client.query(&sql, &[&self.id, id, &encode(positions), list]).await?;
        Ok(())
    }

    /// The target's files when the sink last started. A checkpoint omits them, since they can be many.
    pub(super) async fn files(&self, client: &mut Client) -> Result<Option<String>> {
        let sql = format!("SELECT files FROM {} WHERE id = $1", self.name);
        Ok(client.query(&sql, &[&self.id]).await?.pop().and_then(|row| row.get(0).map(str::to_owned)))
    }

    pub(super) async fn set_files(&self, client: &mut Client, files: &str) -> Result<()> {
        client.query(&format!("UPDATE {} SET files = $2 WHERE id = $1", self.name), &[&self.id, files]).await?;
        Ok(())
    }

    /// Makes the other sinks of a table start over, and returns their names.
    pub(super) async fn rewind_others(&self, client: &mut Client, target_oid: u32) -> Result<Vec<String>> {
        let name = &self.name;
        let sql = format!(
            "UPDATE {name} SET positions = '[]', writer_id = 0 WHERE target::oid = $1 AND id NOT IN ($2, $3, $4) \
             RETURNING connector"
        );
        let rows =
            client.query(&sql, &[&target_oid.to_string(), &self.id, &self.lead_id, &self.foreign_rows_id]).await?;
        Ok(Vec::from_iter(BTreeSet::from_iter(rows.iter().map(|row| row.text(0).to_owned()))))
    }

    pub(super) async fn delete(&self, client: &mut Client) -> Result<()> {
        let sql = format!("DELETE FROM {} WHERE id IN ($1, $2, $3)", self.name);
        client.query(&sql, &[&self.id, &self.lead_id, &self.foreign_rows_id]).await?;
        Ok(())
    }
}
