//! Three replicas, some with a slow disk: the leader stays, its memory is bounded, and the group
//! quiesces when idle.

use std::mem::take;

use bytes::{Bytes, BytesMut};
use leat_protocol::records::{BatchHeader, Builder, Compression};
use raft::eraftpb::{Entry, Message, MessageType};

use super::membership::with_voters as members;
use super::{Acks, Effects, Event, InitialState, ProposalOutcome, ReadRequest, Replica, Settings, TargetMembership};

/// Bytes that a leader holds for its followers.
const UNAPPLIED_MAX: u64 = 100_000;

fn replica(replica_id: u64, entry_cache_bytes_max: usize) -> Replica<usize> {
    let start = InitialState { replica_id, membership: members(1..=3), first_index: 1, ..InitialState::default() };
    let settings = Settings {
        entry_cache_bytes_max,
        unapplied_bytes_max: UNAPPLIED_MAX,
        min_insync_replicas: 2,
        coalesces_messages: true,
        ..Settings::default()
    };
    Replica::open(start, settings).unwrap()
}

/// A group whose writes are synced immediately, or held back by a slow disk.
struct Group {
    replicas: Vec<Replica<usize>>,
    /// Writes that slow disks have not synced yet.
    slow: Vec<Option<Vec<u64>>>,
    messages: Vec<Message>,
    responses: Vec<(usize, ProposalOutcome)>,
    reads: Vec<ReadRequest>,
    /// All frames that the first replica has written, including truncated ones.
    frames: Vec<Bytes>,
}

impl Group {
    /// The first replica leads, all are caught up, and nothing needs to be read back from disk.
    fn with_leader() -> Group {
        Group::with_leader_and_tail(usize::MAX)
    }

    fn without_leader(bytes_max: usize) -> Group {
        let replicas = (1..=3).map(|replica_id| replica(replica_id, bytes_max)).collect();
        let (messages, responses, reads, frames) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        Group { replicas, slow: vec![None; 3], messages, responses, reads, frames }
    }

    fn with_leader_and_tail(bytes_max: usize) -> Group {
        let mut group = Group::without_leader(bytes_max);
        group.step(0, Event::Campaign);
        (0..10).for_each(|_| group.tick());
        assert!(group.replicas[0].is_established_leader(), "{:?}", group.replicas);
        group
    }

    fn step(&mut self, at: usize, event: Event<usize>) {
        let mut effects = Effects::default();
        self.replicas[at].step(event, &mut effects);
        self.replicas[at].flush(&mut effects);
        while !effects.writes.is_empty() {
            for mut write in take(&mut effects.writes) {
                if at == 0 {
                    self.frames.append(&mut write.frames);
                }
                match &mut self.slow[at] {
                    Some(pending) => pending.push(write.ready_number),
                    None => self.replicas[at].step(Event::Synced { ready_number: write.ready_number }, &mut effects),
                }
            }
        }
        self.messages.append(&mut effects.messages);
        self.responses.append(&mut effects.responses);
        self.reads.append(&mut effects.reads);
    }

    /// Delivers all messages. Then one tick passes.
    fn tick(&mut self) {
        for message in take(&mut self.messages) {
            self.step(message.to as usize - 1, Event::Message(Box::new(message)));
        }
        for at in 0..3 {
            if self.replicas[at].needs_ticks() {
                self.step(at, Event::Tick);
            }
        }
    }

    fn propose(&mut self, token: usize, bytes: usize, acks: Acks) {
        let mut builder = Builder::new(Compression::None, None);
        builder.push(1, None, Some(&vec![0; bytes]), &[]);
        let batch = BytesMut::from(builder.finish().unwrap());
        let header = BatchHeader::parse(&batch).unwrap();
        self.step(0, Event::Propose { batch, header, first_sequence_max: None, marker_check: None, acks, token });
    }

    fn slow_down(&mut self, at: usize) {
        self.slow[at] = Some(Vec::new());
    }

    /// Finishes the pending syncs and makes the disk fast from here on.
    fn speed_up(&mut self, at: usize) {
        for ready_number in self.slow[at].take().into_iter().flatten() {
            self.step(at, Event::Synced { ready_number });
        }
    }
}

#[test]
fn a_lone_record_takes_six_messages() {
    let (mut group, mut count) = (Group::with_leader(), 0);
    group.propose(0, 1, Acks::All);
    while let Some(message) = group.messages.pop() {
        count += 1;
        group.step(message.to as usize - 1, Event::Message(Box::new(message)));
        group.step(0, Event::AnnounceCommit);
    }
    assert_eq!(count, 6);
    assert!(group.replicas.iter().all(|replica| replica.high_watermark() == 1 && !replica.needs_ticks()));
}

#[test]
fn entries_replace_heartbeats_and_a_slow_follower_hides_no_commit() {
    let mut group = Group::with_leader();
    group.slow_down(2);
    for token in 0..50 {
        group.propose(token, 1, Acks::All);
        group.tick();
        assert!(!group.messages.iter().any(|it| it.to == 2 && it.get_msg_type() == MessageType::MsgHeartbeat));
    }
    (0..2).for_each(|_| group.tick());
    assert_eq!(group.replicas[1].high_watermark(), 50);
    assert!(group.replicas.iter().all(|replica| replica.leader() == 1));
}

#[test]
fn a_leader_stays_while_its_followers_wait_for_their_disks() {
    let mut group = Group::with_leader();
    let epoch = group.replicas[0].leader_epoch();
    (1..3).for_each(|at| group.slow_down(at));
    group.propose(7, 1, Acks::All);
    for tick in 0..50 {
        group.tick();
        let leader_views: Vec<_> =
            group.replicas.iter().map(|replica| (replica.leader(), replica.leader_epoch())).collect();
        assert_eq!(leader_views, [(1, epoch); 3], "after {tick} ticks");
    }
    assert!(group.responses.is_empty(), "{:?}", group.responses);
    group.speed_up(1);
    (0..3).for_each(|_| group.tick());
    assert!(
        matches!(group.responses[..], [(7, ProposalOutcome::Appended { base_offset: 0, .. })]),
        "{:?}",
        group.responses
    );
}

#[test]
fn a_leader_steps_down_if_the_disks_of_its_followers_hang() {
    let mut group = Group::with_leader();
    (1..3).for_each(|at| group.slow_down(at));
    group.propose(7, 1, Acks::All);
    (0..150).for_each(|_| group.tick());
    assert_eq!(group.responses, [(7, ProposalOutcome::NotLeader)]);
    assert_eq!(group.replicas[0].leader(), 0);
}

/// With acks=1 clients do not wait for the followers, so a leader could accept data without limit.
#[test]
fn unapplied_bytes_are_bounded_and_the_backlog_drains_when_followers_catch_up() {
    const BATCHES: usize = 50;
    let mut group = Group::with_leader();
    (1..3).for_each(|at| group.slow_down(at));
    for token in 0..BATCHES {
        group.propose(token, 10_000, Acks::Leader);
    }
    (0..20).for_each(|_| group.tick());
    let (accepted, unapplied) = (group.responses.len(), group.replicas[0].node.store().unapplied_bytes());
    assert!(
        (UNAPPLIED_MAX..UNAPPLIED_MAX + 11_000).contains(&unapplied) && accepted < BATCHES,
        "{accepted} batches accepted, {unapplied} bytes in memory"
    );
    group.speed_up(1);
    (0..20).for_each(|_| group.tick());
    let appended = |(token, response): &(usize, ProposalOutcome)| match response {
        ProposalOutcome::Appended { base_offset, .. } => (*token, *base_offset),
        other => panic!("batch {token}: {other:?}"),
    };
    let responses: Vec<_> = group.responses.iter().map(appended).collect();
    assert_eq!(responses, (0..BATCHES).map(|token| (token, token as i64)).collect::<Vec<_>>());
    assert_eq!(group.replicas[0].node.store().unapplied_bytes(), 0);
}

#[test]
fn a_queued_transaction_gets_one_tick_directly_before_it() {
    let mut group = Group::with_leader();
    group.replicas[0].set_transaction_tick(Some([0; 16]));
    (1..3).for_each(|at| group.slow_down(at));
    (0..50).for_each(|token| group.propose(token, 10_000, Acks::Leader));
    assert!(group.replicas[0].has_backlog());
    for base_sequence in 0..2 {
        let mut builder = Builder::new(Compression::None, None);
        builder.push(1, None, None, &[]);
        let batch = BytesMut::from(builder.finish().unwrap());
        let plain = BatchHeader::parse(&batch).unwrap();
        let header = BatchHeader { attributes: 1 << 4, producer_id: 7, producer_epoch: 0, base_sequence, ..plain };
        let (acks, token) = (Acks::Leader, 50);
        group.step(0, Event::Propose { batch, header, first_sequence_max: None, marker_check: None, acks, token });
    }
    group.speed_up(1);
    (0..20).for_each(|_| group.tick());
    let indexes = Vec::from_iter(group.responses[48..].iter().map(|(_, response)| match response {
        ProposalOutcome::Appended { index, .. } => *index,
        other => panic!("{other:?}"),
    }));
    assert_eq!(Vec::from_iter(indexes.iter().map(|index| index - indexes[0])), [0, 1, 3, 4]);
}

/// A response to the final heartbeat, or to an earlier one, would wake the leader again.
#[test]
fn an_idle_group_quiesces() {
    let mut group = Group::with_leader();
    group.propose(7, 1, Acks::All);
    (0..10).for_each(|_| group.tick());
    assert!(!group.replicas.iter().any(Replica::needs_ticks) && group.messages.is_empty(), "{:?}", group.messages);
}

/// After a crash the follower would be back in an earlier term, and might vote for another replica
/// in this one.
#[test]
fn a_follower_sends_nothing_in_an_unsynced_term() {
    let mut follower = replica(1, usize::MAX);
    let mut heartbeat = Message::default();
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    (heartbeat.from, heartbeat.to, heartbeat.term) = (2, 1, 5);
    let mut effects = Effects::default();
    for _ in 0..3 {
        follower.step(Event::Message(Box::new(heartbeat.clone())), &mut effects);
    }
    assert!(effects.messages.is_empty(), "{:?}", effects.messages);
    let hard_state = effects.writes.remove(0);
    assert_eq!(hard_state.hard_state.map(|hard_state| hard_state.term), Some(5));
    follower.step(Event::Synced { ready_number: hard_state.ready_number }, &mut effects);
    assert_eq!(effects.messages.len(), 3);
}

/// Found by simulation: entries were compacted away between the read request and its result, and
/// raft requested them again forever.
#[test]
fn unreadable_entries_are_retried_after_the_next_response() {
    let mut group = Group::with_leader_and_tail(0);
    for token in 0..5 {
        group.propose(token, 1000, Acks::All);
        group.messages.retain(|message| message.to != 3);
        group.tick();
    }
    while group.reads.is_empty() {
        group.tick();
    }
    for request in take(&mut group.reads) {
        group.step(0, Event::Read { request, frames: Vec::new() });
    }
    assert!(group.reads.is_empty(), "requested again immediately: {:?}", group.reads);
    while group.reads.is_empty() {
        group.tick();
    }
}

/// The disk may return entries after they were truncated.
#[test]
fn entries_read_for_a_follower_are_not_sent_after_truncation() {
    let mut group = Group::with_leader_and_tail(0);
    let term = group.replicas[0].current_term();
    let to = |left_out: &'static [u64]| move |message: &Message| !left_out.contains(&message.to);
    for token in 0..3 {
        group.propose(token, 1000, Acks::All);
        group.messages.retain(to(&[3]));
        (0..2).for_each(|_| group.tick());
    }
    let committed = group.replicas[0].applied();
    // No other replica has this entry.
    group.propose(3, 1000, Acks::All);
    group.messages.clear();
    group.reads.clear();
    while group.reads.is_empty() {
        group.tick();
        group.messages.retain(to(&[2]));
    }
    let request = group.reads.remove(0);
    assert!(request.first_index <= committed && request.end_index > committed + 1, "{request:?}");
    let frames = group.frames[request.first_index as usize - 1..request.end_index as usize - 1].to_vec();

    let message = |kind, term| {
        let mut message = Message { from: 2, to: 1, term, ..Message::default() };
        message.set_msg_type(kind);
        message
    };
    let mut append = message(MessageType::MsgAppend, term + 1);
    (append.index, append.log_term) = (committed, term);
    append.entries = vec![Entry { term: term + 1, index: committed + 1, ..Entry::default() }].into();
    group.step(0, Event::Message(Box::new(append)));
    group.step(0, Event::Campaign);
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        group.step(0, Event::Message(Box::new(message(kind, term + 2))));
    }
    assert!(group.replicas[0].is_leader(), "{:?}", group.replicas);
    group.step(0, Event::Read { request, frames });
    for _ in 0..20 {
        let sent = group.messages.iter().flat_map(|message| &message.entries);
        let truncated: Vec<_> = sent.filter(|entry| entry.index > committed && entry.term == term).collect();
        assert!(truncated.is_empty(), "{truncated:?}");
        group.messages.retain(to(&[2]));
        group.tick();
    }
}

/// The leader may have deleted the entry since, and then cannot resend it to learn that the
/// follower has it.
#[test]
fn a_follower_learns_from_another_log_that_its_entries_are_committed() {
    let mut group = Group::with_leader();
    let (entry, term) = (group.replicas[1].applied() + 1, group.replicas[1].current_term());
    group.propose(7, 1, Acks::All);
    for message in take(&mut group.messages).into_iter().filter(|message| message.to == 2) {
        group.step(1, Event::Message(Box::new(message)));
    }
    group.messages.clear();
    let follower = &group.replicas[1];
    assert_eq!(follower.applied(), entry - 1, "the commit has not been reported yet");
    assert!(
        follower.has_entry_as_follower(entry, term)
            && !follower.has_entry_as_follower(entry, term + 1)
            && !follower.has_entry_as_follower(9, term)
    );
    group.step(1, Event::Committed { commit_index: entry });
    assert_eq!(group.replicas[1].applied(), entry);
    let is_ack = |message: &Message| message.get_msg_type() == MessageType::MsgAppendResponse && message.index == entry;
    assert!(group.messages.iter().any(is_ack), "{:?}", group.messages);
}

/// A leader may be lost before its followers learn that the last membership change is committed.
/// Until they do, they need the votes of former members.
#[test]
fn a_known_membership_change_commits_without_a_leader() {
    let mut group = Group::with_leader();
    let target = TargetMembership { voters: vec![1, 2], learners: vec![3] };
    while group.replicas[0].completed_change(&target).is_none() {
        group.step(0, Event::Reconfigure { target: target.clone() });
        group.tick();
    }
    (0..20).for_each(|token| group.propose(token, 1, Acks::All));
    (0..5).for_each(|_| group.tick());
    let (change, term) = group.replicas[0].completed_change(&target).unwrap();
    let first_index = change + 5;
    group.step(0, Event::Trimmed { first_index, log_start_offset: 0 });
    let (committed, at) = group.replicas[0].completed_change(&target).unwrap();
    assert!(committed >= first_index && at == term, "entry {committed} of term {at}, with a log from {first_index} on");

    group.propose(20, 1, Acks::All);
    for message in take(&mut group.messages).into_iter().filter(|message| message.to == 2) {
        group.step(1, Event::Message(Box::new(message)));
    }
    let entry = group.replicas[0].applied().max(committed) + 1;
    for _ in 0..100 {
        group.messages.clear();
        group.step(1, Event::Tick);
    }
    assert_eq!((group.replicas[1].leader(), group.replicas[1].applied()), (0, entry - 1), "it is campaigning");
    assert!(group.replicas[1].has_entry_as_follower(entry, term));
    group.step(1, Event::Committed { commit_index: entry });
    assert_eq!(group.replicas[1].applied(), entry);
}

#[test]
fn a_new_group_elects_its_first_candidate_soon_after_the_others_have_opened_their_logs() {
    for ticks_to_open in 0..5 {
        let mut group = Group::without_leader(usize::MAX);
        group.step(0, Event::Campaign);
        (0..ticks_to_open).for_each(|_| group.step(0, Event::Tick));
        group.messages.clear();
        // One tick for the retry, and one for each message of the pre-vote, the vote and the first entry.
        (0..7).for_each(|_| group.tick());
        assert!(group.replicas[0].is_established_leader(), "after {ticks_to_open} ticks: {:?}", group.replicas);
    }
}

/// Lets replica 3 catch up over a link that carries one append with entries in five ticks, while
/// heartbeats pass. The link drops the `lost`th of them. Returns the entries that it has carried.
fn catch_up_slowly(batches: usize, cache_bytes: usize, lost: Option<usize>) -> usize {
    let mut group = Group::with_leader_and_tail(cache_bytes);
    for token in 0..batches {
        group.propose(token, 30_000, Acks::All);
        for _ in 0..2 {
            group.messages.retain(|message| message.to != 3);
            group.tick();
        }
    }
    let (mut link, mut carried) = (std::collections::VecDeque::<Message>::new(), Vec::new());
    for tick in 0..500 {
        for request in take(&mut group.reads) {
            let frames = group.frames[request.first_index as usize - 1..request.end_index as usize - 1].iter();
            group.step(0, Event::Read { request, frames: frames.take(2).cloned().collect() });
        }
        link.extend(group.messages.extract_if(.., |it| it.to == 3 && it.get_msg_type() == MessageType::MsgAppend));
        group.messages.extend(std::iter::from_fn(|| link.pop_front_if(|append| append.entries.is_empty())));
        if let Some(append) = link.pop_front_if(|_| tick % 5 == 0) {
            carried.push(append.entries.len());
            group.messages.extend((Some(carried.len()) != lost).then_some(append));
        }
        group.tick();
    }
    assert_eq!(group.replicas[2].applied_end_offset(), batches as i64, "{:?}", group.replicas);
    assert!(!group.replicas.iter().any(Replica::needs_ticks) && !group.replicas[0].is_catching_up(3));
    carried.iter().sum()
}

#[test]
fn a_follower_behind_a_slow_link_gets_each_entry_once() {
    for (batches, cache_bytes) in [(1, 0), (1, usize::MAX), (12, 0), (12, usize::MAX)] {
        assert_eq!(catch_up_slowly(batches, cache_bytes, None), batches);
    }
}

#[test]
fn a_catch_up_resumes_at_a_lost_append() {
    for lost in 1..=6 {
        assert!(catch_up_slowly(12, 0, Some(lost)) <= 12 + 2 * (7 - lost), "append {lost} is lost");
    }
}

#[test]
fn a_relaxed_follower_syncs_at_once_to_reject_an_append() {
    let mut group = Group::with_leader();
    group.replicas[1].configure(Settings { acks_before_sync: true, ..Settings::default() });
    (0..3).for_each(|token| group.propose(token, 1, Acks::All));
    let mut effects = Effects::default();
    // The second append is lost.
    for append in take(&mut group.messages).into_iter().filter(|it| it.to == 2 && !it.entries.is_empty()).step_by(2) {
        group.replicas[1].step(Event::Message(Box::new(append)), &mut effects);
    }
    assert_eq!(effects.writes.iter().map(|write| write.can_defer_sync).collect::<Vec<_>>(), [true, false]);
    let ready_number = effects.writes[1].ready_number;
    group.replicas[1].step(Event::Synced { ready_number }, &mut effects);
    assert!(effects.messages.iter().any(|message| message.reject));
}

impl Group {
    /// One of a thousand groups whose third replica receives no entries.
    fn with_lagging_follower() -> Group {
        let mut group = Group::with_leader();
        group.replicas[0].share_heartbeats(1000);
        group.propose(7, 1, Acks::All);
        group.run_lagging(30, 0);
        group
    }

    /// Returns the number of delivered messages. Replica `isolated` gets none.
    fn run_lagging(&mut self, ticks: usize, isolated: u64) -> usize {
        let tick = |_| {
            self.messages.retain(|it| it.to != 3 || it.get_msg_type() != MessageType::MsgAppend);
            self.messages.retain(|it| it.to != isolated && it.from != isolated);
            let count = self.messages.len();
            self.tick();
            count
        };
        (0..ticks).map(tick).sum()
    }
}

#[test]
fn a_lagging_follower_costs_few_messages_and_still_catches_up() {
    let mut group = Group::with_lagging_follower();
    let messages = group.run_lagging(1000, 0);
    assert!(messages <= 40, "{messages} messages");
    assert!(group.replicas.iter().all(|replica| replica.leader() == 1), "{:?}", group.replicas);
    (0..120).for_each(|_| group.tick());
    assert_eq!(group.replicas[2].high_watermark(), 1);
    assert!(!group.replicas.iter().any(Replica::needs_ticks));
}

#[test]
fn a_lagging_follower_confirms_its_leader_and_elects_the_next() {
    let mut group = Group::with_lagging_follower();
    let term = group.replicas[0].current_term();
    group.propose(8, 1, Acks::All);
    group.run_lagging(60, 2);
    assert!(group.replicas[0].is_leader() && group.replicas[0].current_term() == term, "{:?}", group.replicas);
    group.step(1, Event::LeaderLost { rank: 0 });
    group.run_lagging(60, 1);
    assert!(group.replicas[1].is_leader(), "{:?}", group.replicas);
}
