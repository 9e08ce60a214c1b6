use std::sync::Arc;

use bytes::BytesMut;
use leat_plan::graph::Limits;
use leat_plan::{PhysicalPlan, Stage};
use leat_protocol::Uuid;
use leat_protocol::records::{Builder, Compression};

use crate::compile::{self, Action};
use crate::sql;

use leat_metadata::PipelineTopicIds;
use leat_pipeline::operator::*;

/// The source stage of a pipeline that copies each value.
fn role() -> Role {
    let text =
        "CREATE STREAM a (v VARCHAR) WITH (kafka_topic='a', value_format='KAFKA'); CREATE STREAM b AS SELECT v FROM a;";
    role_of(text, &compile::Session::default(), 1, false)
}

/// The source stage of the first pipeline in a script.
pub(super) fn role_of(text: &str, session: &compile::Session, flush_rows: u64, scalar_json: bool) -> Role {
    let mut catalog = compile::Catalog::new();
    let mut plans = sql::parse(text).unwrap().into_iter().filter_map(|statement| {
        match compile::compile(&statement, &catalog, session).unwrap().action {
            Action::Create { plan, .. } => Some(plan),
            Action::Define { definition, .. } => {
                catalog.put(definition);
                None
            }
            _ => None,
        }
    });
    let (source, output) = (Uuid::from_u128(1), Uuid::from_u128(2));
    let pipeline = Pipeline {
        number: 1,
        name: "b".to_owned(),
        plan: plans.next().unwrap(),
        earlier_plans: Vec::new(),
        declarations: Vec::new(),
        topics: PipelineTopicIds { source, output, ..PipelineTopicIds::default() },
        source_partitions: 1,
        table_partitions: 0,
        further_partitions: Vec::new(),
        output_partitions: 1,
        side_partitions: 1,
        created_ms: 0,
        paused: false,
        savepoint: 0,
        lineage: Vec::new(),
        flush_rows,
        scalar_json,
        linear: &leat_linear::Engine,
        linear_entry_bytes_max: usize::MAX,
        schemas: leat_formats::schema::Schemas::default(),
        backend: Backend::in_memory(1 << 20),
    };
    Role { pipeline: Arc::new(pipeline), stage: Stage::Source, partition: 0 }
}

fn operator() -> Operator {
    Operator::new(role(), 0, 0, 1, 0).unwrap().unwrap()
}

fn entry(offset: i64, value: &[u8]) -> Entry {
    let mut builder = Builder::new(Compression::None, None);
    builder.push(0, None, Some(value), &[]);
    let mut batch = BytesMut::from(&builder.finish().unwrap()[..]);
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    Entry::Batch(batch.freeze())
}

/// The snapshot that a leader commits after these entries.
fn snapshot_after(entries: &[Entry]) -> Entry {
    let mut leader = operator();
    entries.iter().for_each(|entry| assert_eq!(leader.apply(entry, &mut Vec::new()), Ok(NextAction::Continue)));
    Entry::Control(leader.snapshot(&[]).unwrap().remove(0))
}

fn pending(standby: Standby) -> Option<Vec<(u32, usize)>> {
    let (_, channels) = standby.promote(0)?;
    Some(channels.iter().map(|channels| (channels.next_sequence, channels.pending.len())).collect())
}

#[test]
fn standby_resends_what_no_snapshot_confirms() {
    let entries = [entry(0, b"x"), entry(1, b"y"), entry(2, b"z")];
    let pending_after = |count: usize| {
        let mut standby = Standby::new((operator(), Vec::new()));
        entries.iter().for_each(|entry| assert_eq!(standby.apply(entry, u64::MAX), Ok(())));
        assert_eq!(standby.apply(&snapshot_after(&entries[..count]), u64::MAX), Ok(()));
        pending(standby)
    };
    assert_eq!([1, 2, 3].map(pending_after), [Some(vec![(1, 2)]), Some(vec![(2, 1)]), Some(vec![(3, 0)])]);
}

#[test]
fn standby_that_evicted_emissions_is_promoted_only_after_the_next_snapshot() {
    let large = vec![b'x'; 1 << 20];
    let entries: Vec<Entry> = (0..20).map(|offset| entry(offset, &large)).collect();
    let mut standby = Standby::new((operator(), Vec::new()));
    entries.iter().for_each(|entry| assert_eq!(standby.apply(entry, u64::MAX), Ok(())));
    assert!(standby.bytes() < 17 << 20);
    let snapshot = snapshot_after(&entries[..10]);
    let mut confirmed = Standby::new((operator(), Vec::new()));
    entries.iter().chain([&snapshot]).for_each(|entry| assert_eq!(confirmed.apply(entry, u64::MAX), Ok(())));
    assert_eq!((pending(standby), pending(confirmed)), (None, Some(vec![(10, 10)])));
}

/// Regression test from the cluster simulation: a pipeline stalled because its next entry was
/// trimmed along with the entries that the latest snapshot covers.
#[test]
fn standby_behind_the_log_start_is_not_promoted() {
    let can_promote = |log_start| {
        let mut standby = Standby::new((operator(), Vec::new()));
        [entry(0, b"x"), entry(1, b"y")].iter().for_each(|entry| assert_eq!(standby.apply(entry, u64::MAX), Ok(())));
        standby.promote(log_start).is_some()
    };
    // After a snapshot, the log retains the last record before it.
    assert_eq!([0, 1, 2, 3].map(can_promote), [true, true, false, false]);
}

#[test]
fn the_snapshots_of_a_partitions_readers_do_not_trigger_each_other() {
    let mut readers: Vec<Operator> = (0..16).map(|_| operator()).collect();
    let mut log: std::collections::VecDeque<Entry> = (0..92).map(|offset| entry(offset, b"x")).collect();
    while let Some(entry) = log.pop_front() {
        for reader in &mut readers {
            reader.apply_to_end(&entry, &mut Vec::new()).unwrap();
            if reader.is_snapshot_due(4096) {
                assert!(matches!(entry, Entry::Batch(_)));
                log.extend(reader.snapshot(&[]).unwrap().into_iter().map(Entry::Control));
            }
        }
    }
    assert_eq!(readers[0].next_index(), 1 + 92 + 16 * 7);
}

#[test]
fn standby_detects_a_diverging_snapshot() {
    let (same, other) = ([entry(0, b"x")], [entry(0, b"x"), entry(1, b"y")]);
    let compare = |snapshot: &Entry| {
        let mut standby = Standby::new((operator(), Vec::new()));
        standby.apply(&same[0], 1).and_then(|()| standby.apply(snapshot, 1))
    };
    assert_eq!(compare(&snapshot_after(&same)), Ok(()));
    let Entry::Control(Control::Snapshot(snapshot)) = snapshot_after(&other) else { panic!() };
    assert_eq!(
        compare(&Entry::Control(Control::Snapshot(SnapshotPart { last_index: 1, ..snapshot }))),
        Err(StandbyExit::Diverged(1))
    );
}

#[test]
fn a_snapshot_has_overflow_warnings_from_level_5_and_a_standby_does_not_compare_them() {
    let text = "CREATE STREAM a (i INT) WITH (kafka_topic='a', value_format='JSON'); CREATE STREAM b AS SELECT i * 2 AS m FROM a;";
    for (limits, warning_count) in [(Limits::default(), 0), (Limits::new(Limits::BUFFER_BYTES, None), 1)] {
        let mut role = role_of(text, &compile::Session::latest(), 1, false);
        let PhysicalPlan::Graph(graph) = &mut Arc::get_mut(&mut role.pipeline).unwrap().plan else { panic!() };
        Arc::make_mut(graph).limits = limits;
        let [mut leader, follower] = [(); 2].map(|()| Operator::new(role.clone(), 0, 0, 1, 0).unwrap().unwrap());
        leader.apply_to_end(&entry(0, br#"{"i":2000000000}"#), &mut Vec::new()).unwrap();
        let Control::Snapshot(part) = leader.snapshot(&[]).unwrap().remove(0) else { panic!() };

        let mut state = StateReader::new(role.pipeline.backend.clone());
        state.push(&StatePart { index: 0, count: 1, bytes: part.state.clone() }).unwrap();
        let (restored, _) = Operator::from_snapshot(role, part.position(), state).unwrap().unwrap();
        assert_eq!(restored.warnings().len(), warning_count);

        // This record leads to the same state without an overflow.
        let mut standby = Standby::new((follower, Vec::new()));
        standby.apply(&entry(0, br#"{"i":1000000000}"#), 1).unwrap();
        while standby.is_paused() {
            standby.resume(1).unwrap();
        }
        assert_eq!(standby.apply(&Entry::Control(Control::Snapshot(part)), 1), Ok(()));
    }
}
