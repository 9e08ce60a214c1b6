//! Seeded records for the sources of tests/it/released/*.sql. They are out of order, and some
//! are late, unreadable, deletions, or have nulls.

use leat_protocol::records::{Builder, Compression};

use crate::hash::Random;

/// The number of partitions of every topic, and the size of a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) partitions: u16,
    pub(crate) rows: u16,
    /// The number of keys to choose from.
    pub(crate) keys: u16,
    /// The padding of each key, and of the column `note`.
    pub(crate) key_bytes: u16,
    pub(crate) note_bytes: u16,
}

/// The event time that one batch spans.
pub(crate) const BATCH_MS: i64 = 7_000;

pub(crate) fn batch(topic: &str, shape: Shape, start_ms: i64, random: &mut Random) -> Builder {
    let [key_padding, note_padding] = [shape.key_bytes, shape.note_bytes].map(|bytes| "x".repeat(bytes.into()));
    let mut batch = Builder::new(Compression::None, None);
    for row in 0..shape.rows {
        let key = format!("k{}{key_padding}", random.below(shape.keys));
        let (v, note) = (random.below(100), random.below(shape.rows));
        let image = |v: u16| format!(r#"{{"k":"{key}","v":{}}}"#, v % 3 * 40);
        let value = match (topic, random.below(50)) {
            (_, 0) => Some("?".to_owned()),
            ("changes", 1..15) => Some(format!(r#"{{"op":"d","before":{}}}"#, image(v))),
            ("changes", 15..25) => Some(format!(r#"{{"op":"u","before":{},"after":{}}}"#, image(v), image(v + 1))),
            ("changes", _) => Some(format!(r#"{{"op":"c","after":{}}}"#, image(v))),
            ("events", kind) => {
                let (op, side) = if kind < 12 { ("d", "before") } else { ("u", "after") };
                // Some events are behind those of the previous batch, as after a connector's restart.
                let source = format!(r#"{{"connector":"postgresql","lsn":{}}}"#, start_ms + i64::from(v) * 100);
                Some(format!(r#"{{"op":"{op}","{side}":{},"source":{source}}}"#, image(v)))
            }
            (_, 1) => Some("{}".to_owned()),
            (_, 2) | ("prices" | "shops", 3..10) => None,
            _ => Some(format!(r#"{{"v":{v},"note":"n{note}{note_padding}"}}"#)),
        };
        let delay_ms_max = if random.below(20) == 0 { 60_000 } else { 4_000 };
        let time = start_ms + BATCH_MS * i64::from(row) / i64::from(shape.rows) - i64::from(random.below(delay_ms_max));
        batch.push(time, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
    }
    batch
}
