//! The PostgreSQL sink. Each transaction writes rows and their position in the topic, so a change is
//! applied exactly once whatever fails, and the database decides where the sink continues.

mod applied;
mod binding;
mod files;
mod foreign_rows;
mod offsets;
mod pool;
mod schema;
mod target_table;
mod writer;

use async_trait::async_trait;
use leat_connector_api::{
    Context, Descriptor, Direction, Driver, Options, Result, Sink, SinkInput, Table, descriptors,
};

use super::client::{Client, Config, Mode, option_keys};
use super::types::{Relation, TableName};
use offsets::Offsets;
use pool::Session;
use target_table::Target;
use writer::{Settings, Writer};

#[derive(Debug)]
pub(crate) struct PostgresSink;

#[async_trait(?Send)]
impl Driver for PostgresSink {
    fn descriptor(&self) -> &'static Descriptor {
        &descriptors::JDBC
    }

    fn url_schemes(&self) -> &'static [&'static str] {
        super::URL_SCHEMES
    }

    fn position_keys(&self) -> &'static [&'static str] {
        &["table-name", "schema-name"]
    }

    fn option_keys(&self) -> &'static [&'static str] {
        option_keys![
            "auto-create",
            "sink.auto-create",
            "sink.buffer-flush.max-rows",
            "sink.retry-references",
            "sink.resync.delete-all",
            // These options of Flink have no effect: rows never wait, and retries never end.
            "driver",
            "connection.max-retry-timeout",
            "sink.buffer-flush.interval",
            "sink.max-retries",
            "sink.parallelism",
        ]
    }

    fn addresses(&self, options: &Options) -> Result<Vec<(String, u16)>> {
        Config::locate(options).map(|(hosts, _)| hosts)
    }

    fn direction(&self) -> Direction<'_> {
        Direction::Sink(self)
    }

    async fn prepare(&self, cx: Context<'_>, table: &mut Table) -> Result<()> {
        Settings::of(table)?;
        schema::is_auto_create(table)?;
        let (mut client, name) = connect(cx, table).await?;
        let schema = match Relation::describe(&mut client, &name).await? {
            Some(relation) => {
                if table.columns.is_empty() {
                    schema::adopt_columns(table, &relation);
                }
                let relation = Target::open(cx, &mut client, table, relation).await?.relation;
                if table.has_new_input {
                    warn_of_rows(cx, &mut client, table, &relation).await;
                }
                warn_of_cascade(cx, &mut client, table, &relation).await?;
                relation.schema
            }
            None => {
                schema::create_statement(table, &name)?;
                schema::check_creatable(&mut client, &name).await?
            }
        };
        Offsets::new(&schema, table).check(&mut client).await.map(drop)
    }

    async fn clean_up(&self, cx: Context<'_>, table: &Table, _is_last: bool) -> Result<()> {
        // One unused row is no reason to wait for a database that may be gone.
        if let Err(error) = delete_offsets(cx, table).await {
            cx.reporter.warn(table.id, &format!("its row may remain in leat_offsets: {error}"));
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Sink for PostgresSink {
    async fn run(&self, cx: Context<'_>, table: &Table, input: &mut dyn SinkInput) -> Result<()> {
        let config = Config::parse(&table.options)?;
        let name = TableName::of(table, &config)?;
        let mut session = Session::new(cx, config);
        let client = session.client().await?;
        let Some(relation) = Relation::describe(client, &name).await? else {
            schema::create(client, &schema::create_statement(table, &name)?).await?;
            session.release();
            return Ok(());
        };
        let offsets = Offsets::new(&relation.schema, table);
        offsets.create_table(client).await?;
        let target = Target::open(cx, client, table, relation).await?;
        let settings = Settings::of(table)?;
        Writer { cx, table, session, target, offsets, settings, waiting: Vec::new(), reports_waiting: false }
            .run(input)
            .await
    }

    fn shares_rows(&self) -> bool {
        true
    }
}

/// A role that may only write gets no warning.
async fn warn_of_rows(cx: Context<'_>, client: &mut Client, table: &Table, relation: &Relation) {
    let name = relation.sql_name();
    if client.query(&format!("SELECT true FROM {name} LIMIT 1"), &[]).await.is_ok_and(|rows| !rows.is_empty()) {
        let effect = if table.primary_key.is_empty() { "appends all records of its input" } else { "keeps other keys" };
        let message = format!(
            "{name} has rows, and the sink {effect}. If an earlier sink wrote all of them, set \
             'sink.resync.delete-all'='true', and run RESUME {} RESYNC, which deletes every row first",
            table.name
        );
        cx.reporter.warn(table.id, &message);
    }
}

/// The sink of the other table may delete a row before this one has moved those that refer to it.
async fn warn_of_cascade(cx: Context<'_>, client: &mut Client, table: &Table, relation: &Relation) -> Result<()> {
    let sql = "SELECT confrelid::regclass FROM pg_catalog.pg_constraint \
        WHERE conrelid = $1 AND confrelid <> $1 AND confdeltype IN ('c', 'n', 'd') LIMIT 1";
    if let Some(row) = client.query(sql, &[&relation.oid.to_string()]).await?.pop() {
        let (name, parent) = (relation.sql_name(), row.text(0));
        let message = format!(
            "deleting a row of {parent} changes {name} without the sink's knowledge; if another sink writes {parent}, \
             give that foreign key ON DELETE NO ACTION"
        );
        cx.reporter.warn(table.id, &message);
    }
    Ok(())
}

async fn connect(cx: Context<'_>, table: &Table) -> Result<(Client, TableName)> {
    let config = Config::parse(&table.options)?;
    let name = TableName::of(table, &config)?;
    Ok((Client::connect(cx, &config, Mode::Pooled).await?, name))
}

async fn delete_offsets(cx: Context<'_>, table: &Table) -> Result<()> {
    let (mut client, name) = connect(cx, table).await?;
    let schema = match Relation::describe(&mut client, &name).await? {
        Some(relation) => relation.schema,
        None => schema::check_creatable(&mut client, &name).await?,
    };
    Offsets::new(&schema, table).delete(&mut client).await
}
