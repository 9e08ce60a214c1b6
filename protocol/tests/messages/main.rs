//! Tests every message, in every version and both directions, against other implementations' bytes
//! and against malformed input.
//!
//! ```text
//! codecs     all messages as one list, so that a test can iterate over them
//! golden     the files in ../golden: bytes and JSON from Java's kafka-clients
//! debug_json a struct's `Debug` output, parsed so that it can be compared with JSON
//! random     random bytes of a message, generated from its layout
//! java_compat  tests: the same bytes and the same values as Java and as the crate kafka-protocol
//! roundtrip  tests: every decoded message survives encoding and decoding again
//! hostile    tests: truncated and modified bytes cause errors, no panic, no large allocation
//! frames     tests: headers and whole frames
//! consumer_protocol  tests: subscriptions and assignments
//! corpus     generates the fuzz corpus
//! document   test: docs/reference/protocol.md matches the tables
//! ```

mod codecs;
mod consumer_protocol;
mod corpus;
mod debug_json;
mod document;
mod frames;
mod golden;
mod hostile;
mod java_compat;
mod random;
mod roundtrip;
