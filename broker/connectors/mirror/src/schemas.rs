//! Copies the source's schemas with their ids. Their subjects stay in the mode IMPORT, in which clients register nothing.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_admin::registry::{ConfigUpdate, Mode, NewSchema, Reference, RegisterOptions, VersionSelector};
use leat_admin::{Admin, Caller};
use leat_client::RegistryErrorCode;
use leat_client::schema_registry::{Deleted, SchemaRegistry, SchemaType, SubjectVersion, Version};
use leat_metadata::record::MirrorState;
use leat_metadata::{Image, OWN_SCHEMA_ID_MIN};
use leat_node::server::Server;
use leat_protocol::{Uuid, records};
use leat_schema::CompatibilityLevel;
use tokio::sync::Mutex;

use crate::error::{Error, Result};
use crate::link::Link;
use crate::topics;

/// Other binary values can start like the frame of a schema id, but rarely with such a low one.
const FRAMED_ID_MAX: i32 = 1 << 24;
const ABSENT_IDS_MAX: usize = 100_000;
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
const REFERENCE_DEPTH_MAX: usize = 64;
const RETRY_BACKOFF: Duration = Duration::from_secs(5);
const CONTEXT_PREFIX: &str = ":.";

pub(crate) struct SchemaImport {
    registry: SchemaRegistry,
    lock: Mutex<()>,
    /// The ids in records that the source's registry lacked.
    absent_ids: RefCell<HashSet<i32>>,
    /// Of the last import for records.
    failure: RefCell<Option<(Instant, Error)>>,
}

fn of_registry(error: leat_client::Error) -> Error {
    Error::new(format!("the source's registry: {error}"))
}

/// Whether a mirror copies a subject. One that is named after a topic is promoted with that.
fn is_copied(image: &Image, mirror: &str, subject: &str) -> bool {
    let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key")).and_then(|name| image.topic(name));
    let is_promoted =
        topic.and_then(|it| image.mirrored_topic(it.id)).is_some_and(|it| it.state() == MirrorState::Promoted);
    !is_promoted
        && !subject.starts_with(CONTEXT_PREFIX)
        && image.mirror(mirror).is_some_and(|it| it.state() != MirrorState::Promoted)
}

/// Lets clients write the subjects that no mirror copies any longer.
pub(crate) async fn release(server: &Server) -> Result<()> {
    let image = server.image();
    for subject in image.schemas().subjects("").filter(|it| it.settings.mode.as_deref() == Some(Mode::Import.name())) {
        if !image.mirrors().any(|it| it.has_registry && is_copied(&image, &it.name, &subject.name)) {
            let released =
                Admin::new(server).set_schema_mode(&Caller::internal(), Some(&subject.name), None, false).await;
            released.map_err(Error::of_target)?;
        }
    }
    Ok(())
}

impl SchemaImport {
    pub(crate) fn new(registry: SchemaRegistry) -> SchemaImport {
        SchemaImport { registry, lock: Mutex::default(), absent_ids: RefCell::default(), failure: RefCell::default() }
    }

    /// Fails if this registry has a schema of its own whose id the source has assigned, or may assign.
    pub(crate) async fn check(&self, image: &Image) -> Result<()> {
        let subjects = BTreeSet::from_iter(self.registry.subjects(Deleted::Include).await.map_err(of_registry)?);
        for subject in image.schemas().subjects("") {
            for own in
                subject.versions.iter().filter(|it| it.id < OWN_SCHEMA_ID_MIN || subjects.contains(&subject.name))
            {
                let source =
                    match self.registry.version(&subject.name, Version::Number(own.version), Deleted::Include).await {
                        Err(error) if error.registry_code().is_none() => return Err(of_registry(error)),
                        source => source.ok(),
                    };
                let text = image.schemas().by_id(own.id).map(|it| it.definition.text.as_str());
                let is_same = |it: &SubjectVersion| {
                    it.id == own.id && text.is_some_and(|text| same_text(text, &it.definition.text))
                };
                if !source.as_ref().is_some_and(is_same) {
                    return Err(Error::new(format!(
                        "version {} of the subject {} here has the id {}, and is not the source's, so records could be read \
                         with the wrong schema; mirror the registry into a cluster without schemas of its own",
                        own.version, subject.name, own.id
                    )));
                }
            }
        }
        Ok(())
    }

    /// The subjects in other contexts, whose ids can repeat those of the default one.
    pub(crate) async fn skipped_subjects(&self) -> Result<Vec<String>> {
        let subjects = self.registry.subjects(Deleted::Exclude).await.map_err(of_registry)?;
        Ok(subjects.into_iter().filter(|it| it.starts_with(CONTEXT_PREFIX)).collect())
    }

    /// The ids in these batches that may be those of schemas which are not here yet.
    pub(crate) fn missing_ids<'a>(&self, image: &Image, batches: impl Iterator<Item = &'a Bytes>) -> BTreeSet<i32> {
        let mut ids = BTreeSet::new();
        for batch in batches {
            let Ok(mut records) = records::records(batch, DECOMPRESSED_BYTES_MAX) else { continue };
            while let Some(Ok(record)) = records.next_ref() {
                ids.extend([record.key, record.value].into_iter().flatten().filter_map(framed_id));
            }
        }
        ids.retain(|id| image.schemas().by_id(*id).is_none() && !self.absent_ids.borrow().contains(id));
        ids
    }

    /// Imports the schemas of these ids, whose records a pipeline would reject. Returns those that stay missing, and why.
    pub(crate) async fn import_ids(&self, link: &Link, mut ids: BTreeSet<i32>) -> Option<(BTreeSet<i32>, Error)> {
        let recent = self.failure.borrow().clone().filter(|(at, _)| at.elapsed() < RETRY_BACKOFF);
        if let Some((_, error)) = recent {
            return Some((ids, error));
        }
        let is_here = |id: &i32| link.server().image().schemas().by_id(*id).is_some();
        let mut result = self.import(link, false).await;
        ids.retain(|id| !is_here(id));
        for id in ids.clone() {
            match self.registry.schema(id).await {
                Err(error) if error.registry_code() == Some(RegistryErrorCode::SCHEMA_NOT_FOUND) => {
                    let mut absent = self.absent_ids.borrow_mut();
                    if absent.len() > ABSENT_IDS_MAX {
                        absent.clear();
                    }
                    absent.insert(id);
                    ids.remove(&id);
                }
                Err(error) => {
                    result = Err(of_registry(error));
                    break;
                }
                Ok(_) => {}
            }
        }
        let id = *ids.first()?;
        let error = match result {
            Ok(()) => self.import(link, true).await.err(),
            Err(error) => Some(error),
        };
        let error = error.unwrap_or_else(|| Error::new(format!("no subject that is copied has the schema {id}")));
        self.failure.replace(Some((Instant::now(), error.clone())));
        Some((ids, error))
    }

    /// Copies the versions that are missing here, and their soft deletions. A conflict delays no other subject.
    /// `compares_ids` takes a request for each version that exists.
    pub(crate) async fn import(&self, link: &Link, compares_ids: bool) -> Result<()> {
        let (_guard, mut result) = (self.lock.lock().await, Ok(()));
        link.server().refresh_image().await?;
        for subject in self.registry.subjects(Deleted::Include).await.map_err(of_registry)? {
            if is_copied(&link.server().image(), &link.name, &subject) {
                let imported = self.import_subject(link.server(), &subject, compares_ids).await;
                result = result.and(imported.map_err(|error| Error::new(format!("the subject {subject}: {error}"))));
            }
        }
        result
    }

    async fn versions(&self, subject: &str, deleted: Deleted) -> Result<Vec<i32>> {
        match self.registry.versions(subject, deleted).await {
            // A subject whose versions are all deleted.
            Err(error) if error.registry_code() == Some(RegistryErrorCode::SUBJECT_NOT_FOUND) => Ok(Vec::new()),
            versions => versions.map_err(of_registry),
        }
    }

    async fn import_subject(&self, server: &Server, subject: &str, compares_ids: bool) -> Result<()> {
        let all = self.versions(subject, Deleted::Include).await?;
        for &version in &all {
            let own_id = server.image().schemas().subject(subject).and_then(|it| Some(it.version(version)?.id));
            if let Some(own_id) = own_id.filter(|_| compares_ids) {
                let source = self.registry.version(subject, Version::Number(version), Deleted::Include).await;
                let id = source.map_err(of_registry)?.id;
                if id != own_id {
                    return Err(Error::new(format!(
                        "version {version} has the id {own_id} here, and {id} at the source; delete the subject here \
                         permanently, and it is copied anew"
                    )));
                }
            }
            self.import_version(server, subject, version, 0).await?;
        }
        let (live, image) = (self.versions(subject, Deleted::Exclude).await?, server.image());
        let here = image.schemas().subject(subject).into_iter().flat_map(|it| &it.versions);
        for deleted in here.filter(|it| !it.is_deleted && all.contains(&it.version) && !live.contains(&it.version)) {
            let version = Some(VersionSelector::Number(deleted.version));
            // One that another schema still references goes after that one.
            let _ = Admin::new(server).delete_schema_versions(&Caller::internal(), subject, version, false).await;
        }
        Ok(())
    }

    async fn import_version(&self, server: &Server, subject: &str, number: i32, depth: usize) -> Result<()> {
        let image = server.image();
        if image.schemas().subject(subject).is_some_and(|it| it.version(number).is_some())
            || depth > REFERENCE_DEPTH_MAX
        {
            return Ok(());
        }
        let source =
            self.registry.version(subject, Version::Number(number), Deleted::Include).await.map_err(of_registry)?;
        // An alias responds with the subject that it stands for.
        if source.subject != subject {
            return Ok(());
        }
        for reference in &source.definition.references {
            Box::pin(self.import_version(server, &reference.subject, reference.version, depth + 1)).await?;
        }
        let (admin, caller) = (Admin::new(server), Caller::internal());
        if image.schemas().subject(subject).is_none_or(|it| it.settings.mode.as_deref() != Some(Mode::Import.name())) {
            admin.set_schema_mode(&caller, Some(subject), Some(Mode::Import), true).await.map_err(Error::of_target)?;
        }
        let guid = source.guid.as_deref().and_then(|it| Uuid::parse_str(it).ok()).map(Uuid::into_bytes);
        let options =
            RegisterOptions { id: Some(source.id), guid, version: Some(VersionSelector::Number(number)), force: true };
        let stored =
            admin.register_schema(&caller, subject, new_schema(&source), options).await.map_err(Error::of_target)?;
        if stored.schema.id != source.id {
            return Err(Error::new(format!(
                "version {number} has the id {} here, and {} at the source",
                stored.schema.id, source.id
            )));
        }
        Ok(())
    }

    /// Copies the compatibility levels, which matter once clients register schemas here.
    pub(crate) async fn copy_levels(&self, link: &Link) -> Result<()> {
        let (server, image) = (link.server(), link.server().image());
        let subjects =
            image.schemas().subjects("").filter(|it| it.settings.mode.as_deref() == Some(Mode::Import.name()));
        let subjects = subjects.map(|it| (Some(it.name.as_str()), &it.settings));
        let is_new = topics::local(&image, &link.name).all(|(_, it)| it.state() != MirrorState::Promoted);
        for (subject, settings) in subjects.chain(is_new.then(|| (None, image.schemas().settings()))) {
            let config = self.registry.config(subject).await.map_err(of_registry)?;
            let name = config.get("compatibility").and_then(|it| it.as_str());
            if let Some(level) =
                name.filter(|_| name != settings.compatibility.as_deref()).and_then(CompatibilityLevel::from_name)
            {
                let update = ConfigUpdate { compatibility: Some(Some(level)), ..ConfigUpdate::default() };
                Admin::new(server)
                    .update_schema_config(&Caller::internal(), subject, update)
                    .await
                    .map_err(Error::of_target)?;
            }
        }
        Ok(())
    }
}

/// Registries differ in how they format a schema.
fn same_text(one: &str, other: &str) -> bool {
    let compact = |text: &str| String::from_iter(text.split_whitespace());
    compact(one) == compact(other)
}

fn framed_id(bytes: &[u8]) -> Option<i32> {
    let [0, id @ ..] = *bytes.first_chunk::<5>()? else { return None };
    Some(i32::from_be_bytes(id)).filter(|id| (1..FRAMED_ID_MAX).contains(id))
}

fn new_schema(source: &SubjectVersion) -> NewSchema {
    let definition = source.definition.clone();
    let schema_type = match definition.schema_type {
        SchemaType::Protobuf => leat_schema::SchemaType::Protobuf,
        SchemaType::Json => leat_schema::SchemaType::Json,
        _ => leat_schema::SchemaType::Avro,
    };
    let references = definition.references.into_iter();
    NewSchema {
        references: references
            .map(|it| Reference { name: it.name, subject: it.subject, version: VersionSelector::Number(it.version) })
            .collect(),
        metadata: definition.metadata,
        rule_set: definition.rule_set,
        ..NewSchema::new(schema_type, definition.text)
    }
}
