//! Reserves the memory for parsing and compiling a script, which can be hundreds of times its size,
//! and limits that of the statements that it stores.

use leat_metadata::ErrorKind;
use leat_planner::compile::Action;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::account::Reservation;

use crate::Failure;

/// The memory for each byte of text, and in addition for a token and for a node of the syntax tree.
const TEXT_BYTES: u64 = 8;
const TOKEN_BYTES: u64 = 96;
const NODE_BYTES: u64 = 512;

/// A smaller script never waits, so control statements always get through.
const SMALL_SCRIPT_BYTES: u64 = 512 << 10;

pub(super) async fn reserve(pipelines: &Pipelines, text: &str) -> Result<Reservation, Failure> {
    let bytes = estimate_bytes(text.as_bytes()).saturating_sub(SMALL_SCRIPT_BYTES);
    let reservation = pipelines.memory.script().reserve(bytes).await;
    reservation
        .map_err(|reason| Failure::new(ErrorKind::Exhausted, format!("the script is too large: {reason}, or split it")))
}

/// Refuses a further statement once the stored ones fill their memory. A replacement may be the remedy.
pub(super) fn check_stored(pipelines: &Pipelines, action: &Action) -> Result<(), Failure> {
    let is_new = matches!(
        action,
        Action::Define { already_exists: false, replaces: false, .. }
            | Action::DefineView { already_exists: false, replaces: false, .. }
            | Action::Create { already_exists: false, replaces: false, .. }
            | Action::Insert { .. }
    );
    let (bytes, limit) = (pipelines.memory.plan_bytes(), pipelines.memory.limit_bytes());
    if !is_new || bytes < limit {
        return Ok(());
    }
    let message = format!(
        "the stored statements take about {} MiB on every broker, and the limit is {} MiB: drop large pipelines or \
         views, or raise leat.memory.bytes",
        bytes >> 20,
        limit >> 20
    );
    Err(Failure::new(ErrorKind::Exhausted, message))
}

pub(super) fn estimate_bytes(text: &[u8]) -> u64 {
    // `end` is what ends the current string, quoted identifier or comment.
    let (mut bytes, mut end) = (text.len() as u64 * TEXT_BYTES, None::<&[u8]>);
    for at in 0..text.len() {
        match &text[at..] {
            rest if end.is_some() => end = end.filter(|end| !rest.starts_with(end)),
            [b'\'' | b'"' | b'`', ..] => end = Some(&text[at..=at]),
            [b'-', b'-', ..] => end = Some(b"\n"),
            [b'/', b'*', ..] => end = Some(b"*/"),
            [byte, ..] if byte.is_ascii_whitespace() => bytes += TOKEN_BYTES,
            [byte, ..] if byte.is_ascii_punctuation() && !b"_.".contains(byte) => bytes += NODE_BYTES,
            _ => {}
        }
    }
    bytes
}
