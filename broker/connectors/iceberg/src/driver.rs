//! The driver: checks a new sink, and opens the table of a running one.

use std::sync::OnceLock;

use async_trait::async_trait;
use leat_config::Config;
use leat_connector_api::{
    Context, Descriptor, Direction, Driver, Error, Options, Result, Sink, SinkInput, Table, descriptors,
};
use leat_object_store::StoreConfig;

use crate::catalog::{self, Catalog};
use crate::checkpoint::Checkpoint;
use crate::format::metadata::Metadata;
use crate::maintenance::Maintenance;
use crate::settings::Settings;
use crate::storage::{Storage, unavailable};
use crate::table::OpenTable;
use crate::table::files::Files;
use crate::table::names::Names;
use crate::writer::Writer;
use crate::{evolution, start};

/// Of the metadata columns that engines add to a table.
const RESERVED_NAMES: [&str; 5] = ["_file", "_pos", "_partition", "_deleted", "_spec_id"];

#[derive(Debug)]
pub struct IcebergSink {
    /// Of `leat.iceberg.url`. The store's threads start with its first sink.
    config: leat_object_store::Result<Option<StoreConfig>>,
    warehouse: OnceLock<Storage>,
    maintenance: Maintenance,
}

impl IcebergSink {
    pub fn new(config: &Config) -> IcebergSink {
        IcebergSink {
            config: StoreConfig::for_iceberg(config),
            warehouse: OnceLock::new(),
            maintenance: Maintenance::new(),
        }
    }

    async fn connect<'a>(
        &self,
        cx: Context<'a>,
        table: &'a Table,
        settings: &Settings,
    ) -> Result<Box<dyn Catalog + 'a>> {
        if let (None, Some(config)) = (self.warehouse.get(), self.config.clone().map_err(unavailable)?) {
            _ = self.warehouse.set(Storage::open(&config)?);
        }
        catalog::connect(cx, &table.options, settings, self.warehouse.get().cloned()).await
    }
}

fn position_key(table: &Table) -> String {
    format!("leat.position.{}", table.id)
}

/// The metadata of a new table.
fn draft(table: &Table, settings: &Settings) -> Result<Metadata> {
    let mut metadata = Metadata::empty(String::new(), String::new());
    evolution::updates(&metadata, table, settings)?.into_iter().for_each(|update| metadata.apply(update));
    Ok(metadata)
}

/// Creates the table if it is missing, and gives it the sink's columns and partitioning.
async fn load_or_create(catalog: &mut dyn Catalog, table: &Table, settings: &Settings) -> Result<Metadata> {
    for _ in 0..3 {
        let Some(metadata) = catalog.load().await? else {
            catalog.create(draft(table, settings)?).await?;
            continue;
        };
        let updates = evolution::updates(&metadata, table, settings)?;
        if updates.is_empty() {
            return catalog.repair().await.map(|()| metadata);
        }
        catalog.commit(&metadata, updates).await?;
    }
    Err(Error::transient("the Iceberg table does not keep the columns and the partitioning that the sink gives it"))
}

#[async_trait(?Send)]
impl Driver for IcebergSink {
    fn descriptor(&self) -> &'static Descriptor {
        &descriptors::ICEBERG
    }

    fn option_keys(&self) -> &'static [&'static str] {
        &[
            "catalog-database",
            "catalog-table",
            "commit-interval",
            "partition-by",
            "maintenance",
            "snapshot.time-retained",
            "snapshot.num-retained.max",
            "file.delete-delay",
            "catalog-type",
            "uri",
            "warehouse",
            "token",
            "credential",
            "scope",
            "oauth2-server-uri",
            "ssl.ca.pem",
            "s3.endpoint",
            "s3.region",
            "s3.access-key-id",
            "s3.secret-access-key",
            "s3.session-token",
            // These options of Flink have no effect.
            "catalog-name",
            "s3.path-style-access",
            "io-impl",
        ]
    }

    fn position_keys(&self) -> &'static [&'static str] {
        &["catalog-type", "warehouse", "catalog-database", "catalog-table"]
    }

    fn url_schemes(&self) -> &'static [&'static str] {
        &[]
    }

    fn direction(&self) -> Direction<'_> {
        Direction::Sink(self)
    }

    fn delays_rows(&self) -> bool {
        true
    }

    fn addresses(&self, options: &Options) -> Result<Vec<(String, u16)>> {
        catalog::addresses(options)
    }

    async fn prepare(&self, cx: Context<'_>, table: &mut Table) -> Result<()> {
        let settings = Settings::of(table)?;
        let mut catalog = self.connect(cx, table, &settings).await?;
        if let Some(column) = table.columns.iter().find(|it| RESERVED_NAMES.contains(&it.name.as_str())) {
            cx.reporter.warn(
                table.id,
                &format!("Spark cannot read the column {}, whose name it reserves; rename it", column.name),
            );
        }
        let Some(metadata) = catalog.load().await? else { return draft(table, &settings).map(drop) };
        evolution::updates(&metadata, table, &settings)?;
        catalog.storage(&metadata).await?;
        if metadata.head().is_some() && !metadata.properties.contains_key(&position_key(table)) {
            let effect =
                if table.primary_key.is_empty() { "appends all records of its input" } else { "keeps other keys" };
            cx.reporter.warn(table.id, &format!("the Iceberg table has rows already, and the sink {effect}"));
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Sink for IcebergSink {
    async fn run(&self, cx: Context<'_>, table: &Table, input: &mut dyn SinkInput) -> Result<()> {
        let (settings, position_key) = (Settings::of(table)?, position_key(table));
        let mut catalog = self.connect(cx, table, &settings).await?;
        let metadata = load_or_create(&mut *catalog, table, &settings).await?;
        let storage = catalog.storage(&metadata).await?;
        let (positions, mode) = start::seek(cx, table, (&mut *catalog, &metadata, &position_key), input).await?;
        let names = Names::new(&metadata, table.id, input.writer_id().await);
        let checkpoint = Checkpoint::new(cx.cluster_id, names.writer_id, table.resync_id, &positions);
        let files = Files::load(&storage, &metadata, &names).await?;
        let open = OpenTable { catalog, storage, metadata, files, names, position_key };
        Writer::new(cx, (table, &settings), input, open, (checkpoint, mode)).await?.run(&self.maintenance).await
    }
}
