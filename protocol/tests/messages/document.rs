//! Checks that docs/reference/protocol.md matches the tables. Regenerate it with `LEAT_WRITE_DOCS=1 cargo
//! test -p leat-protocol --test messages document`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use leat_protocol::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use leat_protocol::table::layout::{FieldLayout, Kind, Layout, Versions};
use leat_protocol::{APIS, Api, ErrorCode, Message};

use crate::codecs::{self, Side};

const PREFACE: &str = "\
# The Kafka protocol in Leat

Generated from the tables in `protocol/src`; a test fails when the two differ. To regenerate it:
`LEAT_WRITE_DOCS=1 cargo test -p leat-protocol --test messages document`.

Every frame is a size (int32), a header and a body. Numbers are big-endian. A request header holds the API key, the
version, a correlation id and the client id; the response header holds the correlation id. From an API's
first *flexible* version on, both headers and every structure end with tagged fields, and lengths are
*compact*: an unsigned varint of the length plus one, 0 for null. Before it, lengths are int16 for a string and int32 for
bytes, records and arrays, -1 for null. The header of an ApiVersions response never has tagged fields. Unknown tagged
fields are skipped. A frame is decoded completely or rejected: each length is checked against the rest of the frame
before memory is reserved for it.

A *response* omits the fields that its version does not have. The encoder rejects a *request* that sets a field which its
version does not have, if omitting it would change the request's meaning; those fields are marked *needed*.
";

const LEGACY_VERSIONS: &str = "
## Legacy versions

The broker also serves and advertises the versions that Apache Kafka 3.9 had and Kafka 4 removed (KIP-896). It translates such
a request to the oldest version in the tables below, and the response back, so the same permissions, quotas and limits apply.
`broker/protocols/legacy/src/versions.rs` lists the fields that differ. The log holds only record batches: message formats 0 and 1 are
converted on the way in and out. That costs CPU time; two [metrics](metrics.md) count the converted records.

**Produce 0-2** accept message formats 0, 1 and 2, with gzip, snappy or lz4.

- A partition's message set becomes one batch, to which `max.message.bytes` applies. Its compressed messages may decompress to
  64 MiB in total, or to `max.message.bytes` if that is larger.
- A message without a timestamp, as in format 0, gets the broker's time. Kafka stores -1, with which retention, lookups by time
  and windows do not work.
- INVALID_RECORD is reported as CORRUPT_MESSAGE.

**Fetch 0-1** return message format 0, and **Fetch 2-3** format 1.

- Headers and transaction markers are dropped. Records of aborted transactions are returned, as with `read_uncommitted`.
- Records keep their codec. A zstd batch fails the fetch that reaches it with UNSUPPORTED_COMPRESSION_TYPE, as in Kafka.
- A batch above the client's limit is returned in parts. A single message above it is truncated up to version 2, which tells
  the client to raise the limit. Version 3 returns it whole if it is the first in the response.
- A response has at most 2 MiB of records, or one larger message. Unsent responses take up to half of the memory for requests,
  24 MiB. Beyond that, legacy fetches wait and then return no records, and the broker closes the connections of consumers that
  have read nothing of such a response for 5 seconds. Other clients are not affected.
- A client over its quota gets its partitions without records, and the connection is muted for the throttle time.

**ListOffsets 0** returns the offset of the first record at or after the timestamp, or else the end of the log. If the client
accepts more offsets, the log start offset follows. Kafka returned the base offsets of segments.

**OffsetCommit 0 and OffsetFetch 0** use the same offsets as later versions, where Kafka used ZooKeeper, so they too must
be sent to the group's coordinator. The commit timestamp of **OffsetCommit 1** is ignored: offsets expire by the broker's clock.

**Version 0 of the ACL APIs** creates, describes and deletes only literal patterns.

Produce, Fetch and ListOffsets report KAFKA_STORAGE_ERROR and OFFSET_NOT_AVAILABLE as NOT_LEADER_OR_FOLLOWER in these versions,
so that their clients retry.
";

const CLUSTER_OPERATIONS: &str = "
## Cluster operations

Leat has one API of its own, for [health, status and changes of a cluster](../guides/cluster.md): key 32000, version 0, with the headers
of a version that is not flexible. The body of a request (at most 8 MiB) and of a response is one JSON document, defined in
`protocol/cluster-api`. ApiVersions lists the key only for clients whose software name is `leat`. Metrics and quotas count its
requests as DescribeCluster.
";

const CONSUMER_PROTOCOL: &str = "
## Consumer protocol

The `metadata` of a consumer in JoinGroup and its `assignment` in SyncGroup are a version (int16, 0 to 3, never flexible) and
one of these. They go from member to member; the coordinator does not look inside. A version above 3 is read as 3.
";

#[test]
fn document_matches_the_tables() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/protocol.md");
    let generated = document();
    if std::env::var_os("LEAT_WRITE_DOCS").is_some() {
        std::fs::write(&path, &generated).expect("docs/reference/protocol.md can be written");
    }
    let existing = std::fs::read_to_string(&path).expect("docs/reference/protocol.md can be read");
    let differs = generated.lines().zip(existing.lines()).position(|(generated, existing)| generated != existing);
    assert!(
        generated == existing,
        "docs/reference/protocol.md is out of date from line {:?} on; its first lines explain how to regenerate it",
        differs
    );
}

fn document() -> String {
    let mut text = String::from(PREFACE);
    text += "\n## APIs\n\n| key | name | versions | flexible | |\n|---|---|---|---|---|\n";
    for api in APIS {
        let (min, max) = (api.versions.min, api.versions.max);
        let note = if !api.served {
            String::from("the broker neither serves nor advertises it")
        } else if api.announced_min < min {
            format!("also {} as [legacy versions](#legacy-versions)", Versions { min: api.announced_min, max: min - 1 })
        } else {
            String::new()
        };
        let Api { key, name, versions, flexible_since, .. } = api;
        let anchor = name.to_lowercase();
        let flexible = if *flexible_since > max { "none".to_owned() } else { format!("{flexible_since}+") };
        row(
            &mut text,
            &[&format!("{}", *key as i16), &format!("[{name}](#{anchor})"), &versions.to_string(), &flexible, &note],
        );
    }
    text += LEGACY_VERSIONS;
    text += CLUSTER_OPERATIONS;
    for api in APIS {
        let _ = write!(text, "\n## {}\n", api.name);
        let mut done = BTreeSet::new();
        for side in [Side::Request, Side::Response] {
            structure(&mut text, codecs::find(api.key, side).layout, &mut done);
        }
    }
    text += CONSUMER_PROTOCOL;
    let mut done = BTreeSet::new();
    for layout in [ConsumerProtocolSubscription::LAYOUT, ConsumerProtocolAssignment::LAYOUT] {
        structure(&mut text, layout, &mut done);
    }
    text += "\n## Error codes\n\n| number | name | retriable | meaning |\n|---|---|---|---|\n";
    for code in ErrorCode::ALL {
        let retriable = if code.is_retryable() { "yes" } else { "" };
        row(&mut text, &[&code.0.to_string(), code.name(), retriable, code.message()]);
    }
    text
}

/// Writes a struct, followed by the structs that it contains.
fn structure(text: &mut String, layout: &'static Layout, done: &mut BTreeSet<&'static str>) {
    if !done.insert(layout.name) {
        return;
    }
    let _ = write!(text, "\n**{}**: {}\n\n", layout.name, one_line(layout.doc));
    text.push_str("| field | type | versions | default | meaning |\n|---|---|---|---|---|\n");
    for field in layout.fields {
        row(
            text,
            &[
                &format!("`{}`", field.name),
                &field.kind.to_string(),
                &versions(field),
                field.default,
                &one_line(field.doc),
            ],
        );
    }
    for field in layout.fields {
        if let Some(inner) = inner(field.kind) {
            structure(text, inner, done);
        }
    }
}

fn inner(kind: Kind) -> Option<&'static Layout> {
    match kind {
        Kind::Array(element) => inner(*element),
        Kind::Struct(layout) => Some(layout),
        _ => None,
    }
}

fn versions(field: &FieldLayout) -> String {
    let column = field.column;
    let mut text = column.versions.to_string();
    if field.option {
        text += " or null";
        if column.nullable != column.versions && column.nullable != Versions::NONE {
            let _ = write!(text, " {}", column.nullable);
        }
    }
    if let Some(tag) = column.tag {
        let _ = write!(text, ", tag {tag}");
    }
    if column.strict {
        text += ", needed";
    }
    text
}

fn row(text: &mut String, cells: &[&str]) {
    text.push('|');
    for cell in cells {
        let _ = if cell.is_empty() { write!(text, " |") } else { write!(text, " {cell} |") };
    }
    text.push('\n');
}

fn one_line(doc: &str) -> String {
    doc.split_whitespace().collect::<Vec<_>>().join(" ")
}
