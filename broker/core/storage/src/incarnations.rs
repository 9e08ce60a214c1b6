//! Incarnations (runs of a broker process) that have used a data directory, and those observed on
//! other brokers (docs/internals/disk.md, "`incarnations`"). There are two signs that a directory was rolled
//! back, for example from a backup: the file is a copy of the one that was written, or another
//! broker has seen an incarnation that is missing from the file.

use std::collections::BTreeMap;
use std::path::Path;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;

const FILE_NAME: &str = "incarnations";

/// Number of local incarnations retained. If another broker reports an older one, no rollback can
/// be detected from it.
const HISTORY_MAX: usize = 256;

/// One run of a broker process, and how often it has saved the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incarnation {
    /// Start time in ms since the Unix epoch; always later than that of the previous incarnation.
    pub start_ms: u64,
    /// Incremented each time the process saves the file.
    pub sequence: u64,
}

/// Contents of the `incarnations` file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Incarnations {
    /// The last process's inter-broker address; empty if it had none.
    pub address: String,
    /// Every replica id that this directory has seen is below this one.
    pub next_replica_id: u64,
    /// Incarnations that started earlier were dropped from the history, or their writes are already
    /// treated as suspect.
    history_start_ms: u64,
    /// This directory's incarnations, oldest first.
    history: Vec<Incarnation>,
    /// The latest incarnation seen of each other broker.
    pub peers: BTreeMap<i32, Incarnation>,
}

/// Whether the loaded file is the one that was originally written.
#[derive(Debug, PartialEq, Eq)]
pub enum Provenance {
    Absent,
    Original(Incarnations),
    /// The file was copied or is corrupt.
    Copy(Incarnations),
}

impl Incarnations {
    pub fn load(env: &Env, directory: &Path) -> Result<Provenance> {
        let path = directory.join(FILE_NAME);
        let loaded = frame::load(&*env.fs, &path, Kind::INCARNATIONS);
        match loaded.and_then(|body| body.map(|body| decode(&path, &body)).transpose()) {
            Ok(None) => Ok(Provenance::Absent),
            Ok(Some((birth_time, incarnations))) => {
                let stat = env.fs.stat(&path).map_err(|e| Error::io("stat", &path, e))?;
                Ok(if stat.birth_time == birth_time {
                    Provenance::Original(incarnations)
                } else {
                    Provenance::Copy(incarnations)
                })
            }
            Err(error) if error.is_damage() => Ok(Provenance::Copy(Incarnations::default())),
            Err(error) => Err(error),
        }
    }

    /// Saves the file. Durable on return.
    pub fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        let encode = |birth_time: u64| frame::encode(Kind::INCARNATIONS, &self.encode(birth_time));
        ownership::replace_with_birth_time(&*env.fs, &directory.join(FILE_NAME), encode)
    }

    /// Removes the file, so that the directory starts a new history.
    pub(crate) fn remove(env: &Env, directory: &Path) -> Result<()> {
        ownership::remove(&*env.fs, &directory.join(FILE_NAME))
    }

    /// Adds the incarnation of this process.
    pub fn start(&mut self, now_ms: u64) {
        let after_last = self.current().map_or(self.history_start_ms, |last| last.start_ms.saturating_add(1));
        self.history.push(Incarnation { start_ms: now_ms.max(after_last), sequence: 0 });
        if self.history.len() > HISTORY_MAX {
            self.history.remove(0);
            self.history_start_ms = self.history[0].start_ms;
        }
    }

    /// Starts a new incarnation and discards the history, so that no earlier incarnation counts as
    /// a sign of a rollback. Call this once all replicas are marked as having lost their votes.
    pub fn restart(&mut self, now_ms: u64) {
        self.start(now_ms);
        self.history.drain(..self.history.len() - 1);
        self.history_start_ms = self.history[0].start_ms;
    }

    pub fn current(&self) -> Option<Incarnation> {
        self.history.last().copied()
    }

    /// This directory's incarnations since it was last copied or rolled back, oldest first.
    pub fn history(&self) -> &[Incarnation] {
        &self.history
    }

    pub fn increment_sequence(&mut self) {
        if let Some(current) = self.history.last_mut() {
            current.sequence += 1;
        }
    }

    /// Whether the directory is at least as new as an incarnation that another broker has seen of
    /// it.
    pub fn includes(&self, seen: Incarnation) -> bool {
        let covers =
            |incarnation: &Incarnation| incarnation.start_ms == seen.start_ms && incarnation.sequence >= seen.sequence;
        seen.start_ms < self.history_start_ms || self.history.iter().any(covers)
    }

    fn encode(&self, birth_time: u64) -> Vec<u8> {
        let mut body = [birth_time, self.next_replica_id, self.history_start_ms].map(u64::to_be_bytes).concat();
        let encode_incarnation =
            |incarnation: &Incarnation| [incarnation.start_ms, incarnation.sequence].map(u64::to_be_bytes).concat();
        frame::put_string(&mut body, &self.address);
        body.extend((self.history.len() as u32).to_be_bytes());
        body.extend(self.history.iter().flat_map(encode_incarnation));
        body.extend((self.peers.len() as u32).to_be_bytes());
        for (node_id, seen) in &self.peers {
            body.extend(node_id.to_be_bytes());
            body.extend(encode_incarnation(seen));
        }
        body
    }
}

fn decode(path: &Path, body: &[u8]) -> Result<(u64, Incarnations)> {
    let mut fields = FieldReader::new(path, body);
    let incarnation =
        |fields: &mut FieldReader<'_>| Ok(Incarnation { start_ms: fields.u64()?, sequence: fields.u64()? });
    let (birth_time, next_replica_id, history_start_ms) = (fields.u64()?, fields.u64()?, fields.u64()?);
    let mut incarnations =
        Incarnations { address: fields.string()?, next_replica_id, history_start_ms, ..Default::default() };
    for _ in 0..fields.u32()? {
        incarnations.history.push(incarnation(&mut fields)?);
    }
    for _ in 0..fields.u32()? {
        incarnations.peers.insert(fields.i32()?, incarnation(&mut fields)?);
    }
    fields.finish()?;
    Ok((birth_time, incarnations))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(start_ms: u64, sequence: u64) -> Incarnation {
        Incarnation { start_ms, sequence }
    }

    #[test]
    fn a_renamed_directory_is_the_original_and_a_copied_one_is_not() {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let [first, renamed, backup] = ["first", "renamed", "backup"].map(|name| temp.path().join(name));
        std::fs::create_dir(&first).unwrap();
        std::fs::create_dir(&backup).unwrap();
        assert_eq!(Incarnations::load(&env, &first).unwrap(), Provenance::Absent);
        let mut saved = Incarnations { address: "a:1".into(), next_replica_id: 5, ..Incarnations::default() };
        saved.start(100);
        saved.peers.insert(2, seen(7, 8));
        saved.save(&env, &first).unwrap();
        std::fs::rename(&first, &renamed).unwrap();
        assert_eq!(Incarnations::load(&env, &renamed).unwrap(), Provenance::Original(saved.clone()));
        // Creation times have the resolution of the kernel's tick.
        std::thread::sleep(std::time::Duration::from_millis(20));
        std::fs::copy(renamed.join(FILE_NAME), backup.join(FILE_NAME)).unwrap();
        assert_eq!(Incarnations::load(&env, &backup).unwrap(), Provenance::Copy(saved.clone()));
        saved.save(&env, &renamed).unwrap();
        std::fs::copy(backup.join(FILE_NAME), renamed.join(FILE_NAME)).unwrap();
        assert_eq!(Incarnations::load(&env, &renamed).unwrap(), Provenance::Copy(saved), "overwritten in place");
        std::fs::write(renamed.join(FILE_NAME), b"LEATINCA").unwrap();
        assert_eq!(Incarnations::load(&env, &renamed).unwrap(), Provenance::Copy(Incarnations::default()));
    }

    #[test]
    fn a_snapshot_never_includes_later_incarnations() {
        let mut original = Incarnations::default();
        original.start(100);
        let mut snapshot = original.clone();
        original.increment_sequence();
        original.start(200);
        assert!([seen(100, 0), seen(100, 1), seen(200, 0)].iter().all(|seen| original.includes(*seen)));
        (300..305).for_each(|now_ms| snapshot.start(now_ms));
        assert!(snapshot.includes(seen(100, 0)));
        assert!(!snapshot.includes(seen(100, 1)) && !snapshot.includes(seen(200, 0)));
        snapshot.restart(400);
        assert!(snapshot.includes(seen(200, 0)) && !snapshot.includes(seen(500, 0)));
    }

    #[test]
    fn clock_regression_and_many_restarts_are_not_mistaken_for_a_rollback() {
        let mut history = Incarnations::default();
        history.start(100);
        for _ in 0..2 * HISTORY_MAX {
            let before = history.current().unwrap();
            history.start(50);
            assert!(history.current().unwrap().start_ms > before.start_ms && history.includes(before));
        }
        assert!(history.includes(seen(100, 0)) && history.history.len() == HISTORY_MAX);
    }
}
