//! Where a table's current metadata is found, and replaced atomically.

mod directory;
mod rest;
mod session;

use async_trait::async_trait;
use leat_connector_api::{Context, Error, Options, Result};

use self::directory::Directory;
use self::rest::Rest;
pub(crate) use self::session::addresses;
use crate::format::metadata::{Metadata, Update};
use crate::settings::Settings;
use crate::storage::Storage;

#[async_trait(?Send)]
pub(crate) trait Catalog {
    /// `None` if the table does not exist.
    async fn load(&mut self) -> Result<Option<Metadata>>;

    /// The store of a table that was loaded.
    async fn storage(&mut self, table: &Metadata) -> Result<Storage>;

    /// Takes the schema and the spec of `draft`.
    async fn create(&mut self, draft: Metadata) -> Result<()>;

    /// Fails unless `base`, which was returned last, is still current. After an error, the commit
    /// may have taken effect, or may yet.
    async fn commit(&mut self, base: &Metadata, updates: Vec<Update>) -> Result<Metadata>;

    /// Whether a commit succeeds after changes other than those of the main branch.
    fn merges_commits(&self) -> bool {
        false
    }

    /// Completes a commit that was interrupted, and deletes nothing.
    async fn repair(&mut self) -> Result<()> {
        Ok(())
    }

    /// The version of a metadata file that nobody needs any more, by its name in the store.
    fn obsolete_version(&self, _name: &str) -> Option<u64> {
        None
    }
}

/// `warehouse` is the store of `leat.iceberg.url`.
pub(crate) async fn connect<'a>(
    cx: Context<'a>,
    options: &'a Options,
    settings: &Settings,
    warehouse: Option<Storage>,
) -> Result<Box<dyn Catalog + 'a>> {
    match options.get("catalog-type").map(str::to_ascii_lowercase).as_deref() {
        Some("rest") => return Ok(Box::new(Rest::connect(cx, options, settings, warehouse).await?)),
        None | Some("hadoop") => {}
        Some(_) => return Err(Error::fatal("the option 'catalog-type' must be 'rest', or be left out for no catalog")),
    }
    if options.0.keys().any(|key| key == "uri" || key.starts_with("s3.")) {
        return Err(Error::fatal("'uri' and the options of a store need 'catalog-type'='rest'"));
    }
    let warehouse = warehouse.ok_or_else(|| {
        Error::transient(
            "this broker has no place for Iceberg tables; set leat.iceberg.url to a directory or a bucket on every \
             broker and restart them, or use 'catalog-type'='rest'",
        )
    })?;
    if options.get("warehouse").is_some_and(|it| warehouse.find(&format!("{}/", it.trim_end_matches('/'))) != Some(""))
    {
        return Err(Error::fatal("without a catalog, tables are below leat.iceberg.url; remove 'warehouse'"));
    }
    Ok(Box::new(Directory::new(warehouse, settings)?))
}

fn parse(name: &str, json: serde_json::Value) -> Result<Metadata> {
    Metadata::parse(json).map_err(|problem| Error::Fatal(format!("the Iceberg table {name} {problem}")))
}
