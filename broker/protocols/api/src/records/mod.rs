//! Produces and consumes records. No state outlives a request: a consumer's position is a cursor,
//! which any broker resumes.
//!
//! ```text
//!   produce ─► sequence, line ─┐               consume ─► position, cursor
//!   webhook ───────────────────┼─► delivery       └─► reader, sample ─► print ─► output
//!   rest_proxy ─► avro_json ───┘
//! ```

mod avro_json;
mod commit;
mod consume;
mod cursor;
mod delivery;
mod import;
mod inline;
mod line;
mod media_type;
mod output;
mod position;
mod print;
mod produce;
mod reader;
mod rest_proxy;
mod sample;
mod schemas;
mod search;
mod sequence;
mod topic;
mod webhook;

pub(crate) use self::topic::sync;
use crate::operation::Method::{Get, Post};
use crate::operation::Operation;

pub(crate) fn operations() -> Vec<Operation> {
    let records = "/v1/topics/{topic}/records";
    vec![
        Operation::new(Post, records, "produceRecords", "Produce records", produce::handle),
        Operation::new(
            Post,
            "/v1/topics/{topic}/webhook",
            "produceValue",
            "Produce the body as a record",
            webhook::handle,
        ),
        Operation::new(Post, "/v1/topics/{topic}/import", "importFile", "Import a file", import::handle).streaming(),
        Operation::new(Get, records, "consumeRecords", "Consume records as a stream", consume::handle).streaming(),
        Operation::new(Post, "/v1/groups/{group}/commit", "commitOffsets", "Commit offsets", commit::handle),
        Operation::new(
            Post,
            "/topics/{topic}",
            "restProxyProduce",
            "Produce records, as with Confluent's REST proxy v2",
            rest_proxy::to_topic,
        ),
        Operation::new(
            Post,
            "/topics/{topic}/partitions/{partition}",
            "restProxyProduceToPartition",
            "Produce records to a partition, as with Confluent's REST proxy v2",
            rest_proxy::to_partition,
        ),
    ]
}
