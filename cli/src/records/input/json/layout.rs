//! Detects whether JSON input has one document per line, or multi-line documents or an array.

use serde::de::IgnoredAny;

/// Whether documents span lines or are in an array, judging by the first one; `None` if more input
/// is needed.
pub(super) fn is_multiline(head: &[u8], is_final_prefix: bool) -> Option<bool> {
    let mut rest = head;
    loop {
        let Some(end) = rest.iter().position(|&byte| byte == b'\n') else {
            return is_final_prefix.then(|| is_array_of_objects(rest.trim_ascii()));
        };
        let (line, after) = (&rest[..end], &rest[end + 1..]);
        if is_ignorable(line) {
            rest = after;
            continue;
        }
        let line = document(line);
        return match serde_json::from_slice::<IgnoredAny>(line) {
            Err(error) => Some(error.is_eof()),
            // If more lines follow, each is a separate array.
            Ok(_) if is_array_of_objects(line) => match after.trim_ascii().is_empty() {
                true => is_final_prefix.then_some(true),
                false => Some(false),
            },
            Ok(_) => Some(false),
        };
    }
}

/// Whether a line cannot hold a document: it is blank, a comment or the fence of a code block.
pub(super) fn is_ignorable(line: &[u8]) -> bool {
    let line = line.trim_ascii();
    line.is_empty() || [&b"//"[..], b"#", b"```"].iter().any(|mark| line.starts_with(mark))
}

/// The document on a line, without a trailing comma.
pub(super) fn document(line: &[u8]) -> &[u8] {
    let line = line.trim_ascii();
    line.strip_suffix(b",").map_or(line, <[u8]>::trim_ascii_end)
}

fn is_array_of_objects(line: &[u8]) -> bool {
    line.strip_prefix(b"[").is_some_and(|items| items.trim_ascii_start().starts_with(b"{"))
}
