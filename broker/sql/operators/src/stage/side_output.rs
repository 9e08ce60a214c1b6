//! Records for the side outputs: the original record, with headers for its log position and the
//! reason.

use leat_plan::window::Span;
use leat_protocol::records::{Header, RecordRef};

use super::{Emission, Target, header};

/// Builds the side output for a record that did not yield a valid row.
pub fn rejected(record: &RecordRef<'_>, partition: i32, reason: &str) -> Emission {
    side_output(Target::Rejected, record, partition, vec![header("leat.reason", reason)])
}

/// Builds the side output for a record whose row was late for some of its windows.
pub fn late(record: &RecordRef<'_>, partition: i32, time: i64, watermark: i64, late_windows: &[Span]) -> Emission {
    side_output(Target::Late, record, partition, late_headers(time, watermark, late_windows))
}

/// The headers that say why a row is late.
pub fn late_headers(time: i64, watermark: i64, late_windows: &[Span]) -> Vec<Header> {
    let windows: Vec<String> = late_windows.iter().map(|span| format!("{}-{}", span.start, span.end)).collect();
    vec![
        header("leat.windows", windows.join(",")),
        header("leat.watermark", watermark),
        header("leat.late.ms", watermark.saturating_sub(time)),
    ]
}

fn side_output(target: Target, record: &RecordRef<'_>, partition: i32, reason_headers: Vec<Header>) -> Emission {
    let mut headers: Vec<Header> = record.headers.map(|header| header.to_header()).collect();
    headers.extend(reason_headers);
    headers.push(header("leat.partition", partition));
    headers.push(header("leat.offset", record.offset));
    Emission {
        target,
        timestamp: record.timestamp,
        key: record.key.map(<[u8]>::to_vec),
        value: record.value.map(<[u8]>::to_vec),
        headers,
    }
}
