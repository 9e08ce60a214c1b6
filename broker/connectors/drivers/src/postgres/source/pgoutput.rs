//! The messages of streaming replication with the `pgoutput` plugin, in version 1 of its protocol.
//! A transaction arrives whole, after its commit, and in the order of commits.

use std::borrow::Cow;

use bytes::Buf as _;

/// PostgreSQL counts time from the year 2000.
const EPOCH_MS: i64 = 946_684_800_000;
/// Two LSNs and the server's clock precede the plugin's data.
const HEADER_BYTES: usize = 24;

/// A value in PostgreSQL's text format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Field<'a> {
    Null,
    /// A TOASTed value that an update has not changed.
    Unchanged,
    Text(Cow<'a, [u8]>),
}

pub(super) type Tuple<'a> = Vec<Field<'a>>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change<'a> {
    Insert(Tuple<'a>),
    /// The old row, if it was logged, and the new one.
    Update(Option<Tuple<'a>>, Tuple<'a>),
    Delete(Tuple<'a>),
    Truncate,
    /// Only the start of its tuples was read.
    Oversized {
        is_insert: bool,
        start: &'a [u8],
    },
}

/// The layout of a table in the changes that follow.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Relation<'a> {
    pub(super) oid: u32,
    pub(super) schema: &'a [u8],
    pub(super) name: &'a [u8],
    pub(super) has_full_identity: bool,
    /// Names, and the OIDs and modifiers of types.
    pub(super) columns: Vec<(&'a [u8], u32, i32)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Transaction {
    /// Where its commit record starts.
    pub(super) commit_lsn: u64,
    pub(super) timestamp_ms: i64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message<'a> {
    /// All transactions that committed before `sent_lsn` have been sent.
    Keepalive {
        sent_lsn: u64,
        wants_reply: bool,
    },
    Begin(Transaction),
    Commit {
        end_lsn: u64,
    },
    Relation(Relation<'a>),
    Change(u32, Change<'a>),
    Truncate(Vec<u32>),
    /// The name of an origin or of a type.
    Ignored,
}

/// Parses the payload of a `CopyData` message.
pub(super) fn parse(mut bytes: &[u8]) -> Option<Message<'_>> {
    let input = &mut bytes;
    match input.try_get_u8().ok()? {
        b'k' => Some(Message::Keepalive { sent_lsn: input.try_get_u64().ok()?, wants_reply: *input.get(8)? != 0 }),
        b'w' => parse_data(input.get(HEADER_BYTES..)?),
        _ => None,
    }
}

/// Parses the start of a change that is too large to be buffered.
pub(super) fn parse_start(bytes: &[u8]) -> Option<Message<'_>> {
    let mut start = bytes.strip_prefix(b"w")?.get(HEADER_BYTES..)?;
    let (tag, oid) = (start.try_get_u8().ok()?, start.try_get_u32().ok()?);
    b"IUD".contains(&tag).then_some(Message::Change(oid, Change::Oversized { is_insert: tag == b'I', start }))
}

fn parse_data(mut bytes: &[u8]) -> Option<Message<'_>> {
    let input = &mut bytes;
    Some(match input.try_get_u8().ok()? {
        b'B' => Message::Begin(Transaction {
            commit_lsn: input.try_get_u64().ok()?,
            timestamp_ms: input.try_get_i64().ok()? / 1000 + EPOCH_MS,
        }),
        b'C' => Message::Commit { end_lsn: input.get(9..)?.try_get_u64().ok()? },
        b'R' => Message::Relation(relation(input)?),
        b'I' => Message::Change(input.try_get_u32().ok()?, Change::Insert(tuple(input)?)),
        b'D' => Message::Change(input.try_get_u32().ok()?, Change::Delete(tuple(input)?)),
        b'U' => {
            let oid = input.try_get_u32().ok()?;
            let old = if *input.first()? == b'N' { None } else { Some(tuple(input)?) };
            Message::Change(oid, Change::Update(old, tuple(input)?))
        }
        b'T' => {
            let (count, _options) = (input.try_get_u32().ok()?, input.try_get_u8().ok()?);
            Message::Truncate((0..count).map(|_| input.try_get_u32().ok()).collect::<Option<_>>()?)
        }
        b'O' | b'Y' => Message::Ignored,
        _ => return None,
    })
}

fn relation<'a>(input: &mut &'a [u8]) -> Option<Relation<'a>> {
    let (oid, schema, name) = (input.try_get_u32().ok()?, string(input)?, string(input)?);
    let has_full_identity = input.try_get_u8().ok()? == b'f';
    let mut columns = Vec::new();
    for _ in 0..input.try_get_u16().ok()? {
        let (_flags, name) = (input.try_get_u8().ok()?, string(input)?);
        let (type_oid, modifier) = (input.try_get_u32().ok()?, input.try_get_i32().ok()?);
        columns.push((name, type_oid, modifier));
    }
    Some(Relation { oid, schema, name, has_full_identity, columns })
}

fn tuple<'a>(input: &mut &'a [u8]) -> Option<Tuple<'a>> {
    let (_kind, count) = (input.try_get_u8().ok()?, usize::from(input.try_get_u16().ok()?));
    let mut fields = Vec::with_capacity(count.min(input.len()));
    for _ in 0..count {
        fields.push(match input.try_get_u8().ok()? {
            b'n' => Field::Null,
            b'u' => Field::Unchanged,
            b't' => {
                let len = input.try_get_u32().ok()? as usize;
                Field::Text(Cow::Borrowed(input.split_off(..len)?))
            }
            _ => return None,
        });
    }
    Some(fields)
}

fn string<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = memchr::memchr(0, input)?;
    input.split_off(..len + 1)?.get(..len)
}

/// Allows the server to discard the transactions that committed before `lsn`.
pub(super) fn status_update(lsn: u64, now_ms: i64) -> Vec<u8> {
    let (lsn, clock) = (lsn.to_be_bytes(), ((now_ms - EPOCH_MS) * 1000).to_be_bytes());
    [&b"r"[..], &lsn, &lsn, &lsn, &clock, &[0]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_parses_only_if_it_is_whole() {
        let bytes = [&b"w"[..], &[0; 24], b"U\0\0\0\x07O\0\x02t\0\0\0\x01anN\0\x02ut\0\0\0\x02bc"].concat();
        let text = |text: &'static str| Field::Text(text.as_bytes().into());
        let update = Change::Update(Some(vec![text("a"), Field::Null]), vec![Field::Unchanged, text("bc")]);
        assert_eq!(parse(&bytes), Some(Message::Change(7, update)));
        assert!((0..bytes.len()).all(|len| parse(&bytes[..len]).is_none()));
    }
}
