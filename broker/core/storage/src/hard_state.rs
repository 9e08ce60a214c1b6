//! Hard state (term and vote) of every Raft group in a data directory, stored in one append-only
//! file. One sync covers all pending records.
//!
//! If a replica forgets a vote it cast, a term can have two leaders. This module therefore never
//! guesses: if any record is unreadable, every group in the directory is assumed to have possibly
//! voted later than its stored hard state ([`HardState::loss_count`]).

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, HEADER_LEN, Kind};
use crate::fs::{self, File, Mode};
use crate::ownership;

const KIND: Kind = Kind::HARD_STATES;
const LOST_VOTES_KIND: Kind = Kind::LOST_VOTES;
const RECORD_LEN: usize = 40;
/// A lost vote is stored as a reserved replica id that encodes the loss count. This many of the
/// highest ids are reserved.
const LOSS_COUNT_MAX: u64 = 1 << 8;
/// Assumed number of earlier losses if the `lost-votes` file is unreadable.
const LOSS_COUNT_UNKNOWN: u64 = 16;
/// The `lost-votes` file stores an upper bound on the terms voted in, rounded up to a multiple of
/// this, so that the file is rarely written.
const TERM_BOUND_STEP: u64 = 1 << 16;
/// The file is rewritten when it has at least this many records and more than half are superseded.
const REWRITE_RECORDS_MIN: u64 = 1024;

/// A Raft group: one partition of one incarnation of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupId {
    pub topic_id: Uuid,
    pub partition: i32,
}

impl GroupId {
    /// The cluster's metadata group.
    pub const METADATA: GroupId = GroupId { topic_id: Uuid::nil(), partition: 0 };
}

impl From<(Uuid, i32)> for GroupId {
    fn from((topic_id, partition): (Uuid, i32)) -> Self {
        Self { topic_id, partition }
    }
}

/// Key of the hard state that applies to every group without a record. Present only while some
/// groups may have lost their records.
const DEFAULT_GROUP: GroupId = GroupId { topic_id: Uuid::nil(), partition: -1 };

/// A voter's persistent Raft state: it never goes below `term`, and in `term` it voted for replica
/// `vote` (0: none).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    pub term: u64,
    pub vote: u64,
}

impl HardState {
    /// The hard state of a group that may have lost its latest votes. `term` is the last readable
    /// term; the group may have voted for any replica in that term or a later one. `loss_count` is
    /// the number of losses in this directory, including this one.
    pub fn lost(term: u64, loss_count: u64) -> Self {
        Self { term, vote: u64::MAX - (loss_count.clamp(1, LOSS_COUNT_MAX) - 1) }
    }

    /// Returns the bound to store in the `lost-votes` file after a vote in `term`: no vote was cast
    /// in the returned term or a later one. 0 if no bound needs to be stored.
    pub fn vote_term_bound(term: u64) -> u64 {
        if term < TERM_BOUND_STEP { 0 } else { (term / TERM_BOUND_STEP + 1) * TERM_BOUND_STEP }
    }

    /// If the vote was lost, returns how many times the directory had lost votes, including that
    /// time.
    pub fn loss_count(self) -> Option<u64> {
        (self.vote > u64::MAX - LOSS_COUNT_MAX).then(|| u64::MAX - self.vote + 1)
    }
}

/// Stores the hard state of all Raft groups in a data directory.
#[derive(Debug)]
pub struct HardStateStore {
    env: Env,
    path: PathBuf,
    file: Arc<dyn File>,
    states: HashMap<GroupId, HardState>,
    /// File length in bytes; `records` is the number of records in the file, including superseded
    /// ones.
    file_len: u64,
    records: u64,
    /// Records added since the last sync.
    unwritten_records: Vec<u8>,
    skipped: u64,
    offline_reason: Option<Arc<str>>,
    losses: VoteLosses,
    /// The highest term in which any group has voted or is about to vote.
    max_term: u64,
}

/// Contents of the `lost-votes` file, which is separate so that it survives the loss of the hard
/// state file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct VoteLosses {
    /// How many times hard state was lost.
    loss_count: u64,
    /// No group in the directory has voted in this term or a later one; 0 if no bound was recorded.
    vote_term_bound: u64,
}

impl HardStateStore {
    /// Creates the file in a new data directory, before `meta`. A directory with `meta` but no hard
    /// state file (named "ballots") has therefore lost its hard state.
    pub(crate) fn create(env: &Env, directory: &Path, votes_lost: bool) -> Result<()> {
        let hard_states = votes_lost.then(|| (DEFAULT_GROUP, HardState::lost(0, 1))).into_iter().collect();
        ownership::replace(&*env.fs, &directory.join("ballots"), &encode(&hard_states))
    }

    /// Loads the hard state of a data directory. Within one boot (see
    /// [`DataDir::same_boot`](crate::DataDir::same_boot)) all written records are present. After a
    /// power loss the last ones may be incomplete: they were not synced, so none of their votes was
    /// ever sent.
    pub fn open(env: &Env, directory: &Path, same_boot: bool) -> Result<Self> {
        let path = directory.join("ballots");
        let mut decoded = match frame::read(&*env.fs, &path) {
            Ok(Some(bytes)) => decode(&path, &bytes, same_boot)?,
            Ok(None) if env.fs.stat(&directory.join("meta")).is_err() => DecodedFile::default(),
            Ok(None) => DecodedFile { corruption: Some("it is missing".to_owned()), ..DecodedFile::default() },
            Err(error) if error.is_unreadable() => {
                DecodedFile { corruption: Some(error.to_string()), ..DecodedFile::default() }
            }
            Err(error) => return Err(error),
        };
        let mut losses = VoteLosses::load(env, directory)?;
        if let Some(corruption) = &decoded.corruption {
            tracing::error!(file = %path.display(), %corruption, "votes were lost: this broker's replicas do not vote or lead until they have caught up");
            losses.loss_count += 1;
            env.with_reserve(|| losses.store(env, directory))?;
            // Without a bound, the replicas may also have voted in the terms they skipped to after
            // earlier losses.
            let loss_count = if losses.vote_term_bound == 0 { losses.loss_count } else { 1 };
            let lost = |term: u64| HardState::lost(term.max(losses.vote_term_bound), loss_count);
            decoded.states.values_mut().for_each(|hard_state| *hard_state = lost(hard_state.term));
            decoded.states.insert(DEFAULT_GROUP, lost(0));
        }
        let DecodedFile { states, records, skipped, .. } = decoded;
        let is_intact = decoded.corruption.is_none() && skipped == 0 && records.is_some();
        if !is_intact {
            // Drop the bad records: once valid ones follow them, they would count as corruption.
            env.with_reserve(|| ownership::replace(&*env.fs, &path, &encode(&states)))?;
        }
        let records = records.filter(|_| is_intact).unwrap_or(states.len() as u64);
        let file = env.fs.open(&path, Mode::Write).map_err(|e| Error::io("open", &path, e))?;
        let file_len = (HEADER_LEN + 8) as u64 + records * RECORD_LEN as u64;
        // The last process may have written a vote without syncing it, and a replica would grant
        // it again. After a failed sync, only another write makes the pages dirty.
        // A copy-on-write file system needs space for that.
        env.with_reserve(|| {
            if env.is_page_cache_suspect() {
                let rewritten =
                    fs::read_to_vec(&*file, file_len as usize, 0).and_then(|it| fs::write_all_at(&*file, &it, 0));
                rewritten.map_err(|e| Error::io("write", &path, e))?;
            }
            file.sync_data().map_err(|e| Error::io("sync", &path, e)).inspect_err(|_| env.record_sync_failure())
        })?;
        let max_term = states.values().map(|hard_state| hard_state.term).max().unwrap_or(0);
        let (env, unwritten_records, offline_reason) = (env.clone(), Vec::new(), None);
        let mut hard_states = Self {
            env,
            path,
            file,
            states,
            file_len,
            records,
            unwritten_records,
            skipped,
            offline_reason,
            losses,
            max_term,
        };
        match hard_states.persist_term_bound() {
            // The next vote retries the write.
            Err(error) if error.is_full() => {}
            result => result?,
        }
        Ok(hard_states)
    }

    /// Returns a group's latest hard state.
    pub fn get(&self, group: GroupId) -> Option<HardState> {
        self.states.get(&group).or_else(|| self.states.get(&DEFAULT_GROUP)).copied()
    }

    /// Narrows a loss of hard state to `groups`, the groups stored in this directory. Only they
    /// stay marked as having lost a vote: this node has never voted in any other group.
    pub fn resolve_lost_votes(&mut self, groups: impl IntoIterator<Item = GroupId>) -> Result<()> {
        let Some(lost) = self.states.remove(&DEFAULT_GROUP) else { return Ok(()) };
        for group in groups {
            self.states.entry(group).or_insert(lost);
        }
        self.env.clone().with_reserve(|| self.rewrite())
    }

    /// Whether all votes were lost and [`HardStateStore::resolve_lost_votes`] has not been called
    /// yet.
    pub fn has_unresolved_loss(&self) -> bool {
        self.states.contains_key(&DEFAULT_GROUP)
    }

    /// Marks a group's vote as lost, so that its replica recovers before it participates. Durable
    /// on return.
    pub fn mark_vote_lost(&mut self, group: GroupId) -> Result<()> {
        let hard_state = self.get(group).unwrap_or_default();
        self.record(group, HardState::lost(hard_state.term, hard_state.loss_count().unwrap_or(1)));
        self.env.clone().with_reserve(|| self.sync())
    }

    /// Marks the vote of every group as lost, including groups unknown to this directory.
    pub fn mark_all_votes_lost(&mut self) -> Result<()> {
        self.states.entry(DEFAULT_GROUP).or_default();
        for hard_state in self.states.values_mut() {
            *hard_state = HardState::lost(hard_state.term, hard_state.loss_count().unwrap_or(1));
        }
        self.env.clone().with_reserve(|| self.rewrite())
    }

    /// Clears all lost-vote marks, for a directory that bootstraps a new cluster in which no node
    /// has voted yet.
    pub fn clear_lost_votes(&mut self) -> Result<()> {
        self.states.remove(&DEFAULT_GROUP);
        self.states
            .values_mut()
            .filter(|hard_state| hard_state.loss_count().is_some())
            .for_each(|hard_state| hard_state.vote = 0);
        self.rewrite()
    }

    /// Retains only the matching groups; the others were deleted or moved away while the broker was
    /// down.
    pub fn retain(&mut self, should_retain: impl Fn(&GroupId) -> bool) {
        self.states.retain(|group, _| *group == DEFAULT_GROUP || should_retain(group));
        let is_due = self.records >= REWRITE_RECORDS_MIN && (self.states.len() as u64) * 2 < self.records;
        if let Some(Err(error)) = is_due.then(|| self.rewrite()) {
            tracing::debug!(%error, "could not compact the hard state file; retrying on the next vote");
        }
    }

    /// Number of incomplete records that were skipped: the machine restarted before their sync.
    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Records a hard state unless the group has a newer one. Nothing may rely on it before
    /// [`HardStateStore::sync`].
    pub fn record(&mut self, group: GroupId, hard_state: HardState) {
        let is_stale = |existing: &HardState| {
            existing.term > hard_state.term || existing.term == hard_state.term && hard_state.vote == 0
        };
        let existing = self.states.get(&group);
        if existing != Some(&hard_state) && !existing.is_some_and(is_stale) {
            self.max_term = self.max_term.max(hard_state.term);
            self.states.insert(group, hard_state);
            put_record(&mut self.unwritten_records, group, hard_state);
        }
    }

    /// Removes a deleted group. Its records remain until the file is next rewritten.
    pub fn remove(&mut self, group: GroupId) {
        self.states.remove(&group);
    }

    /// Whether a sync has failed.
    pub fn is_offline(&self) -> bool {
        self.offline_reason.is_some()
    }

    /// Makes all records durable. A failed write can be retried; a failed sync is permanent.
    pub fn sync(&mut self) -> Result<()> {
        if let Some(reason) = &self.offline_reason {
            return Err(Error::Offline { reason: reason.clone() });
        }
        if self.unwritten_records.is_empty() {
            return Ok(());
        }
        // Raise the bound first: after a later loss, recovery skips only the terms below it.
        self.persist_term_bound()?;
        let added = (self.unwritten_records.len() / RECORD_LEN) as u64;
        if self.records + added >= REWRITE_RECORDS_MIN && (self.states.len() as u64) * 2 < self.records + added {
            return self.rewrite();
        }
        if let Err(e) = fs::write_all_at(&*self.file, &self.unwritten_records, self.file_len) {
            // A partial record left by a full disk would count as corruption after a restart.
            let _ = self.file.truncate(self.file_len);
            return Err(Error::io("write", &self.path, e));
        }
        if let Err(e) = self.file.sync_data() {
            let error = Error::io("sync", &self.path, e);
            self.env.record_sync_failure();
            self.offline_reason = Some(error.to_string().into());
            return Err(error);
        }
        self.file_len += self.unwritten_records.len() as u64;
        self.records += added;
        self.unwritten_records.clear();
        Ok(())
    }

    /// Persists the upper bound on the terms voted in, if it has increased.
    fn persist_term_bound(&mut self) -> Result<()> {
        let vote_term_bound = HardState::vote_term_bound(self.max_term);
        if vote_term_bound > self.losses.vote_term_bound {
            let losses = VoteLosses { vote_term_bound, ..self.losses };
            losses.store(&self.env, self.path.parent().unwrap_or(Path::new(".")))?;
            self.losses = losses;
        }
        Ok(())
    }

    /// Replaces the file with one that contains only the current records.
    fn rewrite(&mut self) -> Result<()> {
        let bytes = encode(&self.states);
        ownership::replace(&*self.env.fs, &self.path, &bytes)?;
        self.file = self.env.fs.open(&self.path, Mode::Write).map_err(|e| Error::io("open", &self.path, e))?;
        self.file_len = bytes.len() as u64;
        self.records = self.states.len() as u64;
        self.unwritten_records.clear();
        Ok(())
    }
}

impl VoteLosses {
    fn load(env: &Env, directory: &Path) -> Result<VoteLosses> {
        let path = directory.join("lost-votes");
        let unknown = VoteLosses { loss_count: LOSS_COUNT_UNKNOWN, vote_term_bound: 0 };
        match frame::read(&*env.fs, &path) {
            Ok(None) => Ok(VoteLosses::default()),
            Ok(Some(bytes)) => Ok(frame::decode(&path, LOST_VOTES_KIND, &bytes).map_or(unknown, |(body, _)| {
                let mut fields = FieldReader::new(&path, body);
                let loss_count = fields.u64().unwrap_or(LOSS_COUNT_UNKNOWN);
                // Earlier releases do not write this field.
                VoteLosses { loss_count, vote_term_bound: fields.u64().unwrap_or(0) }
            })),
            Err(error) if error.is_unreadable() => Ok(unknown),
            Err(error) => Err(error),
        }
    }

    fn store(self, env: &Env, directory: &Path) -> Result<()> {
        let body = [self.loss_count.to_be_bytes(), self.vote_term_bound.to_be_bytes()].concat();
        ownership::replace(&*env.fs, &directory.join("lost-votes"), &frame::encode(LOST_VOTES_KIND, &body))
    }
}

fn encode(hard_states: &HashMap<GroupId, HardState>) -> Vec<u8> {
    let mut bytes = frame::encode(KIND, &(hard_states.len() as u64).to_be_bytes());
    let mut sorted: Vec<_> = hard_states.iter().collect();
    sorted.sort_unstable_by_key(|(group, _)| **group);
    for (group, hard_state) in sorted {
        put_record(&mut bytes, *group, *hard_state);
    }
    bytes
}

fn put_record(out: &mut Vec<u8>, group: GroupId, hard_state: HardState) {
    let start = out.len();
    out.extend_from_slice(group.topic_id.as_bytes());
    out.extend_from_slice(&group.partition.to_be_bytes());
    out.extend_from_slice(&hard_state.term.to_be_bytes());
    out.extend_from_slice(&hard_state.vote.to_be_bytes());
    let crc = crc32fast::hash(&out[start..]);
    out.extend_from_slice(&crc.to_be_bytes());
}

/// The decoded contents of a hard state file.
#[derive(Debug, Default)]
struct DecodedFile {
    states: HashMap<GroupId, HardState>,
    /// Number of records; `None` without a file.
    records: Option<u64>,
    /// Number of trailing records that a power loss left incomplete.
    skipped: u64,
    corruption: Option<String>,
}

fn decode(path: &Path, bytes: &[u8], same_boot: bool) -> Result<DecodedFile> {
    let header =
        frame::decode(path, KIND, bytes).and_then(|(body, records)| Ok((FieldReader::new(path, body).u64()?, records)));
    let (synced_count, records, mut corruption) = match header {
        Ok((synced_count, records)) => (synced_count, records, None),
        Err(error @ Error::NewerFormat { .. }) => return Err(error),
        // The header is corrupt, but each record has its own checksum.
        Err(error) => (0, bytes.get(HEADER_LEN + 8..).unwrap_or_default(), Some(error.to_string())),
    };
    let mut decoded = DecodedFile::default();
    let mut record_count = 0;
    for record in records.chunks(RECORD_LEN) {
        record_count += 1;
        match parse(path, record)? {
            Some((group, hard_state)) => {
                decoded.states.insert(group, hard_state);
                // A valid record follows the bad one, so this is not a torn tail.
                if decoded.skipped > 0 {
                    corruption = Some(format!("a record before number {record_count} does not match its CRC-32"));
                }
            }
            None if same_boot || record_count <= synced_count => {
                corruption = Some(format!("record {record_count} does not match its CRC-32"))
            }
            None => decoded.skipped += 1,
        }
    }
    if record_count < synced_count {
        corruption = Some(format!("it holds only {record_count} of {synced_count} synced records"));
    }
    Ok(DecodedFile { records: Some(record_count), corruption, ..decoded })
}

fn parse(path: &Path, record: &[u8]) -> Result<Option<(GroupId, HardState)>> {
    let Some((fields, crc)) = record.split_at_checked(RECORD_LEN - 4) else {
        return Ok(None);
    };
    if crc != crc32fast::hash(fields).to_be_bytes() {
        return Ok(None);
    }
    let mut fields = FieldReader::new(path, fields);
    let group = GroupId { topic_id: Uuid::from_bytes(fields.array()?), partition: fields.i32()? };
    Ok(Some((group, HardState { term: fields.u64()?, vote: fields.u64()? })))
}
