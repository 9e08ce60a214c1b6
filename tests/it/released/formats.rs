//! Detects the formats that a data directory uses, to determine which releases can read it.
//! docs/internals/disk.md describes each.
//!
//! The files are parsed without the broker's code, which would change along with each format.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use leat_protocol::Bytes;
use leat_protocol::records::{self, BatchHeader};

/// The offset of the body, after a batch's header.
pub(super) const BATCH_BODY_OFFSET: usize = 61;

/// The kind of the metadata record `StatementStored`, and its fields with the name and the plan.
const STATEMENT_KIND: u64 = 32;
const STATEMENT_FIELDS: [u64; 2] = [1, 13];

/// Every file, frame and record kind in use, with the version or number that identifies its format.
pub(super) fn used_formats(data: &Path) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for entry in entries(data) {
        let name = file_name(&entry);
        if entry.is_dir() {
            entries(&entry).iter().for_each(|file| add_partition_file_formats(name, file, &mut used));
        } else if !["lock", "reserve", "journal.0", "journal.1"].contains(&name) {
            add_small_file_formats(name, &fs::read(&entry).expect("a file"), &mut used);
        }
    }
    used.extend(stored_plans(data).values().map(|plan| format!("plan {}", plan[0])));
    used
}

/// The same for a directory that serves as an object store.
pub(super) fn used_store_formats(store: &Path) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for entry in entries(store) {
        let read = || Bytes::from(fs::read(&entry).expect("an object"));
        match entry.extension().and_then(|extension| extension.to_str()).unwrap_or_default() {
            _ if entry.is_dir() => used.extend(used_store_formats(&entry)),
            "chunk" => log("", read(), &mut used),
            "manifest" => drop(used.insert(format!("restore point {}", u16_at(&read(), 8)))),
            extension => drop(used.insert(format!("object .{extension}"))),
        }
    }
    used
}

/// The plans of the graphs in the metadata log, by the name of their pipeline.
pub(super) fn stored_plans(data: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut plans = BTreeMap::new();
    let batches = partition_batches(&data.join("__cluster_metadata-0")).into_iter();
    for (_, batch) in batches.filter(|(header, _)| !header.is_control()) {
        for record in records::records(&batch, 64 << 20).expect("records") {
            let value = record.expect("a record").value.unwrap_or_default();
            for (_, statement) in changes(&value).filter(|(kind, _)| *kind == STATEMENT_KIND) {
                let statement = BTreeMap::from_iter(fields(statement));
                if let [Some(name), Some(plan)] = STATEMENT_FIELDS.map(|field| statement.get(&field)) {
                    plans.insert(String::from_utf8_lossy(name).into_owned(), plan.to_vec());
                }
            }
        }
    }
    plans
}

/// The entries of a directory, sorted.
pub(super) fn entries(directory: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path()).collect()
}

pub(super) fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("a name")
}

/// The batches and control frames of all segments of a partition, in order.
pub(super) fn partition_batches(partition: &Path) -> Vec<(BatchHeader, Bytes)> {
    let segments = entries(partition).into_iter().filter(|file| file.extension().is_some_and(|it| it == "log"));
    segments.flat_map(|segment| batches(fs::read(segment).expect("a segment").into())).collect()
}

fn batches(mut log: Bytes) -> impl Iterator<Item = (BatchHeader, Bytes)> {
    std::iter::from_fn(move || {
        // A broker that was killed may leave part of a batch.
        let header = BatchHeader::parse(&log).ok().filter(|header| header.size() <= log.len())?;
        let batch = log.split_to(header.size());
        Some((header, batch))
    })
}

fn add_small_file_formats(name: &str, bytes: &[u8], used: &mut BTreeSet<String>) {
    assert_eq!(&bytes[..4], b"LEAT", "{name}");
    used.insert(format!("file {name} {}", u16_at(bytes, 8)));
    if name == "checkpoint" {
        // The state follows six numbers and a length-prefixed membership, and has a length prefix
        // itself; see docs/internals/disk.md.
        let membership_len = u32::from_be_bytes(bytes[68..72].try_into().expect("four bytes")) as usize;
        match &bytes[72 + membership_len + 4..] {
            image if image.starts_with(b"LEATIMAG") => used.insert(format!("metadata image {}", u16_at(image, 8))),
            producers if bytes[72 + membership_len..].starts_with(&[0; 4]) => producers.is_empty(),
            producers => used.insert(format!("producers {}", producers[0])),
        };
    }
}

fn add_partition_file_formats(partition: &str, file: &Path, used: &mut BTreeSet<String>) {
    let bytes = fs::read(file).expect("a file");
    match file.extension().and_then(|extension| extension.to_str()) {
        Some("log") => log(partition, bytes.into(), used),
        Some(index) => drop(used.insert(format!("index .{index}"))),
        None => add_small_file_formats(file_name(file), &bytes, used),
    }
}

fn log(partition: &str, log: Bytes, used: &mut BTreeSet<String>) {
    for (header, batch) in batches(log) {
        if header.is_control() && header.records_count == 0 {
            frame(&batch[BATCH_BODY_OFFSET..], used);
        } else if !header.is_control() && partition.starts_with("__") {
            add_internal_record_formats(partition, &batch, used);
        }
    }
}

fn frame(body: &[u8], used: &mut BTreeSet<String>) {
    let (kind, payload) = (body[0], &body[1..]);
    used.insert(match kind {
        0 => format!("segment {}", u16_at(payload, 0)),
        5 => format!("frame pipeline {}", payload[8]),
        // The first part of a state starts with its version.
        6 if payload[25..29] == [0; 4] => format!("state {}", payload[33]),
        9 => format!("chunk {}", u16_at(payload, 0)),
        10 => format!("frame chunk list {}", payload[0]),
        kind => format!("frame {kind}"),
    });
}

fn add_internal_record_formats(partition: &str, batch: &Bytes, used: &mut BTreeSet<String>) {
    let (topic, _) = partition.rsplit_once('-').expect("a partition's directory");
    for record in records::records(batch, 64 << 20).expect("records") {
        let record = record.expect("a record");
        match (record.key, record.value) {
            // A position has no version: it is a protobuf message under its task's id.
            (_, Some(value)) if topic == "__leat_connectors" => {
                used.extend(fields(&value).iter().map(|(field, _)| format!("{topic} {field}")));
            }
            (Some(key), Some(value)) => {
                used.insert(format!("{topic} {} {}", u16_at(&key, 0), u16_at(&value, 0)));
            }
            (None, Some(value)) => {
                for (kind, change) in changes(&value) {
                    used.extend(fields(change).iter().map(|(field, _)| format!("{topic} {kind} {field}")));
                }
            }
            (_, None) => {}
        }
    }
}

/// The changes in a record of the metadata log, each with its kind.
fn changes(value: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    fields(value).into_iter().flat_map(|(_, change)| fields(change))
}

/// The number and bytes of each field of a protobuf message. Varint fields have no bytes.
fn fields(mut message: &[u8]) -> Vec<(u64, &[u8])> {
    let mut fields = Vec::new();
    while !message.is_empty() {
        let tag = varint(&mut message);
        let length = match tag & 7 {
            0 => {
                varint(&mut message);
                0
            }
            1 => 8,
            2 => usize::try_from(varint(&mut message)).expect("a length"),
            _ => 4,
        };
        let (field, rest) = message.split_at(length);
        fields.push((tag >> 3, field));
        message = rest;
    }
    fields
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (&byte, rest) = bytes.split_first().expect("a whole number");
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    value
}

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([bytes[at], bytes[at + 1]])
}
