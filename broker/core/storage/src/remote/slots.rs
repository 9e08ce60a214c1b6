//! The cache's bookkeeping: what is cached, what is downloaded next, and what is evicted for it.
//! No I/O and no clock.
//!
//! A part counts against the budget from the start of its download until it is evicted, and is not
//! evicted while it is being read or sent. Downloads that do not fit wait in a FIFO queue.

mod eviction;

use std::collections::{HashMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use self::eviction::{BYTES_READ_PER_WASTED, Eviction, WASTE_BYTES_MAX};
use super::format::{Block, Footer};
use super::part::Part;
use super::{CacheStats, Chunk};
use crate::hard_state::GroupId;

/// Footers and failures that are kept, in addition to the budget. A footer of a 64 MiB chunk takes
/// about 5 KiB.
const UNCHARGED_SLOTS_MAX: usize = 1024;
/// The size of a ranged read: large enough that the request's latency and price matter little.
const PART_BYTES_MAX: u64 = 4 << 20;
/// A small cache uses smaller parts, down to single blocks, to hold at least this many.
const PARTS_MIN: u64 = 16;
/// Reads return a download's error for this long. It doubles with each consecutive failure.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Fewer consecutive failures are normal for an object store.
const FAILURES_MIN: u32 = 3;
/// How long a failing download is reported after the last attempt to read it.
const FAILURE_MEMORY: Duration = Duration::from_secs(60);
/// Parts that are downloaded ahead of a sequential reader. It starts at two, and doubles with each
/// part read.
const READ_AHEAD_PARTS_MAX: u32 = 8;

/// Identifies a footer or a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) group: GroupId,
    pub(super) chunk: Chunk,
    /// The part's blocks; `None` for the footer.
    pub(super) blocks: Option<Range<usize>>,
}

/// Each read looks up dozens of keys. The random nonce stands for the rest of the chunk.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let first_block = self.blocks.as_ref().map_or(u64::MAX, |blocks| blocks.start as u64);
        let partition = u64::from(self.group.partition.cast_unsigned());
        u64::hash_slice(&[self.chunk.nonce, self.chunk.first_index, partition, first_block], state);
    }
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    Footer(Arc<Footer>),
    Part(Arc<Part>),
}

pub(super) enum Lookup {
    /// A part must be returned with [`Slots::release`].
    Hit(Content),
    /// The id of a pin, which must be returned with [`Slots::unpin`].
    Miss(u64),
    Failed(String),
}

/// What to do once the lock is released.
#[derive(Debug, Default)]
pub(super) struct Effects {
    pub(super) evicted: Vec<Content>,
    pub(super) wakers: Vec<Waker>,
    pub(super) downloads: Vec<(Key, Vec<Block>)>,
}

#[derive(Debug)]
enum State {
    Queued(Vec<Block>),
    Loading,
    Ready(Content),
    Failed { error: String, retry_at: Instant },
}

#[derive(Debug)]
struct Slot {
    state: State,
    /// Its charge against the budget; 0 for a footer.
    cost: u64,
    last_used: Instant,
    failures: u32,
    /// The tasks that wait for the download, by pin id.
    pins: HashMap<u64, Vec<Waker>>,
    /// Pins whose owners have not yet repeated their read.
    unread_pins: usize,
    readers: usize,
    /// No reader has requested it yet.
    is_read_ahead: bool,
    /// The read-ahead window of the reader that it was downloaded for; 0 if there is none.
    window: u32,
    bytes_read: u64,
    /// Its last reader needs no more of it.
    is_finished: bool,
}

impl Slot {
    fn new(now: Instant) -> Self {
        Self {
            state: State::Loading,
            cost: 0,
            last_used: now,
            failures: 0,
            pins: HashMap::new(),
            unread_pins: 0,
            readers: 0,
            is_read_ahead: false,
            window: 0,
            bytes_read: 0,
            is_finished: false,
        }
    }

    fn is_failing(&self, now: Instant) -> bool {
        self.failures >= FAILURES_MIN
            && !matches!(self.state, State::Ready(_))
            && now.saturating_duration_since(self.last_used) < FAILURE_MEMORY
    }
}

/// All footers and parts that are cached, requested, or failed recently.
#[derive(Debug)]
pub(super) struct Slots {
    budget_bytes: u64,
    slots: HashMap<Key, Slot>,
    queue: VecDeque<Key>,
    /// The length of the front of the queue, whose readers have nothing else to read.
    awaited_count: usize,
    /// The next download does not fit, and nothing has happened since that could change that.
    is_queue_blocked: bool,
    /// The cost of the parts that are being read or sent.
    held_bytes: u64,
    waste_allowance: i64,
    loading_parts: usize,
    next_pin: u64,
    stats: CacheStats,
    effects: Effects,
}

impl Slots {
    pub(super) fn new(budget_bytes: u64) -> Self {
        Self {
            budget_bytes,
            slots: HashMap::new(),
            queue: VecDeque::new(),
            awaited_count: 0,
            is_queue_blocked: false,
            held_bytes: 0,
            waste_allowance: WASTE_BYTES_MAX,
            loading_parts: 0,
            next_pin: 0,
            stats: CacheStats::default(),
            effects: Effects::default(),
        }
    }

    pub(super) fn stats(&self, now: Instant) -> CacheStats {
        let failing = self.slots.values().filter(|slot| slot.is_failing(now)).count() as u64;
        CacheStats { queued: self.queue.len() as u64, failing, ..self.stats }
    }

    pub(super) fn failing_chunks(&self, now: Instant) -> Vec<(GroupId, Chunk)> {
        self.slots.iter().filter(|(_, slot)| slot.is_failing(now)).map(|(key, _)| (key.group, key.chunk)).collect()
    }

    pub(super) fn forget_failures(&mut self, chunk: &Chunk) {
        self.slots.iter_mut().filter(|(key, _)| key.chunk == *chunk).for_each(|(_, slot)| slot.failures = 0);
    }

    pub(super) fn part_bytes(&self) -> u32 {
        PART_BYTES_MAX.min(self.budget_bytes / PARTS_MIN) as u32
    }

    /// The blocks of the cached or requested part that has `block`. A part is either one block, or
    /// the rest of a [`Footer::part_of`].
    fn find_part(&self, (group, chunk): (GroupId, Chunk), footer: &Footer, block: usize) -> Option<Range<usize>> {
        let whole = footer.part_of(block, self.part_bytes());
        let mut candidates =
            (whole.start..=block).map(|start| start..whole.end).chain(std::iter::once(block..block + 1));
        candidates.find(|blocks| self.slots.contains_key(&Key { group, chunk, blocks: Some(blocks.clone()) }))
    }

    /// The blocks of the part that has `block`, or that is to be downloaded for it.
    pub(super) fn choose_part(
        &self,
        object: (GroupId, Chunk),
        footer: &Footer,
        block: usize,
        now: Instant,
    ) -> Range<usize> {
        self.find_part(object, footer, block).unwrap_or_else(|| {
            let rest = block..footer.part_of(block, self.part_bytes()).end;
            let is_single =
                rest.len() == 1 || self.find_part(object, footer, block + 1).is_some() || self.is_crowded(now);
            if is_single { block..block + 1 } else { rest }
        })
    }

    /// Whether downloads wait, or whole parts for all readers would nearly fill the cache.
    fn is_crowded(&self, now: Instant) -> bool {
        let has_reader = |slot: &&Slot| slot.cost > 0 && !slot.is_finished && !slot.is_read_ahead && !slot.is_idle(now);
        let whole_parts = self.budget_bytes / u64::from(self.part_bytes().max(1));
        !self.queue.is_empty() || self.slots.values().filter(has_reader).count() as u64 > whole_parts * 3 / 4
    }

    /// Whether the records at `offset` can be read without waiting.
    pub(super) fn has_offset(&self, group: GroupId, chunk: Chunk, offset: i64) -> bool {
        let state = |blocks| self.slots.get(&Key { group, chunk, blocks }).map(|slot| &slot.state);
        let Some(State::Ready(Content::Footer(footer))) = state(None) else { return false };
        let block = footer.blocks.partition_point(|block| block.offsets.end <= offset);
        self.find_part((group, chunk), footer, block).is_some_and(|it| matches!(state(Some(it)), Some(State::Ready(_))))
    }

    /// Whether more than half of the budget is being read or sent.
    pub(super) fn is_mostly_held(&self) -> bool {
        self.held_bytes > self.budget_bytes / 2
    }

    /// Looks up a footer, or the part of `blocks`, and requests it if it is missing.
    pub(super) fn get(&mut self, key: &Key, blocks: &[Block], now: Instant) -> Lookup {
        let cost = self.cost(blocks);
        let is_new = !self.slots.contains_key(key);
        let slot = self.slots.entry(key.clone()).or_insert_with(|| Slot::new(now));
        let was_read_ahead = std::mem::take(&mut slot.is_read_ahead);
        slot.last_used = now;
        let needs_download = match &slot.state {
            State::Ready(content) => {
                slot.unread_pins = slot.unread_pins.saturating_sub(1);
                if let Content::Part(_) = content {
                    // A lookup needs the part only once. Other readers call `record_read`.
                    slot.is_finished |= slot.bytes_read == 0;
                    self.held_bytes += if slot.readers == 0 { slot.cost } else { 0 };
                    slot.readers += 1;
                    self.stats.hits += 1;
                }
                return Lookup::Hit(content.clone());
            }
            // No reader has seen the failure of a read-ahead, so the first one gets a new attempt.
            State::Failed { error, retry_at } if now < *retry_at && !was_read_ahead => {
                return Lookup::Failed(error.clone());
            }
            State::Failed { .. } => true,
            State::Queued(_) | State::Loading => is_new,
        };
        if needs_download && blocks.is_empty() {
            slot.state = State::Loading;
            self.effects.downloads.push((key.clone(), Vec::new()));
        } else if needs_download {
            (slot.state, slot.cost) = (State::Queued(blocks.to_vec()), cost);
            self.is_queue_blocked &= !self.queue.is_empty();
            self.queue.push_back(key.clone());
        }
        self.stats.misses += 1;
        self.next_pin += 1;
        slot.pins.insert(self.next_pin, Vec::new());
        slot.unread_pins += 1;
        Lookup::Miss(self.next_pin)
    }

    /// Eviction scans all parts. A minimum cost limits them to 512, or one for each MiB of a larger
    /// budget.
    fn cost(&self, blocks: &[Block]) -> u64 {
        if blocks.is_empty() { 0 } else { Part::memory_bytes(blocks).max((self.budget_bytes / 512).min(1 << 20)) }
    }

    /// Ends a read of a part.
    pub(super) fn release(&mut self, key: &Key) {
        if let Some(slot) = self.slots.get_mut(key) {
            slot.readers -= 1;
            self.held_bytes -= if slot.readers == 0 { slot.cost } else { 0 };
            self.is_queue_blocked &= !slot.is_finished && (self.awaited_count == 0 || self.waste_allowance <= 0);
        }
    }

    /// Removes a pin. A download that has not started is cancelled with its last pin.
    pub(super) fn unpin(&mut self, key: &Key, pin: u64) {
        let Some(slot) = self.slots.get_mut(key) else { return };
        // A waker can own the task that owns another pin, so it is not dropped under the lock.
        self.effects.wakers.extend(slot.pins.remove(&pin).into_iter().flatten());
        slot.unread_pins = slot.unread_pins.min(slot.pins.len());
        self.is_queue_blocked = false;
        if slot.pins.is_empty() && matches!(slot.state, State::Queued(_)) {
            self.slots.remove(key);
            self.awaited_count -= usize::from(self.queue.iter().take(self.awaited_count).any(|queued| queued == key));
            self.queue.retain(|queued| queued != key);
        }
    }

    /// The result of a pin's download. If there is none yet, `waker` is woken when there is.
    pub(super) fn poll(&mut self, key: &Key, pin: u64, waker: &Waker) -> Poll<Result<(), String>> {
        if let Some(position) = self.queue.iter().skip(self.awaited_count).position(|queued| queued == key) {
            self.queue.swap(self.awaited_count, self.awaited_count + position);
            self.awaited_count += 1;
        }
        // Parts may have stalled since the last attempt.
        self.is_queue_blocked = false;
        let slot = self.slots.get_mut(key);
        match slot.and_then(|slot| Some((&slot.state, slot.pins.get_mut(&pin)?))) {
            // Without a slot, the download succeeded and was evicted; the next read starts another.
            None | Some((State::Ready(_), _)) => Poll::Ready(Ok(())),
            Some((State::Failed { error, .. }, _)) => Poll::Ready(Err(error.clone())),
            Some((State::Queued(_) | State::Loading, wakers)) => {
                if !wakers.iter().any(|known| known.will_wake(waker)) {
                    wakers.push(waker.clone());
                }
                Poll::Pending
            }
        }
    }

    pub(super) fn is_queued(&self, key: &Key) -> bool {
        self.slots.get(key).is_some_and(|slot| matches!(slot.state, State::Queued(_)))
    }

    /// Records the result of a download that received `len` bytes.
    pub(super) fn finish(&mut self, key: &Key, result: Result<Content, String>, len: u64, now: Instant) {
        let Some(slot) = self.slots.get_mut(key) else { return };
        self.loading_parts -= usize::from(key.blocks.is_some());
        self.is_queue_blocked = false;
        self.stats.downloads += 1;
        self.stats.downloaded_bytes += len;
        slot.last_used = now;
        slot.state = match result {
            Ok(content) => State::Ready(content),
            Err(error) => {
                self.stats.download_errors += 1;
                self.stats.used_bytes -= std::mem::take(&mut slot.cost);
                let backoff = BACKOFF_MAX.min(BACKOFF_MIN * (1 << slot.failures.min(8)));
                slot.failures = slot.failures.saturating_add(1);
                State::Failed { error, retry_at: now + backoff }
            }
        };
        self.effects.wakers.extend(slot.pins.values_mut().flat_map(std::mem::take));
        if slot.cost == 0 {
            self.limit_uncharged_slots();
        }
    }

    fn limit_uncharged_slots(&mut self) {
        if self.slots.len() <= UNCHARGED_SLOTS_MAX {
            return;
        }
        let is_unused = |slot: &Slot| slot.cost == 0 && slot.pins.is_empty() && !matches!(slot.state, State::Loading);
        let mut unused: Vec<_> = self.slots.iter().filter(|(_, slot)| is_unused(slot)).collect();
        let excess = unused.len().saturating_sub(UNCHARGED_SLOTS_MAX);
        unused.sort_unstable_by_key(|(_, slot)| slot.last_used);
        let oldest: Vec<Key> = unused[..excess].iter().map(|(key, _)| (*key).clone()).collect();
        oldest.iter().for_each(|key| self.evict(key));
    }

    /// Records that `len` bytes of a part were read in order. Returns how many of the following
    /// parts to download; none for a reader that only samples the log.
    pub(super) fn record_read(&mut self, key: &Key, len: u64, is_at_end: bool) -> u32 {
        let Some(slot) = self.slots.get_mut(key) else { return 0 };
        slot.bytes_read += len;
        slot.is_finished = is_at_end;
        self.waste_allowance = WASTE_BYTES_MAX.min(self.waste_allowance + (len / BYTES_READ_PER_WASTED).cast_signed());
        let is_sequential = slot.window > 0 || is_at_end || slot.bytes_read >= slot.cost / 4;
        if is_sequential { (2 * slot.window).clamp(2, READ_AHEAD_PARTS_MAX) } else { 0 }
    }

    /// Returns a footer if it is cached, and otherwise starts its download.
    pub(super) fn read_footer_ahead(&mut self, key: Key, now: Instant) -> Option<Arc<Footer>> {
        match self.slots.get_mut(&key) {
            Some(Slot { state: State::Ready(Content::Footer(footer)), last_used, .. }) => {
                *last_used = now;
                return Some(footer.clone());
            }
            Some(_) => {}
            None => {
                self.slots.insert(key.clone(), Slot { is_read_ahead: true, ..Slot::new(now) });
                self.effects.downloads.push((key, Vec::new()));
            }
        }
        None
    }

    /// Starts the download of a part that no reader needs yet. Returns false if there is no space:
    /// read-ahead takes at most half of the budget, and nothing that another reader is using or
    /// waiting for.
    pub(super) fn read_part_ahead(&mut self, key: Key, blocks: &[Block], window: u32, now: Instant) -> bool {
        if let Some(slot) = self.slots.get_mut(&key) {
            (slot.window, slot.last_used) = (slot.window.max(window), now);
            return true;
        }
        if self.is_crowded(now) {
            return false;
        }
        let cost = self.cost(blocks);
        let ahead = self.slots.values().filter(|slot| slot.is_read_ahead && !slot.is_idle(now));
        let ahead_bytes = cost + ahead.map(|slot| slot.cost).sum::<u64>();
        if ahead_bytes > self.budget_bytes / 2 || !self.reserve(cost, Eviction::Finished, now) {
            return false;
        }
        self.slots.insert(key.clone(), Slot { cost, window, is_read_ahead: true, ..Slot::new(now) });
        self.effects.downloads.push((key, blocks.to_vec()));
        true
    }

    /// Starts the queued downloads that fit, and returns the effects of all calls so far.
    pub(super) fn take_effects(&mut self, now: Instant) -> Effects {
        while !self.is_queue_blocked
            && let Some(key) = self.queue.front().cloned()
        {
            let limit = match self.awaited_count > 0 {
                false => Eviction::Finished,
                true if self.loading_parts == 0 => Eviction::Pinned,
                true => Eviction::PartlyRead,
            };
            if !self.reserve(self.slots[&key].cost, limit, now) {
                self.is_queue_blocked = true;
                break;
            }
            self.queue.pop_front();
            self.awaited_count = self.awaited_count.saturating_sub(1);
            let state = self.slots.get_mut(&key).map(|slot| std::mem::replace(&mut slot.state, State::Loading));
            let Some(State::Queued(blocks)) = state else { unreachable!("the queue has only queued slots") };
            self.effects.downloads.push((key, blocks));
        }
        std::mem::take(&mut self.effects)
    }
}
