//! Reserves the memory for parsing and compiling a script, which can be hundreds of times its size,
//! and limits that of the statements that it stores.

use leat_config::Overrides;
use leat_metadata::{ErrorKind, Image};
use leat_planner::compile::{Action, FunctionAction};
use leat_sql_catalog::function_statement_name;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::account::{Reservation, source_bytes};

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

/// Once the stored statements fill their memory, refuses a statement that would add to them.
pub(super) fn check_stored(
    pipelines: &Pipelines,
    action: &Action,
    text: &str,
    settings: &Overrides,
) -> Result<(), Failure> {
    let (bytes, limit) = (pipelines.memory.plan_bytes(), pipelines.memory.limit_bytes());
    if bytes < limit || !adds_memory(&pipelines.server.image(), action, text, settings) {
        return Ok(());
    }
    let message = format!(
        "the stored statements take about {} MiB on every broker, and the limit is {} MiB: drop large pipelines, \
         views or functions, or raise leat.memory.bytes",
        bytes >> 20,
        limit >> 20
    );
    Err(Failure::new(ErrorKind::Exhausted, message))
}

fn adds_memory(image: &Image, action: &Action, text: &str, settings: &Overrides) -> bool {
    let (name, settings) = match action {
        Action::Define { definition, already_exists: false, .. }
        | Action::DefineView { definition, already_exists: false, .. } => (definition.name.clone(), settings),
        Action::Function(FunctionAction::Create { function, .. }) => {
            (function_statement_name(function), function.settings())
        }
        // A replaced pipeline keeps its earlier generations.
        Action::Create { already_exists, .. } | Action::DefineType { already_exists, .. } => return !already_exists,
        _ => return matches!(action, Action::Insert { .. }),
    };
    image
        .statement(&name)
        .is_none_or(|old| source_bytes(&name, text, settings) > source_bytes(&name, &old.text, &old.settings))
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
