//! The journal's files. Generations alternate between two data files, and a manifest names the first
//! one that must be replayed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::{self, Records};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::fs::{self, File, Mode, direct};
use crate::ownership;

pub(crate) const MANIFEST_NAME: &str = "journal";
pub(crate) const DATA_NAMES: [&str; 2] = ["journal.0", "journal.1"];

/// The sync of new blocks also writes the file system's metadata. So a commit of less than this is
/// followed by zeros, which the next ones overwrite. More of them would show in the tail latency.
const SMALL_COMMIT_BYTES: u64 = 64 << 10;
const ZEROS_PER_BYTE: u64 = 16;

/// A file grows by a hole, and seldom, because each growth costs a sync of the manifest.
const GROWTH_FACTOR: u64 = 8;
const HOLE_BYTES_MAX: u64 = 8 << 20;

pub(super) fn data_path(directory: &Path, generation: u32) -> PathBuf {
    directory.join(DATA_NAMES[generation as usize % 2])
}

/// Whether a data file has any content.
pub(crate) fn has_data(env: &Env, directory: &Path) -> bool {
    DATA_NAMES.iter().any(|name| env.fs.stat(&directory.join(name)).is_ok_and(|stat| stat.len > 0))
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Manifest {
    /// This generation and the next one are live.
    pub(super) first_generation: u32,
    /// A replay has met damage, and the replicas are not marked for recovery yet.
    pub(super) has_lost_writes: bool,
    /// The least length of each data file. No acknowledged commit ends later.
    pub(super) lens: [u64; 2],
    /// The logs whose records are live.
    pub(super) logs: LogFilter,
}

/// As many as fit into the manifest's sector.
const FILTERED_LOGS_MAX: usize = 112;

/// A set of logs, by the checksums of their names. By default, it contains every log.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LogFilter(Option<[u32; FILTERED_LOGS_MAX]>);

impl LogFilter {
    /// `None` for no names or too many. The filter may contain a few other names too.
    pub(super) fn of(names: &BTreeSet<Box<str>>) -> Option<Self> {
        let mut checksums = names.iter().map(|name| Self::checksum(name));
        let slots = std::array::from_fn(|_| checksums.next().unwrap_or(0));
        (1..=FILTERED_LOGS_MAX).contains(&names.len()).then_some(Self(Some(slots)))
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|checksums| checksums.contains(&Self::checksum(name)))
    }

    /// Never 0, which is an unused slot.
    fn checksum(name: &str) -> u32 {
        crc32fast::hash(name.as_bytes()).max(1)
    }

    fn decode(fields: &mut FieldReader<'_>) -> Result<Self> {
        let mut checksums = [0; FILTERED_LOGS_MAX];
        for checksum in &mut checksums {
            *checksum = if fields.is_at_end() { 0 } else { fields.u32()? };
        }
        Ok(Self((checksums[0] != 0).then_some(checksums)))
    }

    fn encode(self) -> [[u8; 4]; FILTERED_LOGS_MAX] {
        self.0.unwrap_or([0; _]).map(u32::to_be_bytes)
    }
}

impl Manifest {
    /// `None` if the directory has no journal. A damaged manifest is guessed from the data files.
    pub(super) fn load(env: &Env, directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(MANIFEST_NAME);
        let error = match frame::load(&*env.fs, &path, Kind::JOURNAL) {
            Ok(Some(body)) => {
                let mut fields = FieldReader::new(&path, &body);
                let (first_generation, has_lost_writes) = (fields.u32()?, fields.u8()? != 0);
                let (lens, logs) = ([fields.u64()?, fields.u64()?], LogFilter::decode(&mut fields)?);
                return Ok(Some(Self { first_generation, has_lost_writes, lens, logs }));
            }
            Ok(None) => Error::corrupt(&path, 0, "it is missing"),
            Err(error) if error.is_damage() => error,
            Err(error) => return Err(error),
        };
        if !has_data(env, directory) {
            return Ok(None);
        }
        tracing::error!(%error, "the journal is damaged");
        let generation_of = |name| format::generation_of(&*env.fs.open(&directory.join(name), Mode::Read).ok()?);
        let last = DATA_NAMES.into_iter().filter_map(generation_of).max().unwrap_or(0);
        let manifest = Self { first_generation: last.wrapping_sub(1), has_lost_writes: true, ..Self::default() };
        env.with_reserve(|| ownership::replace(&*env.fs, &path, &manifest.encode()))?;
        Ok(Some(manifest))
    }

    pub(super) fn len_of(self, generation: u32) -> u64 {
        self.lens[generation as usize % 2]
    }

    pub(super) fn with_len(mut self, generation: u32, len: u64) -> Self {
        self.lens[generation as usize % 2] = len;
        self
    }

    fn encode(self) -> Vec<u8> {
        let (generation, lens) = (self.first_generation.to_be_bytes(), self.lens.map(u64::to_be_bytes));
        let (has_lost_writes, logs) = ([self.has_lost_writes.into()], self.logs.encode());
        frame::encode(
            Kind::JOURNAL,
            &[&generation[..], &has_lost_writes, lens.as_flattened(), logs.as_flattened()].concat(),
        )
    }
}

#[derive(Debug)]
pub(super) struct Files {
    directory: PathBuf,
    pub(super) manifest: Manifest,
    manifest_file: Arc<dyn File>,
    data: [Arc<dyn File>; 2],
    /// The generation that is written, and where its commits end.
    pub(super) generation: u32,
    pub(super) end: u64,
    /// Where the commits of the generation before it end.
    pub(super) previous_end: u64,
    /// The file has no hole before this position.
    allocated_end: u64,
    buffer: Vec<u8>,
}

impl Files {
    /// Opens the files, or creates them if there is no manifest. Call [`Files::clear`] before a commit.
    pub(super) fn open(env: &Env, directory: &Path, stored: Option<Manifest>) -> Result<Self> {
        let open = |name: &str, mode| {
            let path = directory.join(name);
            env.fs.open(&path, mode).map_err(|e| Error::io("open", &path, e))
        };
        let (manifest, manifest_path) = (stored.unwrap_or_default(), directory.join(MANIFEST_NAME));
        if stored.is_some_and(|stored| stored.has_lost_writes) {
            // Before a missing data file is created, which would hide the loss.
            env.with_reserve(|| ownership::replace(&*env.fs, &manifest_path, &manifest.encode()))?;
        }
        let data = [open(DATA_NAMES[0], Mode::Create)?, open(DATA_NAMES[1], Mode::Create)?];
        // They are hardly ever read, and would displace segments from the page cache.
        data.iter().for_each(|file| file.write_directly());
        ownership::sync_parent(&*env.fs, &manifest_path)?;
        if stored.is_none() {
            ownership::replace(&*env.fs, &manifest_path, &manifest.encode())?;
        }
        Ok(Self {
            directory: directory.to_owned(),
            manifest,
            manifest_file: open(MANIFEST_NAME, Mode::Write)?,
            data,
            generation: manifest.first_generation.wrapping_add(1),
            end: 0,
            previous_end: 0,
            allocated_end: 0,
            buffer: Vec::new(),
        })
    }

    pub(super) fn data_file(&self, generation: u32) -> Arc<dyn File> {
        self.data[generation as usize % 2].clone()
    }

    /// Overwrites the manifest's single sector, which needs no space on a full disk.
    pub(super) fn save(&mut self, manifest: Manifest) -> Result<()> {
        let file = &*self.manifest_file;
        let saved = fs::write_all_at(file, &manifest.encode(), 0).and_then(|()| file.sync_data());
        saved.map_err(|e| Error::io("write", &self.directory.join(MANIFEST_NAME), e))?;
        self.manifest = manifest;
        Ok(())
    }

    /// Makes a commit durable. After an error, this generation can take no further one.
    pub(super) fn commit(&mut self, mut records: Records) -> Result<()> {
        if self.end == 0 {
            records.previous_end(self.previous_end);
        }
        let (file, start) = (self.data_file(self.generation), self.end);
        let error = |operation, e| Error::io(operation, &data_path(&self.directory, self.generation), e);
        let end = records.write(&*file, self.generation, start, &mut self.buffer).map_err(|e| error("write", e))?;
        drop(records);
        let len = self.manifest.len_of(self.generation);
        let grown_len = (end > len).then(|| (end * GROWTH_FACTOR).min(end + HOLE_BYTES_MAX));
        grown_len.map_or(Ok(()), |len| file.truncate(len)).map_err(|e| error("write", e))?;
        if end > self.allocated_end && end - start < SMALL_COMMIT_BYTES {
            self.allocated_end = (end + (end - start) * ZEROS_PER_BYTE).min(grown_len.unwrap_or(len));
            let zeros = direct::aligned(&mut self.buffer, (self.allocated_end - end) as usize);
            zeros.fill(0);
            direct::write_all_at(&*file, zeros, end).map_err(|e| error("write", e))?;
        }
        file.sync_data().map_err(|e| error("sync", e))?;
        if let Some(len) = grown_len {
            self.save(self.manifest.with_len(self.generation, len))?;
        }
        self.end = end;
        Ok(())
    }

    /// Continues in the other file, whose generation must have been retired.
    pub(super) fn rotate(&mut self) {
        (self.generation, self.previous_end, self.end) = (self.generation.wrapping_add(1), self.end, 0);
        self.allocated_end = self.manifest.len_of(self.generation);
    }

    /// Retires all generations, and frees their space. Their segments must have been synced.
    pub(super) fn clear(&mut self) -> Result<()> {
        let first_generation = self.generation.wrapping_add(1);
        self.save(Manifest {
            first_generation,
            has_lost_writes: self.manifest.has_lost_writes,
            ..Manifest::default()
        })?;
        (self.generation, self.end, self.previous_end, self.allocated_end) = (first_generation, 0, 0, 0);
        self.data.iter().for_each(|file| shorten(&**file, 0));
        Ok(())
    }
}

/// Frees space that only retired generations have used.
pub(super) fn shorten(file: &dyn File, len: u64) {
    if file.stat().is_ok_and(|stat| stat.len > len)
        && let Err(error) = file.truncate(len)
    {
        tracing::debug!(%error, "cannot shorten a journal file");
    }
}
