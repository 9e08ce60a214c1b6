//! Strays: partitions that are not in the metadata, quarantined in separate directories until an
//! operator restores them or their retention time expires.
//!
//! The `strays` file records each directory's origin and age (docs/internals/disk.md, "`strays`"). A stray
//! directory that is not in the file is retained until an operator removes it. An entry whose
//! directory is gone is dropped.

use std::path::{Path, PathBuf};
use std::time::Duration;

use uuid::Uuid;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::log::LogIdentity;
use crate::ownership::data::{self, DataDirEntry, STRAY_SUFFIX};
use crate::ownership::{self, partition};

/// The longest file name that file systems accept.
const NAME_BYTES_MAX: usize = 255;

/// A quarantined partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stray {
    /// The name of the stray's directory within the data directory.
    pub directory: String,
    pub topic: String,
    pub partition: i32,
    /// Wall-clock time at which it was quarantined; for display only.
    pub quarantined_at_ms: i64,
    /// Elapsed retention time. Only time during which a broker ran with intact metadata counts.
    pub age: Duration,
    /// Whether the stray is retained until an operator decides, because the metadata that omitted
    /// it may have been corrupt.
    pub is_pinned: bool,
    /// The topic that the stray is restored to at the next startup, if a restore was requested.
    pub restore_target: Option<RestoreTarget>,
}

/// The topic to which a stray is restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreTarget {
    pub topic: String,
    /// The topic has at least this many partitions.
    pub partitions: i32,
}

/// The strays of a data directory.
#[derive(Debug)]
pub struct Strays {
    env: Env,
    data_dir: PathBuf,
    list: Vec<Stray>,
}

impl Strays {
    /// Loads the strays of a data directory. Read-only.
    pub fn open(env: &Env, data_dir: &Path) -> Result<Self> {
        let mut entries = env.fs.list(data_dir).map_err(|e| Error::io("list", data_dir, e))?;
        entries.retain(|entry| entry.is_dir);
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let path = data_dir.join("strays");
        let saved = frame::load(&*env.fs, &path, Kind::STRAYS)
            .and_then(|body| body.map_or(Ok(Vec::new()), |body| decode(&path, &body)))
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "the age of stray partitions is unknown: they are retained until removed manually");
                Vec::new()
            });
        let strays = entries.into_iter().filter_map(|entry| {
            let DataDirEntry::Stray { topic, partition } = data::parse(&entry.name) else { return None };
            let saved_stray = saved.iter().find(|stray| stray.directory == entry.name).cloned();
            let discovered = || Stray {
                topic: topic.to_owned(),
                partition,
                quarantined_at_ms: env.fs.stat(&data_dir.join(&entry.name)).map_or(0, |stat| stat.modified_ms),
                age: Duration::ZERO,
                is_pinned: true,
                restore_target: None,
                directory: entry.name.clone(),
            };
            Some(saved_stray.unwrap_or_else(discovered))
        });
        Ok(Self { env: env.clone(), data_dir: data_dir.to_owned(), list: strays.collect() })
    }

    /// All strays.
    pub fn list(&self) -> &[Stray] {
        &self.list
    }

    /// Returns the identity of the log in a directory, stray or not. `None` if no segment has a
    /// valid header.
    pub fn identity(&self, directory: &str) -> Result<Option<LogIdentity>> {
        partition::identity(&self.env, &self.path(directory))
    }

    /// Quarantines partition directories. Their logs must not be open.
    pub fn quarantine(&mut self, directories: &[String], is_pinned: bool, now_ms: i64) -> Result<()> {
        let mut moves = Vec::new();
        for from in directories {
            let DataDirEntry::Partition { topic, partition } = data::parse(from) else {
                return Err(Error::foreign_files(&self.data_dir, [&**from]));
            };
            let directory = self.unused_name(topic, partition);
            moves.push((from, directory.clone()));
            let (topic, age) = (topic.to_owned(), Duration::ZERO);
            self.list.push(Stray {
                directory,
                topic,
                partition,
                quarantined_at_ms: now_ms,
                age,
                is_pinned,
                restore_target: None,
            });
        }
        // Save the list first: an entry without a directory is dropped later, but a directory
        // without an entry would be kept forever.
        self.save()?;
        for (from, to) in &moves {
            ownership::rename(&*self.env.fs, &self.path(from), &self.path(to))?;
        }
        self.env.fs.sync_dir(&self.data_dir).map_err(|e| Error::io("sync", &self.data_dir, e))
    }

    fn unused_name(&self, topic: &str, partition: i32) -> String {
        let name = |number: usize| {
            let suffix = format!("-{partition}.{number}{STRAY_SUFFIX}");
            // Topic names are ASCII, so they can be truncated at any byte.
            format!("{}{suffix}", &topic[..topic.len().min(NAME_BYTES_MAX - suffix.len())])
        };
        let is_free = |name: &String| self.list.iter().all(|stray| stray.directory != *name);
        (1..).map(name).find(is_free).unwrap_or_default()
    }

    /// Adds time during which the metadata was intact to each stray's age, and drops strays whose
    /// directories are gone.
    pub fn advance_age(&mut self, elapsed: Duration) -> Result<()> {
        let (fs, data_dir) = (&self.env.fs, &self.data_dir);
        self.list.retain(|stray| fs.stat(&data_dir.join(&stray.directory)).is_ok());
        self.list.iter_mut().for_each(|stray| stray.age += elapsed);
        self.save()
    }

    /// Permanently deletes a stray.
    pub fn remove(&mut self, directory: &str) -> Result<()> {
        self.delete(directory)?;
        self.forget(directory)
    }

    /// Deletes the directory of a partition that was deleted from the metadata.
    pub fn delete(&self, directory: &str) -> Result<()> {
        let placeholder_identity = LogIdentity { topic_id: Uuid::new_v4(), partition: 0, replica_id: 1 };
        partition::delete_directory(
            &self.env,
            &self.path(directory),
            &self.identity(directory)?.unwrap_or(placeholder_identity),
        )
    }

    /// Records the topic to restore a stray to at the next startup; `None` cancels the request.
    pub fn request_restore(&mut self, directory: &str, restore_target: Option<&RestoreTarget>) -> Result<()> {
        self.list
            .iter_mut()
            .filter(|stray| stray.directory == directory)
            .for_each(|stray| stray.restore_target = restore_target.cloned());
        self.save()
    }

    /// Reassigns a stray's log to replica `replica_id`. If a crash interrupts this, call it again.
    pub fn reassign(&self, directory: &str, replica_id: u64) -> Result<()> {
        partition::reassign(&self.env, &self.path(directory), replica_id)
    }

    /// Moves a stray to the directory of a replica that has no log yet. If a crash interrupts this,
    /// call it again.
    pub fn restore(&mut self, directory: &str, to: &str) -> Result<()> {
        partition::move_into_place(&self.env, &self.path(directory), &self.path(to))?;
        self.forget(directory)
    }

    /// The full path of a subdirectory of the data directory.
    pub fn path(&self, directory: &str) -> PathBuf {
        self.data_dir.join(directory)
    }

    fn forget(&mut self, directory: &str) -> Result<()> {
        self.list.retain(|stray| stray.directory != directory);
        self.save()
    }

    fn save(&self) -> Result<()> {
        ownership::replace(
            &*self.env.fs,
            &self.data_dir.join("strays"),
            &frame::encode(Kind::STRAYS, &encode(&self.list)),
        )
    }
}

fn encode(strays: &[Stray]) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend_from_slice(&(strays.len() as u32).to_be_bytes());
    for stray in strays {
        frame::put_string(&mut body, &stray.directory);
        frame::put_string(&mut body, &stray.topic);
        body.extend_from_slice(&stray.partition.to_be_bytes());
        body.extend_from_slice(&stray.quarantined_at_ms.to_be_bytes());
        let age_ms = u64::try_from(stray.age.as_millis()).unwrap_or(u64::MAX);
        body.extend_from_slice(&age_ms.to_be_bytes());
        body.push(stray.is_pinned.into());
        frame::put_string(&mut body, stray.restore_target.as_ref().map_or("", |restore_target| &restore_target.topic));
        body.extend_from_slice(
            &stray.restore_target.as_ref().map_or(0, |restore_target| restore_target.partitions).to_be_bytes(),
        );
    }
    body
}

fn decode(path: &Path, body: &[u8]) -> Result<Vec<Stray>> {
    let mut fields = FieldReader::new(path, body);
    let mut strays = Vec::new();
    for _ in 0..fields.u32()? {
        let mut stray = Stray {
            directory: fields.string()?,
            topic: fields.string()?,
            partition: fields.i32()?,
            quarantined_at_ms: fields.i64()?,
            age: Duration::from_millis(fields.u64()?),
            is_pinned: fields.u8()? != 0,
            restore_target: None,
        };
        let restore_target = RestoreTarget { topic: fields.string()?, partitions: fields.i32()? };
        stray.restore_target = Some(restore_target).filter(|restore_target| !restore_target.topic.is_empty());
        strays.push(stray);
    }
    fields.finish()?;
    Ok(strays)
}
