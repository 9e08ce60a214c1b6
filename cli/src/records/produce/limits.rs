//! Applies the limits of the producer and the topic to each record before it is sent.
//!
//! The broker rejects a whole batch, so its error names no line, and it comes after earlier batches
//! were written.

use std::time::UNIX_EPOCH;

use crate::terminal::instant;
use crate::terminal::output::format_thousands;
use leat_client::Header;
use leat_protocol::records::{Builder, HEADER_LEN};

use crate::records::input::{BadInput, InputWarning, Source};
use crate::records::record::InputRecord;

/// A limit, and the end of the message for a record that exceeds it.
pub(crate) type Limit<T> = Option<(T, String)>;

/// What a record must satisfy. The default accepts every record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Limits {
    /// The size of a batch with only this record.
    pub batch_bytes: Limit<usize>,
    /// How far a timestamp may be after and before the current time.
    pub ahead_ms: Limit<i64>,
    pub behind_ms: Limit<i64>,
    /// Whether the topic is compacted, so that each record needs a key.
    pub needs_key: bool,
    /// The headers that are added to each record.
    pub headers: Vec<(String, String)>,
}

/// Passes on the records of a source from a given line on, and fails at the first that exceeds a
/// limit.
pub(crate) struct LimitedSource {
    source: Box<dyn Source>,
    limits: Limits,
    from_line: u64,
    batch_bytes_max: usize,
}

impl std::fmt::Debug for LimitedSource {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LimitedSource").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl LimitedSource {
    pub(crate) fn new(source: Box<dyn Source>, limits: Limits, from_line: u64) -> Self {
        LimitedSource { source, limits, from_line, batch_bytes_max: 0 }
    }

    /// The size of a batch with only the largest record so far.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        self.batch_bytes_max
    }

    fn check(&mut self, record: &InputRecord) -> Result<(), String> {
        let bytes = self.batch_bytes(record);
        self.batch_bytes_max = self.batch_bytes_max.max(bytes);
        if let Some((limit, reason)) = self.limits.batch_bytes.as_ref().filter(|(limit, _)| bytes > *limit) {
            let (bytes, limit) = (format_thousands(bytes as u64), format_thousands(*limit as u64));
            return Err(format!("the record takes {bytes} bytes, more than the {limit} of {reason}"));
        }
        if self.limits.needs_key && record.key.is_none() {
            return Err("the record has no key (--key), which a compacted topic requires".to_owned());
        }
        let Some(timestamp) = record.timestamp else { return Ok(()) };
        let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX);
        let ahead = timestamp.saturating_sub(now);
        for (limit, distance) in [(&self.limits.ahead_ms, ahead), (&self.limits.behind_ms, ahead.saturating_neg())] {
            if let Some((_, reason)) = limit.as_ref().filter(|(limit, _)| distance > *limit) {
                return Err(format!("the timestamp {} is {reason}", instant::format_iso(timestamp)));
            }
        }
        Ok(())
    }

    /// The size as the producer calculates it.
    fn batch_bytes(&self, record: &InputRecord) -> usize {
        let added = self.limits.headers.iter().map(|(key, value)| (key.clone(), Some(value.clone().into_bytes())));
        let headers = record.headers.iter().cloned().chain(added);
        let headers: Vec<_> =
            headers.map(|(key, value)| Header { key: key.into(), value: value.map(Into::into) }).collect();
        HEADER_LEN + Builder::record_size(record.key.as_deref(), record.value.as_deref(), &headers)
    }
}

impl Source for LimitedSource {
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        loop {
            return Some(match self.source.next()? {
                Ok((line, _)) if line < self.from_line => continue,
                Ok((line, record)) => {
                    self.check(&record).map(|()| (line, record)).map_err(|reason| BadInput::new(line, reason))
                }
                Err(bad) => Err(bad),
            });
        }
    }

    fn warnings(&self) -> Vec<InputWarning> {
        self.source.warnings()
    }
}
