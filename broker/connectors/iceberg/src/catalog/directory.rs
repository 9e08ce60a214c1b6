//! A table without a catalog. A commit creates the next version of the metadata file, which only
//! one writer can. A hint tells readers the latest version.

use async_trait::async_trait;
use bytes::Bytes;
use leat_connector_api::{Error, Result};
use serde_json::json;
use uuid::Uuid;

use super::Catalog;
use crate::format::metadata::{Metadata, Update};
use crate::now_ms;
use crate::settings::Settings;
use crate::storage::{Storage, unavailable, unreadable};

const PREVIOUS_VERSIONS_MAX: u64 = 20;
const NAME_BYTES_MAX: usize = 200;

pub(super) struct Directory {
    storage: Storage,
    /// `DATABASE/TABLE`.
    prefix: String,
    /// As last loaded or committed; 0 if there is none.
    version: u64,
    /// Of that version. A table that is dropped and created again repeats the numbers.
    text: Bytes,
    hint: u64,
    is_store_checked: bool,
}

impl Directory {
    pub(super) fn new(storage: Storage, settings: &Settings) -> Result<Directory> {
        for (option, name) in [("catalog-database", &settings.database), ("catalog-table", &settings.table)] {
            let is_valid = |char: char| char.is_ascii_alphanumeric() || "_-".contains(char);
            if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_valid) {
                return Err(Error::Fatal(format!(
                    "{name:?} cannot name a directory; set '{option}' to at most {NAME_BYTES_MAX} ASCII letters, \
                     digits, '_' and '-'"
                )));
            }
        }
        let prefix = format!("{}/{}", settings.database, settings.table);
        Ok(Directory { storage, prefix, version: 0, text: Bytes::new(), hint: 0, is_store_checked: false })
    }

    fn name(&self, version: u64) -> String {
        format!("{}/metadata/v{version}.metadata.json", self.prefix)
    }

    fn version_of(&self, name: &str) -> Option<u64> {
        name.strip_prefix(&self.prefix)?.strip_prefix("/metadata/v")?.strip_suffix(".metadata.json")?.parse().ok()
    }

    fn hint_name(&self) -> String {
        format!("{}/metadata/version-hint.text", self.prefix)
    }

    /// Writers with different codecs would not see each other's commits.
    fn compressed(&self) -> Error {
        Error::Fatal(format!(
            "the Iceberg table {} has compressed metadata, which needs a catalog; set its write.metadata.compression-codec \
             to none, and then delete its *.gz.metadata.json",
            self.prefix
        ))
    }

    async fn exists(&self, version: u64) -> Result<bool> {
        Ok(self.storage.store.size(&self.name(version)).await.map_err(unavailable)?.is_some())
    }

    /// Whether the version that a commit builds on is still there.
    async fn has_base(&self) -> Result<bool> {
        match self.storage.store.get(&self.name(self.version)).await {
            Err(error) if error.is_not_found() => Ok(self.version == 0),
            text => Ok(text.map_err(unavailable)? == self.text),
        }
    }

    async fn latest_version(&mut self) -> Result<u64> {
        self.hint = match self.storage.store.get(&self.hint_name()).await {
            Err(error) if error.is_not_found() => 0,
            hint => String::from_utf8_lossy(&hint.map_err(unavailable)?).trim().parse::<u32>().map_or(0, u64::from),
        };
        let mut version = self.version.max(self.hint);
        // A deposed writer can leave a hint or a version whose successors have been deleted.
        if self.version == 0 || !self.exists(version).await? {
            let objects = self.storage.store.list(&format!("{}/metadata", self.prefix)).await.map_err(unavailable)?;
            if objects.iter().any(|it| it.name.ends_with(".gz.metadata.json") || it.name.ends_with(".metadata.json.gz"))
            {
                return Err(self.compressed());
            }
            version = objects.iter().filter_map(|it| self.version_of(&it.name)).max().unwrap_or(0);
        }
        while self.exists(version.saturating_add(1)).await? {
            version += 1;
        }
        Ok(version)
    }

    async fn check_store(&mut self) -> Result<()> {
        let name = format!("{}/metadata/.leat-conditional-write", self.prefix);
        let create = || self.storage.store.create(&name, Bytes::new());
        if !self.is_store_checked && create().await.map_err(unavailable)? && create().await.map_err(unavailable)? {
            return Err(Error::fatal(
                "the store of leat.iceberg.url ignores conditional writes, so two writers could overwrite each \
                 other's commits; use another store, or 'catalog-type'='rest'",
            ));
        }
        self.is_store_checked = true;
        Ok(())
    }

    async fn publish(&mut self, metadata: &mut Metadata) -> Result<()> {
        self.check_store().await?;
        let compressed = self.name(self.version + 1).replace(".metadata.json", ".gz.metadata.json");
        if self.storage.store.size(&compressed).await.map_err(unavailable)?.is_some() {
            return Err(self.compressed());
        }
        metadata.last_updated_ms = metadata.last_updated_ms.max(now_ms());
        let text = Bytes::from(serde_json::to_vec(metadata).map_err(|error| Error::Fatal(error.to_string()))?);
        let (store, next) = (&self.storage.store, self.name(self.version + 1));
        let is_created = self.has_base().await? && store.create(&next, text.clone()).await.map_err(unavailable)?;
        // Versions are deleted in order. Without its predecessor, this one has existed before, or its table is gone.
        let is_stray = is_created && self.version > 0 && !self.exists(self.version).await?;
        if is_stray {
            store.delete(vec![next]).await.map_err(unavailable)?;
        }
        if is_stray || !is_created {
            self.version = 0;
            return Err(Error::Transient(format!("another writer has changed {} first", self.prefix)));
        }
        (self.version, self.text) = (self.version + 1, text);
        self.repair().await
    }
}

#[async_trait(?Send)]
impl Catalog for Directory {
    async fn load(&mut self) -> Result<Option<Metadata>> {
        self.version = self.latest_version().await?;
        if self.version == 0 {
            return Ok(None);
        }
        let location = self.storage.location(&self.name(self.version));
        self.text = self.storage.get(&location).await?;
        let json = serde_json::from_slice(&self.text);
        let metadata = super::parse(&self.prefix, json.map_err(|error| unreadable(&location, error))?)?;
        if self.storage.find(&metadata.location) != Some(&self.prefix) {
            return Err(Error::Fatal(format!(
                "the Iceberg table {} belongs at {}, since its metadata has absolute paths; move it back, or choose \
                 another 'catalog-table'",
                self.storage.location(&self.prefix),
                metadata.location
            )));
        }
        Ok(Some(metadata))
    }

    async fn storage(&mut self, _table: &Metadata) -> Result<Storage> {
        Ok(self.storage.clone())
    }

    async fn create(&mut self, mut draft: Metadata) -> Result<()> {
        (draft.table_uuid, draft.location) = (Uuid::new_v4().to_string(), self.storage.location(&self.prefix));
        self.publish(&mut draft).await
    }

    async fn commit(&mut self, base: &Metadata, updates: Vec<Update>) -> Result<Metadata> {
        let (mut metadata, file) = (base.clone(), self.storage.location(&self.name(self.version)));
        metadata.metadata_log.push(json!({"timestamp-ms": base.last_updated_ms, "metadata-file": file}));
        metadata.metadata_log.drain(..metadata.metadata_log.len().saturating_sub(PREVIOUS_VERSIONS_MAX as usize));
        updates.into_iter().for_each(|update| metadata.apply(update));
        self.publish(&mut metadata).await.map(|()| metadata)
    }

    async fn repair(&mut self) -> Result<()> {
        if self.hint != self.version {
            self.storage.store.put(&self.hint_name(), self.version.to_string().into()).await.map_err(unavailable)?;
            self.hint = self.version;
        }
        Ok(())
    }

    fn obsolete_version(&self, name: &str) -> Option<u64> {
        self.version_of(name).filter(|version| *version < self.version.saturating_sub(PREVIOUS_VERSIONS_MAX))
    }
}
