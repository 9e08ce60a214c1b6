use leat_pipeline::operator::{Entry, Operator};
use leat_protocol::records::{Builder, Compression};

use super::standby::role_of;
use crate::compile::Session;

/// Rows out of order, a few of them late, without a valid time, or malformed.
fn entry(mut state: u64, width: usize) -> Entry {
    let mut builder = Builder::new(Compression::None, None);
    for index in 0..2500_i64 {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let time = 10_000 + index * 10 - (state >> 55) as i64;
        let field = match (state >> 32) % 400 {
            0 => "null".to_owned(),
            1 => "-5".to_owned(),
            2 => "]".to_owned(),
            3 => "7".to_owned(),
            4 if index > 2000 => "4000000000000".to_owned(),
            _ => time.to_string(),
        };
        let value = format!(r#"{{"v":"{:width$}","t":{field}}}"#, index % 7);
        builder.push(time, None, Some(value.as_bytes()), &[]);
    }
    Entry::Batch(builder.finish().unwrap())
}

#[test]
fn a_scan_of_chunks_emits_the_same_as_one_of_single_records() {
    let windows = "TABLE b AS SELECT v, COUNT(*) AS n FROM a WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY v EMIT FINAL";
    for query in [windows, "STREAM b AS SELECT v, t FROM a"] {
        // Wide rows fill a batch in the middle of a chunk.
        for (seed, width, option) in [(1, 1, ", timestamp='t'"), (2, 400, ", timestamp='t'"), (3, 1, "")] {
            let text = format!(
                "CREATE STREAM a (v VARCHAR, t BIGINT) WITH (kafka_topic='a', value_format='JSON'{option}); CREATE {query};"
            );
            let [chunks, records] = [false, true].map(|scalar_json| {
                let role = role_of(&text, &Session::latest(), 1100, scalar_json);
                let (mut operator, mut out) = (Operator::new(role, 0, 0, 1, 0).unwrap().unwrap(), Vec::new());
                operator.apply_to_end(&entry(seed, width), &mut out).unwrap();
                out
            });
            assert!(!chunks.is_empty(), "{text}");
            assert_eq!(chunks, records, "{text}");
        }
    }
}
