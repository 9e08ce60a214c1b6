//! What goes wrong with nodes, their links and their disks.

use bytes::Bytes;
use leat_metadata::{Image, Partition};
use leat_protocol::records::BatchHeader;
use leat_replica::Event;
use leat_storage::GroupId;

use super::super::disk::Found;
use super::Plant;
use super::operator::Harm;
use super::world::{World, is_keyed, tell};

/// Of so many crashes one takes a node's votes with it.
const LOST_VOTE_EVERY: u32 = 5;

/// Of so many processes that end one has failed to sync.
const FAILED_SYNC_EVERY: u32 = 4;

/// Steps after which a node that has fallen silent is missed, at most: packets that vanish tell nobody.
const SILENT_FOR: u32 = 600;

impl World {
    /// Something that an operator, or a false alarm, may do at any time.
    pub(super) fn unrest(&mut self, at: usize) -> Result<(), String> {
        let Some(group) = self.some_group(at) else { return Ok(()) };
        let rank = self.random.below(3);
        let members: Vec<u64> =
            self.nodes[at].placement(group).iter().flat_map(|placed| placed.members()).map(|held| held.id).collect();
        match self.random.below(3) {
            0 => self.event(at, group, Event::LeaderLost { rank }),
            1 => self.event(at, group, Event::Campaign),
            _ if members.is_empty() => Ok(()),
            _ => {
                let to = members[self.random.below(members.len())];
                self.event(at, group, Event::Transfer { to })
            }
        }
    }

    /// A node can't be heard, or can't hear, or both.
    pub(super) fn cut_off(&mut self, at: usize) -> Result<(), String> {
        let (from, to, id) = (self.random.per_mille(700), self.random.per_mille(700), self.nodes[at].id);
        tell!(self, "node {id} can't {}", if from { "be heard" } else { "hear" });
        for other in 1..=self.nodes.len() as i32 {
            // Now and then some links are left.
            if other == id || self.random.per_mille(200) {
                continue;
            }
            if from {
                self.network.cut(id, other, self.now + self.now % SILENT_FOR);
            }
            if to {
                self.network.cut(other, id, self.now + self.now % SILENT_FOR);
            }
        }
        Ok(())
    }

    /// A node's disks have little room left, until somebody makes some.
    pub(super) fn fill(&mut self, at: usize) -> Result<(), String> {
        tell!(self, "node {}'s disks are full", at + 1);
        let room = self.random.below(2000) as u64;
        let node = &mut self.nodes[at];
        node.full_until = self.now + self.random.below(600) as u32;
        node.held.values_mut().for_each(|held| held.disk.set_room(Some(room)));
        self.summary.full += 1;
        Ok(())
    }

    pub(super) fn crash(&mut self, at: usize, power: bool) -> Result<(), String> {
        if !self.nodes[at].up {
            return Ok(());
        }
        tell!(self, "node {} {}", at + 1, if power { "loses power" } else { "is killed" });
        // Nothing is drawn for these, so that other faults stay what they are.
        let fails = !power && self.now.is_multiple_of(FAILED_SYNC_EVERY);
        let often = self.options.plant == Some(Plant::LossUnnoticed);
        let forgets = often || self.now.is_multiple_of(LOST_VOTE_EVERY) && self.can_distrust(at);
        self.network.ended(at as i32 + 1, &mut self.random);
        let node = &mut self.nodes[at];
        node.up = false;
        node.missed_from = if power { self.now + self.now % SILENT_FOR } else { 0 };
        node.reads.clear();
        node.not_before = self.now + self.random.below(400) as u32;
        for held in node.held.values_mut() {
            held.end();
            match power {
                true => held.disk.cut_power(&mut self.random)?,
                false if fails => held.disk.fail_sync(&mut self.random)?,
                false => held.disk.kill(&mut self.random),
            }
            if forgets {
                held.disk.lose_ballot()?;
                held.harm = held.harm.or(Some(Harm::Distrusted));
            }
        }
        *(if power { &mut self.summary.power_cuts } else { &mut self.summary.kills }) += 1;
        self.summary.failed_syncs += u64::from(fails);
        if self.options.stored && self.random.per_mille(300) {
            self.rot(at)?;
        }
        if !self.healed && self.random.per_mille(if self.options.stored { 300 } else { 150 }) {
            self.spoil(at)?;
        }
        let nodes = self.nodes.len();
        for (_, producer) in self.producers.iter_mut().filter(|(_, producer)| producer.leader % nodes == at) {
            producer.disconnected(&mut self.random);
        }
        Ok(())
    }

    /// A node's disks are read with a bit of each changed, as if it had rotted: what is read there is what was written, or nothing.
    fn rot(&mut self, at: usize) -> Result<(), String> {
        for group in self.groups_of(at) {
            let Some((opening, _)) = self.opening(at, group) else { continue };
            let held = self.nodes[at].held.get(&group);
            let rotten = held.map(|held| held.disk.rotten(&mut self.random)).transpose()?.flatten();
            // What is damaged may refuse to open.
            let Some(mut disk) = rotten else { continue };
            let Ok(start) = disk.open(&opening).and_then(Found::whole) else { continue };
            self.summary.rots += 1;
            let entries = &self.accounts.entry(group).or_default().ledger.entries;
            let (first_index, log_start) = disk.begin();
            for index in first_index..disk.next_index() {
                let is_saved = index <= start.applied;
                if !disk.read(index, index + 1).iter().all(|frame| entries.knows(Some(index), frame, is_saved)) {
                    return Err(format!("{group:?} on node {}: entry {index} has rotted and is read", at + 1));
                }
            }
            let served = disk.records(log_start, i64::MAX).map(|(batches, _)| batches).unwrap_or_default();
            let is_saved = |batch: &Bytes| {
                BatchHeader::parse(batch).is_ok_and(|header| header.next_offset() <= start.applied_end_offset)
            };
            // Compaction has written others.
            if !is_keyed(group) && !served.iter().all(|batch| entries.knows(None, batch, is_saved(batch))) {
                return Err(format!("{group:?} on node {}: records have rotted and are served", at + 1));
            }
        }
        Ok(())
    }

    /// A node's disks are gone for good, where nothing is lost with them: it holds one of two or more replicas, and of no
    /// partition that changes. A new node comes for it. It is one that votes on the metadata, and few of those: nobody takes a
    /// broker out of the metadata, so that one which is lost may never become a voter.
    pub(super) fn lose(&mut self, at: usize) -> Result<(), String> {
        let own = at as i32 + 1;
        let fewest = if self.options.operated { 2 } else { 3 };
        let settled = |group: GroupId, placed: &Partition| {
            placed.change.is_none() && placed.replicas.len() >= fewest && self.harmed(group) == (0, 0)
        };
        let unharmed = |topic: &leat_metadata::Topic| {
            let mut held = (0..).zip(&topic.partitions).filter(|(_, placed)| placed.replica_on(own).is_some());
            held.all(|(partition, placed)| settled(GroupId { topic_id: topic.id, partition }, placed))
        };
        let votes = |image: &Image| image.metadata().replicas.iter().any(|held| held.node_id == own);
        let image = &self.operator.image.1;
        let safe = !self.lacks_topics()
            && self.operator.draining.is_none()
            && image.topics().all(|topic| unharmed(topic))
            && settled(GroupId::METADATA, image.metadata())
            && votes(image)
            && self.nodes[at].up;
        if !safe {
            return Ok(());
        }
        self.crash(at, true)?;
        self.summary.lost += 1;
        if self.options.plant == Some(Plant::IdReused) {
            for group in self.nodes[at].held.keys().copied().collect::<Vec<_>>() {
                let disk = self.new_disk();
                if let Some(held) = self.nodes[at].held.get_mut(&group) {
                    held.disk = disk;
                }
            }
            self.nodes[at].not_before = 0;
            return Ok(());
        }
        tell!(self, "node {} is lost for good", at + 1);
        self.nodes[at].lost = true;
        self.nodes[at].held.clear();
        let met = self.nodes[0].met.clone();
        self.add_node(Partition { observers: Vec::new(), ..met });
        Ok(())
    }
}
