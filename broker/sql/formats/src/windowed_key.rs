//! Keys that end in a window, as Kafka Streams writes them: the key in its own format, then the
//! window's start, or a session's end and start, each as eight big-endian bytes.

use super::error::FormatError;
use leat_plan::{KeyWindow, KeyWindowKind};
use leat_values::value::Value;

/// Splits a key into the bytes of its columns, and the window's start and end.
pub(super) fn split(key: &[u8], window: KeyWindow) -> Result<(&[u8], [i64; 2]), FormatError> {
    let (rest, start) = split_time(key)?;
    match window.kind {
        KeyWindowKind::Tumbling { size_ms } | KeyWindowKind::Hopping { size_ms } => {
            Ok((rest, [start, start.saturating_add(size_ms)]))
        }
        KeyWindowKind::Session => split_time(rest).map(|(rest, end)| (rest, [start, end])),
    }
}

fn split_time(key: &[u8]) -> Result<(&[u8], i64), FormatError> {
    let (rest, time) = key.split_last_chunk().ok_or(FormatError::NoWindow)?;
    Ok((rest, i64::from_be_bytes(*time)))
}

/// Whether a key is the JSON object that Leat's own windowed tables have. A binary window cannot be
/// mistaken for text, because the first byte of its start is 0, or 255 before 1970.
pub(super) fn is_json_object(key: &[u8]) -> bool {
    key.starts_with(b"{") && key.last_chunk::<8>().is_some_and(|start| !matches!(start[0], 0 | 255))
}

/// Appends a window, given as its start and end, to the bytes of the key's columns.
pub fn append_window(bounds: &[Value], window: KeyWindow, key: &mut Vec<u8>) {
    let bound = |index: usize| bounds.get(index).and_then(Value::as_int).unwrap_or_default().to_be_bytes();
    if window.kind == KeyWindowKind::Session {
        key.extend_from_slice(&bound(1));
    }
    key.extend_from_slice(&bound(0));
}
