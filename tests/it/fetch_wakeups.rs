//! No lost wakeups: a fetch with an unbounded wait sees every record, however its session changes.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use leat_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use leat_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use leat_protocol::records::{BatchHeader, split};
use leat_protocol::{ErrorCode, Records, Str, Uuid};

use crate::harness::{
    Connection, FOREVER_MS, TIMEOUT_MS, batch, create_topic, fetched_batches, random, skip_unless_leat, target, unique,
    wait_until,
};

const PARTITIONS: i32 = 8;
/// The number of records that the test writes to each partition.
const RECORDS_PER_PARTITION: i64 = 250;

/// A consumer that, like Java's, sends only changed partitions in its fetch session.
struct Reader {
    connection: Connection,
    topic: String,
    session: (i32, i32),
    next: BTreeMap<i32, i64>,
    /// Partitions to include in the next incremental fetch.
    changed: Vec<i32>,
    forgotten: Vec<i32>,
}

impl Reader {
    fn new(topic: &str) -> Reader {
        let next: BTreeMap<_, _> = (0..PARTITIONS).map(|number| (number, 0)).collect();
        let changed = next.keys().copied().collect();
        let connection = target().connect();
        Reader { connection, topic: topic.to_owned(), session: (0, 0), next, changed, forgotten: Vec::new() }
    }

    fn request(&mut self) -> FetchRequest {
        let partition = |number: i32| FetchPartition {
            partition: number,
            fetch_offset: self.next[&number],
            // Small enough that some partitions have to wait for others.
            partition_max_bytes: 200,
            ..FetchPartition::default()
        };
        let (name, topic_id) = (Str::from(self.topic.as_str()), Uuid::nil());
        let partitions: Vec<_> = self.changed.drain(..).map(partition).collect();
        let forgotten: Vec<_> = self.forgotten.drain(..).collect();
        FetchRequest {
            session_id: self.session.0,
            session_epoch: self.session.1,
            min_bytes: 1,
            max_bytes: 500,
            max_wait_ms: FOREVER_MS,
            topics: (!partitions.is_empty())
                .then(|| FetchTopic { topic: name.clone(), topic_id, partitions })
                .into_iter()
                .collect(),
            forgotten_topics_data: (!forgotten.is_empty())
                .then_some(ForgottenTopic { topic: name, topic_id, partitions: forgotten })
                .into_iter()
                .collect(),
            ..FetchRequest::default()
        }
    }

    fn is_done(&self) -> bool {
        self.next.values().all(|next| *next == RECORDS_PER_PARTITION)
    }

    /// Performs one fetch. A lost wakeup makes the connection time out.
    fn fetch(&mut self) {
        let request = self.request();
        let response = self.connection.call(12, &request);
        assert_eq!(response.error_code, ErrorCode::NONE);
        self.session = (response.session_id, self.session.1 + 1);
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            assert_eq!(data.error_code, ErrorCode::NONE);
            // Apache Kafka truncates the last batch at the byte limit.
            for (_, batch) in split(&fetched_batches(data)).map_while(Result::ok) {
                let header = BatchHeader::parse(&batch).expect("a header");
                let next = self.next.get_mut(&data.partition_index).expect("a requested partition");
                assert_eq!(header.base_offset, *next, "partition {}", data.partition_index);
                *next = header.next_offset();
                if !self.changed.contains(&data.partition_index) {
                    self.changed.push(data.partition_index);
                }
            }
        }
    }

    /// Randomly changes the session, as a rebalance would.
    fn change_session_randomly(&mut self) {
        match random(12) {
            // Close the session and start a new one.
            0 => {
                self.session = (self.session.0, 0);
                self.changed = self.next.keys().copied().collect();
                self.forgotten.clear();
            }
            // Remove a partition from the session and add it back.
            1 if self.session.1 > 0 => {
                let number = random(PARTITIONS as u64) as i32;
                // A fetch without this partition must have something to wait for. The fetch cannot
                // be skipped: a partition that one request both lists and forgets is forgotten.
                if self.next.iter().all(|(other, next)| *other == number || *next == RECORDS_PER_PARTITION) {
                    return;
                }
                self.forgotten = vec![number];
                self.changed.retain(|changed| *changed != number);
                let positions = self.next.clone();
                self.next.remove(&number);
                self.fetch();
                self.next = positions;
                self.changed.push(number);
            }
            _ => {}
        }
    }
}

fn write(topic: &str) {
    let mut connection = target().connect();
    let mut pending_partitions: Vec<i32> =
        (0..PARTITIONS).flat_map(|number| vec![number; RECORDS_PER_PARTITION as usize]).collect();
    while !pending_partitions.is_empty() {
        let index = pending_partitions.swap_remove(random(pending_partitions.len() as u64) as usize);
        let data = PartitionProduceData { index, records: Some(Records::from(batch(&["x"]))) };
        let topic_data =
            vec![TopicProduceData { name: topic.into(), topic_id: Uuid::nil(), partition_data: vec![data] }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        let response = connection.call(9, &request).responses.remove(0).partition_responses.remove(0);
        assert_eq!(response.error_code, ErrorCode::NONE);
        if random(8) == 0 {
            thread::sleep(Duration::from_micros(random(2000)));
        }
    }
}

#[test]
fn unbounded_fetch_wakes_for_every_record() {
    if skip_unless_leat("unbounded_fetch_wakes_for_every_record") {
        return;
    }
    let topic = unique("waiting");
    let created = create_topic(&mut target().connect(), &topic, PARTITIONS, &[]);
    assert_eq!(created.error_code, ErrorCode::NONE, "{:?}", created.error_message);
    wait_until("all partitions have a leader", || {
        let mut reader = Reader::new(&topic);
        let request = FetchRequest { session_epoch: -1, max_wait_ms: 0, ..reader.request() };
        let response = reader.connection.call(12, &request);
        response.responses.iter().flat_map(|topic| &topic.partitions).all(|data| data.error_code == ErrorCode::NONE)
    });
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut reader = Reader::new(&topic);
                while !reader.is_done() {
                    reader.fetch();
                    reader.change_session_randomly();
                }
            });
        }
        scope.spawn(|| write(&topic));
    });
}
