//! Dumps and verifies a log's files, for `leat log dump` and `leat log verify`. Read-only; works
//! alongside a running broker and on files that no broker would open.

use std::fmt;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader};

use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::Mode;
use crate::remote::{Chunk, RemoteChange};
use crate::segment::continuity::ContinuityChecker;
use crate::segment::header::SegmentHeader;
use crate::segment::index::{self, ENTRY_LEN, OFFSET_INDEX_ENTRY_LEN, TIME_INDEX_ENTRY_LEN};
use crate::segment::indexer::{Indexer, IndexerState};
use crate::segment::name::{self, FileKind, FileName};
use crate::segment::scan::{ScanItem, Scanner};

/// A batch that decompresses to more than this is listed without its records.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// How much [`dump`] shows.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Show each record's offset, timestamp, size and key, not only each batch.
    pub records: bool,
    /// Also show values.
    pub values: bool,
}

/// An inconsistency at a position in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub path: PathBuf,
    pub position: u64,
    pub reason: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}: {}", self.path.display(), self.position, self.reason)
    }
}

/// The result of [`verify`].
#[derive(Debug, Clone, Default)]
pub struct VerifyReport {
    pub segments: u64,
    pub entries: u64,
    pub records: u64,
    pub bytes: u64,
    pub problems: Vec<Problem>,
}

/// Writes a `.log` file, or all segments in a partition directory, as text with one line per frame.
pub fn dump(env: &Env, path: &Path, options: Options, out: &mut dyn Write) -> Result<()> {
    for log in log_files(env, path)? {
        let result = dump_log(env, &log, options, out)?;
        result.map_err(|e| Error::io("write the dump of", &log, e))?;
    }
    Ok(())
}

fn dump_log(env: &Env, log: &Path, options: Options, out: &mut dyn Write) -> Result<io::Result<()>> {
    let mut scanner = scanner(env, log)?;
    if let Err(e) = writeln!(out, "{}", log.display()) {
        return Ok(Err(e));
    }
    let mut index = None;
    loop {
        let result = match scanner.next()? {
            ScanItem::End => return Ok(Ok(())),
            ScanItem::BadFrame(bad) => {
                let is_end = scanner.is_in_preallocated()?;
                return Ok(if is_end { Ok(()) } else { writeln!(out, "{:>10}  BAD: {}", bad.position, bad.reason) });
            }
            ScanItem::Frame { position: 0, bytes, .. } => match SegmentHeader::decode(log, bytes) {
                Ok(header) => {
                    // The batches of a cleaned (compacted) segment are not Raft entries, so they
                    // have no index.
                    index = header.cleaned.is_none().then_some(header.first_index);
                    writeln!(out, "{:>10}  {header}", 0)
                }
                Err(e) => writeln!(out, "{:>10}  BAD segment header: {e}", 0),
            },
            ScanItem::Frame { position, header, bytes } => {
                let result = dump_frame(position, index, &header, bytes, options, out);
                index = index.map(|index| index + 1);
                result
            }
        };
        if let Err(e) = result {
            return Ok(Err(e));
        }
    }
}

fn dump_frame(
    position: u32,
    index: Option<u64>,
    header: &BatchHeader,
    bytes: &[u8],
    options: Options,
    out: &mut dyn Write,
) -> io::Result<()> {
    let index = index.map_or("-".to_owned(), |index| index.to_string());
    let (term, size) = (header.partition_leader_epoch, header.size());
    write!(out, "{position:>10}  entry {index} term {term} bytes {size} ")?;
    match entry::parse(bytes) {
        Ok(Some((EntryKind::Metadata, payload))) => {
            write!(out, "Metadata before offset {}: ", header.base_offset)?;
            return match RemoteChange::decode(payload) {
                Ok(RemoteChange::ChunkAdded(chunk)) => {
                    let Chunk { first_index, next_index, base_offset, end_offset, len, .. } = chunk;
                    let ranges = format!("entries {first_index}..{next_index} offsets {base_offset}..{end_offset}");
                    writeln!(out, "chunk {} {ranges} bytes {len}", chunk.name())
                }
                Ok(RemoteChange::Cleared) => writeln!(out, "chunks cleared"),
                Ok(RemoteChange::Disabled { log_start }) => writeln!(out, "chunks cleared, log start {log_start}"),
                Err(_) => writeln!(out, "payload {}", payload.len()),
            };
        }
        Ok(Some((kind, payload))) => {
            return writeln!(out, "{kind:?} before offset {} payload {}", header.base_offset, payload.len());
        }
        Err(e) => return writeln!(out, "control frame: {e}"),
        Ok(None) => {}
    }
    let codec = header.compression().map_or_else(|e| e.to_string(), |codec| format!("{codec:?}").to_lowercase());
    writeln!(
        out,
        "offsets {}..={} records {} {codec} max timestamp {} producer {}/{}/{}{}",
        header.base_offset,
        header.last_offset(),
        header.records_count,
        header.max_timestamp,
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
        if header.is_transactional() { " transactional" } else { "" }
    )?;
    if !options.records && !options.values {
        return Ok(());
    }
    let batch = bytes::Bytes::copy_from_slice(bytes);
    let records = match records::records(&batch, DECOMPRESSED_BYTES_MAX) {
        Ok(records) => records,
        Err(e) => return writeln!(out, "{:>10}  {e}", ""),
    };
    for record in records {
        match record {
            Ok(record) => {
                let text = |bytes: &Option<bytes::Bytes>| {
                    bytes.as_ref().map_or("null".to_owned(), |b| format!("{:?}", String::from_utf8_lossy(b)))
                };
                write!(
                    out,
                    "{:>10}    offset {} timestamp {} key {}",
                    "",
                    record.offset,
                    record.timestamp,
                    text(&record.key)
                )?;
                match (options.values, &record.value) {
                    (true, value) => writeln!(out, " value {}", text(value))?,
                    (false, Some(value)) => writeln!(out, " value {} bytes", value.len())?,
                    (false, None) => writeln!(out, " value null")?,
                }
            }
            Err(e) => writeln!(out, "{:>10}    {e}", "")?,
        }
    }
    Ok(())
}

/// Verifies a `.log` file and its indexes, or a whole partition directory: every CRC, every index
/// entry, and that segments and entries are contiguous. The last segment of a running broker may be
/// observed in the middle of an append.
pub fn verify(env: &Env, path: &Path) -> Result<VerifyReport> {
    let mut report = VerifyReport::default();
    let mut expected_start: Option<(u64, i64)> = None;
    let logs = log_files(env, path)?;
    for (n, log) in logs.iter().enumerate() {
        report.segments += 1;
        expected_start = verify_log(env, log, expected_start, n + 1 == logs.len(), &mut report)?;
    }
    Ok(report)
}

fn verify_log(
    env: &Env,
    log: &Path,
    expected_start: Option<(u64, i64)>,
    is_last: bool,
    report: &mut VerifyReport,
) -> Result<Option<(u64, i64)>> {
    let mut problem =
        |position: u64, reason: String| report.problems.push(Problem { path: log.to_owned(), position, reason });
    let file = env.fs.open(log, Mode::Read).map_err(|e| Error::io("open", log, e))?;
    let (header, header_len) = match SegmentHeader::read(log, &*file) {
        Ok(read) => read,
        Err(Error::Corrupt { position, what: reason, .. }) => {
            problem(position, reason);
            return Ok(None);
        }
        Err(e) => return Err(e),
    };
    if let Some((index, offset)) = expected_start
        && (header.first_index, header.base_offset) != (index, offset)
    {
        let (first_index, base) = (header.first_index, header.base_offset);
        problem(
            0,
            format!("it begins with entry {first_index} and offset {base}, not with entry {index} and offset {offset}"),
        );
    }
    let file_len = || file.stat().map(|stat| stat.len).map_err(|e| Error::io("stat", log, e));
    let scanned_len = file_len()?;
    let mut scanner = scanner(env, log)?;
    scanner.seek(header_len);
    let mut rebuilt = Indexer::new(header.base_offset, IndexerState::empty(header_len, header.base_offset));
    let mut positions = Vec::new();
    let (cleaned, mut continuity) = (header.cleaned, ContinuityChecker::new(&header, Arc::default()));
    let (mut index, mut offset) = (header.first_index, header.base_offset);
    loop {
        match scanner.next()? {
            ScanItem::End => break,
            ScanItem::BadFrame(bad) => {
                if is_last && scanner.is_in_preallocated()? {
                    break;
                }
                problem(bad.position.into(), bad.reason);
                return Ok(None);
            }
            ScanItem::Frame { position, header, bytes } => {
                if let Err(reason) = continuity.check_next(&header) {
                    problem(position.into(), reason.to_string());
                }
                if header.is_entry()
                    && entry::parse(bytes)
                        .is_ok_and(|parsed| parsed.is_some_and(|(kind, _)| kind == EntryKind::SegmentHeader))
                {
                    problem(position.into(), "a segment header within a segment".to_owned());
                }
                rebuilt.add(&header, u32::MAX);
                positions.push((position, header));
                (index, offset) = (index + 1, header.next_offset());
                report.records += u64::try_from(header.records_count).unwrap_or(0);
            }
        }
    }
    match cleaned {
        Some(cleaned) => (index, offset) = (cleaned.next_index, cleaned.end_offset),
        None => report.entries += positions.len() as u64,
    }
    report.bytes += u64::from(scanner.position());
    let mut mismatches = Vec::new();
    check_indexes(env, log, header.base_offset, &positions, &rebuilt, is_last, &mut mismatches)?;
    // If a running broker has appended meanwhile, the indexes are ahead of the scan.
    if file_len()? == scanned_len {
        report.problems.append(&mut mismatches);
    }
    Ok(Some((index, offset)))
}

/// Checks that every index entry matches the log.
fn check_indexes(
    env: &Env,
    log: &Path,
    base_offset: i64,
    frames: &[(u32, BatchHeader)],
    rebuilt: &Indexer,
    is_last: bool,
    problems: &mut Vec<Problem>,
) -> Result<()> {
    let directory = log.parent().unwrap_or(Path::new("."));
    let mut read = |file_kind: FileKind| -> Result<(PathBuf, Vec<u8>)> {
        let path = name::path(directory, base_offset, file_kind);
        let bytes = crate::frame::read(&*env.fs, &path)?;
        if bytes.is_none() {
            problems.push(Problem { path: path.clone(), position: 0, reason: "it is missing".to_owned() });
        }
        Ok((path, bytes.unwrap_or_default()))
    };
    let (entries_path, entries) = read(FileKind::Entries)?;
    let (index_path, offset_index) = read(FileKind::Index)?;
    let (time_index_path, time_index) = read(FileKind::TimeIndex)?;
    let mut problem = |path: &Path, position: usize, reason: String| {
        problems.push(Problem { path: path.to_owned(), position: position as u64, reason });
    };
    let may_lack_tail = is_last && rebuilt.entries.len() <= entries.len() + crate::segment::index_tail::CAPACITY;
    if entries != rebuilt.entries && !(may_lack_tail && rebuilt.entries.starts_with(&entries)) {
        let mismatch_position = entries
            .iter()
            .zip(&rebuilt.entries)
            .position(|(a, b)| a != b)
            .unwrap_or(entries.len().min(rebuilt.entries.len()));
        problem(&entries_path, mismatch_position / ENTRY_LEN * ENTRY_LEN, "it does not match the log".to_owned());
    }
    for n in 0..offset_index.len() / OFFSET_INDEX_ENTRY_LEN {
        let entry = index::offset_at(&offset_index, n);
        let frame = frames.binary_search_by_key(&entry.position, |(position, _)| *position).map(|n| &frames[n].1);
        if !frame
            .is_ok_and(|header| !header.is_entry() && header.last_offset() - base_offset == i64::from(entry.offset))
        {
            problem(
                &index_path,
                n * OFFSET_INDEX_ENTRY_LEN,
                format!(
                    "no batch ends with offset {} at position {}",
                    base_offset + i64::from(entry.offset),
                    entry.position
                ),
            );
        }
    }
    let mut running_max_timestamps =
        frames.iter().filter(|(_, header)| header.records_count != 0).scan(-1, |max, (_, header)| {
            let is_new_max = header.max_timestamp > *max;
            *max = header.max_timestamp.max(*max);
            Some((is_new_max, header.max_timestamp, header.last_offset() - base_offset))
        });
    for n in 0..time_index.len() / TIME_INDEX_ENTRY_LEN {
        let entry = index::time_at(&time_index, n);
        if !running_max_timestamps.any(|candidate| candidate == (true, entry.timestamp, i64::from(entry.offset))) {
            problem(
                &time_index_path,
                n * TIME_INDEX_ENTRY_LEN,
                format!(
                    "timestamp {} is not first reached at offset {}",
                    entry.timestamp,
                    base_offset + i64::from(entry.offset)
                ),
            );
            break;
        }
    }
    let last_indexed_timestamp = (time_index.len() / TIME_INDEX_ENTRY_LEN)
        .checked_sub(1)
        .map_or(-1, |n| index::time_at(&time_index, n).timestamp);
    if !is_last && last_indexed_timestamp != rebuilt.state.max_timestamp {
        problem(
            &time_index_path,
            time_index.len(),
            format!("a sealed segment must end with its largest timestamp {}", rebuilt.state.max_timestamp),
        );
    }
    for (path, len, entry_len) in [
        (&index_path, offset_index.len(), OFFSET_INDEX_ENTRY_LEN),
        (&time_index_path, time_index.len(), TIME_INDEX_ENTRY_LEN),
    ] {
        if len % entry_len != 0 {
            problem(path, len, format!("it ends within an entry of {entry_len} bytes"));
        }
    }
    Ok(())
}

pub(crate) fn scanner(env: &Env, log: &Path) -> Result<Scanner> {
    let file = env.fs.open(log, Mode::Read).map_err(|e| Error::io("open", log, e))?;
    let len = file.stat().map_err(|e| Error::io("stat", log, e))?.len;
    Ok(Scanner::new(log, file, 0, len))
}

/// Returns `path` itself if it is a file, otherwise the directory's `.log` files in offset order.
pub(crate) fn log_files(env: &Env, path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut base_offsets = Vec::new();
    for entry in env.fs.list(path).map_err(|e| Error::io("list", path, e))? {
        if let FileName::Segment(base_offset, FileKind::Log) = name::parse(&entry.name) {
            base_offsets.push(base_offset);
        }
    }
    base_offsets.sort_unstable();
    Ok(base_offsets.into_iter().map(|base_offset| name::path(path, base_offset, FileKind::Log)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::testing::{NOW, batch, control, create, identity};
    use leat_protocol::records::Compression;

    fn example(directory: &Path) -> Env {
        let env = Env::default();
        let mut log = create(&env, directory);
        log.append(&[control(0, 1), batch(0, 1, Compression::Lz4, &[NOW, NOW + 1])], NOW).unwrap();
        for offset in 2..60 {
            log.append(&[batch(offset, 2, Compression::None, &[NOW + offset])], NOW).unwrap();
        }
        log.close().unwrap();
        env
    }

    #[test]
    fn a_dump_has_a_line_for_each_frame_and_record() {
        let temp = tempfile::tempdir().unwrap();
        let env = example(temp.path());
        let mut out = Vec::new();
        dump(&env, temp.path(), Options { records: true, values: true }, &mut out).unwrap();
        let out = String::from_utf8(out).unwrap();
        for line in [
            &format!("segment of topic {} partition 0 replica 1, base offset 0, first entry 1", identity().topic_id),
            "entry 1 term 1 bytes 62 NoOp before offset 0 payload 0",
            "offsets 0..=1 records 2 lz4 max timestamp 1700000000001 producer -1/-1/-1",
            "offset 1 timestamp 1700000000001 key null value \"record 1\"",
            "entry 60 term 2",
        ] {
            assert!(out.contains(line), "{line} is not in\n{out}");
        }
        assert_eq!(out.matches(" value ").count(), 60);
    }

    #[test]
    fn verify_reports_no_index_of_a_growing_log() {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let mut log = create(&env, temp.path());
        let mut append = move || log.append(&[control(0, 1)], NOW).unwrap();
        append();
        let writer = std::thread::spawn(move || (0..20_000).for_each(|_| append()));
        while !writer.is_finished() {
            let problems = verify(&env, temp.path()).unwrap().problems;
            assert!(problems.iter().all(|it| it.path.extension().unwrap() == "log"), "{problems:?}");
        }
        writer.join().unwrap();
    }

    #[test]
    fn verify_detects_a_change_in_any_file() {
        let temp = tempfile::tempdir().unwrap();
        let env = example(temp.path());
        let intact = verify(&env, temp.path()).unwrap();
        assert_eq!((intact.problems.len(), intact.entries, intact.records), (0, 60, 60));
        assert!(intact.segments > 1);
        for entry in std::fs::read_dir(temp.path()).unwrap() {
            let path = entry.unwrap().path();
            let bytes = std::fs::read(&path).unwrap();
            for at in [bytes.len() / 2, bytes.len().saturating_sub(1)].into_iter().filter(|at| *at < bytes.len()) {
                let mut bad = bytes.clone();
                bad[at] ^= 1;
                std::fs::write(&path, bad).unwrap();
                assert!(!verify(&env, temp.path()).unwrap().problems.is_empty(), "byte {at} of {}", path.display());
            }
            std::fs::write(&path, bytes).unwrap();
        }
    }
}
