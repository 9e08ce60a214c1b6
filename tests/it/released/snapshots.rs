//! Checks that an archive has its pipelines in mid-state: each stage needs both a snapshot and the
//! entries after it. Like [`formats`], it parses the files without the broker's code.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::{Buf, Bytes};
use serde_json::Value as Json;

use super::formats::{self, BATCH_BODY_OFFSET};

const STATEFUL_KINDS: [&str; 9] =
    ["Normalize", "Materialize", "Join", "Rank", "Over", "Analytic", "Changelog", "MatchRecognize", "TemporalFilter"];

/// The store's tables of a node have consecutive numbers. This one of a pattern has its partial
/// matches.
const TABLES_PER_SLOT: u32 = 256;
const PATTERN_KEYS_TABLE: u32 = 1;

/// Asserts that every stage has a snapshot with records after it, and that the snapshots have
/// entries of every operator that uses the state store.
pub(super) fn assert_mid_state(data: &Path) {
    let mut tables: BTreeMap<String, BTreeSet<u32>> = BTreeMap::new();
    for partition in formats::entries(data).iter().filter(|entry| entry.is_dir()) {
        let states = latest_states(partition);
        if let Some((output, _)) = formats::file_name(partition).split_once("-partials") {
            assert!(!states.is_empty(), "{} has no snapshot", partition.display());
            tables.entry(output.to_owned()).or_default().extend(states.into_iter().flat_map(stored_tables));
        }
    }
    for (name, plan) in formats::stored_plans(data) {
        let plan: Json = serde_json::from_slice(&plan[1..]).expect("a plan");
        let kinds = plan["nodes"].as_array().expect("nodes").iter().map(|node| &node["kind"]);
        let output = kinds.clone().find_map(|kind| kind["Sink"]["output"]["topic"].as_str()).expect("a sink");
        let tables = tables.get(&name).or(tables.get(output));
        for (slot, kind) in (0..).zip(kinds.filter(|kind| kind["Calc"].is_null())) {
            let uses_store =
                kind["Aggregate"]["phase"] == "Final" || STATEFUL_KINDS.iter().any(|name| kind[name].is_object());
            let is_state = |table: &u32| {
                table / TABLES_PER_SLOT == slot
                    && (kind["MatchRecognize"].is_null() || table % TABLES_PER_SLOT == PATTERN_KEYS_TABLE)
            };
            assert!(!uses_store || tables.is_some_and(|it| it.iter().any(is_state)), "{name} has no state of {kind}");
        }
    }
}

/// The latest snapshot of each stage that reads a partition. Each is small enough for one part.
fn latest_states(partition: &Path) -> Vec<Bytes> {
    let (mut started, mut latest, mut end_offset) = (BTreeSet::new(), BTreeMap::new(), 0);
    for (header, batch) in formats::partition_batches(partition) {
        end_offset = header.next_offset();
        let mut body = batch.slice(BATCH_BODY_OFFSET..);
        match (header.is_control() && header.records_count == 0).then(|| body.get_u8()) {
            Some(5) if [1, 3, 5, 9].contains(&body[8]) => drop(started.insert(body.get_u64())),
            Some(6) => {
                let (stage, _entry, next_offset) = ((body.get_u64(), body.get_u8()), body.get_u64(), body.get_i64());
                assert_eq!((body.get_u32(), body.get_u32()), (0, 1), "a snapshot has several parts");
                latest.insert(stage, (next_offset, body));
            }
            _ => {}
        }
    }
    let partition = partition.display();
    for (stage, (next_offset, _)) in &latest {
        assert!((1..end_offset).contains(next_offset), "{partition}: {stage:?} is at {next_offset} of {end_offset}");
        started.remove(&stage.0);
    }
    assert!(started.is_empty(), "{partition} has no snapshot of the pipelines {started:?}");
    latest.into_values().map(|(_, state)| state).collect()
}

/// The tables that have entries in a snapshot; see docs/internals/graph-formats.md.
fn stored_tables(mut state: Bytes) -> BTreeSet<u32> {
    let mut tables = BTreeSet::new();
    if state.get_u8() != 6 {
        return tables;
    }
    let length = |state: &mut Bytes| match state.get_u8() {
        0xff => state.get_u32() as usize,
        short => usize::from(short),
    };
    let header_len = state.get_u32() as usize;
    // The only chunk starts with its frame's length, its size and its checksum.
    state.advance(state.len().min(header_len + 12));
    while let Ok(kind) = state.try_get_u8() {
        match kind {
            0 => drop(length(&mut state)),
            2 => drop(tables.insert(state.get_u32())),
            _ => {}
        }
        for _ in 0..if kind == 0 { 2 } else { 3 } {
            let len = length(&mut state);
            state.advance(len);
        }
    }
    tables
}
