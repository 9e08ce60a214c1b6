//! The PostgreSQL source: a snapshot of each table, then its changes by logical replication.
//!
//! The tables of a task share a `slot` and a `publication`. The `task` compares its `position` with
//! the server, takes each missing `snapshot`, and follows the `stream`. Records and position commit
//! together, and PostgreSQL is never sent a position that is not committed.

mod capture;
mod decoder;
mod event;
mod evolution;
mod fingerprint;
mod json;
mod pgoutput;
mod position;
mod prepare;
mod publication;
mod renames;
mod slot;
mod snapshot;
mod stream;
mod task;
mod wait;

use async_trait::async_trait;
use leat_connector_api::{
    Context, Descriptor, Direction, Driver, Options, Result, Source, SourceOutput, Table, descriptors,
};
use uuid::Uuid;

use super::client::{Client, Config, Mode, option_keys};
use position::Position;
use publication::Publication;
use slot::Slot;

#[derive(Debug)]
pub(crate) struct PostgresSource;

#[async_trait(?Send)]
impl Driver for PostgresSource {
    fn descriptor(&self) -> &'static Descriptor {
        &descriptors::POSTGRES_CDC
    }

    fn url_schemes(&self) -> &'static [&'static str] {
        super::URL_SCHEMES
    }

    fn position_keys(&self) -> &'static [&'static str] {
        &["publication.name"]
    }

    fn remains(&self, task_id: Uuid) -> Option<String> {
        Some(format!(
            "PostgreSQL may still have the publication and the replication slot leat_{}, which retains WAL",
            task_id.simple()
        ))
    }

    fn pause_notice(&self, task_id: Uuid, table: &str, continues: bool) -> Option<String> {
        Some(match continues {
            true => format!(
                "The replication slot leat_{} retains up to 1 GiB of WAL for {table}. After that, {table} skips its \
                 changes, and takes a new snapshot when it is resumed.",
                task_id.simple()
            ),
            false => format!(
                "The replication slot leat_{} retains WAL until {table} is resumed or dropped. That can \
                 fill PostgreSQL's disk: limit it with max_slot_wal_keep_size.",
                task_id.simple()
            ),
        })
    }

    fn option_keys(&self) -> &'static [&'static str] {
        // All but the first three are accepted for scripts that were written for Flink CDC.
        option_keys![
            "publication.name",
            "column.*",
            "schema.change.behavior",
            "changelog-mode",
            "chunk-*",
            "connect.*",
            "connection.pool.size",
            "debezium.publication.name",
            "debezium.slot.name",
            "debezium.snapshot.mode",
            "decoding.plugin.name",
            "heartbeat.interval.ms",
            "scan.incremental.*",
            "scan.snapshot.fetch.size",
            "scan.startup.mode",
            "slot.name",
        ]
    }

    fn addresses(&self, options: &Options) -> Result<Vec<(String, u16)>> {
        Config::locate(options).map(|(hosts, _)| hosts)
    }

    fn direction(&self) -> Direction<'_> {
        Direction::Source(self)
    }

    async fn prepare(&self, cx: Context<'_>, table: &mut Table) -> Result<()> {
        prepare::prepare(cx, table).await
    }

    async fn clean_up(&self, cx: Context<'_>, table: &Table, is_last: bool) -> Result<()> {
        // Otherwise the task unpublishes the table when it starts, unless another one reads it too.
        if is_last {
            let mut sql = connect(cx, &Config::parse(&table.options)?).await?;
            Slot::temporary(cx).remove(&mut sql).await?;
            Slot::permanent(cx).remove(&mut sql).await?;
            Publication::remove_own(cx, &mut sql).await?;
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Source for PostgresSource {
    fn is_shared(&self) -> bool {
        true
    }

    async fn run(&self, cx: Context<'_>, tables: &[Table], output: &mut dyn SourceOutput) -> Result<()> {
        task::run(cx, tables, output).await
    }

    fn is_at_boundary(&self, table: &Table, position: &[u8]) -> bool {
        Position::parse(position).is_ok_and(|it| it.is_complete(table) && it.is_at_boundary())
    }

    async fn measure(&self, cx: Context<'_>, tables: &[Table], position: &[u8]) -> Result<()> {
        let position = Position::parse(position)?;
        let Some(table) = position.main_table(tables) else { return Ok(()) };
        let mut sql = connect(cx, &Config::parse(&table.options)?).await?;
        Slot::permanent(cx).measure(cx, &mut sql, position.lsn).await?;
        Ok(())
    }
}

/// Opens a connection for the catalog.
async fn connect(cx: Context<'_>, config: &Config) -> Result<Client> {
    let mut sql = Client::connect(cx, config, Mode::Sql).await?;
    sql.simple_query("SET lock_timeout = '10s'; SET jit = off; SET default_transaction_read_only = off").await?;
    Ok(sql)
}

/// The name of the task's slot and publication.
fn object_name(cx: Context<'_>) -> String {
    format!("leat_{}", cx.task_id.simple())
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
