//! Windowing on one core: one partition's source stage over an in-memory log of JSON rows of about
//! 150 bytes. This covers decoding, watermarks, grouping and emitting partials; the merge stage is
//! measured separately as `merge`.

use std::sync::Arc;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use leat_formats::schema::Schemas;
use leat_operators::stage::{Emission, Target};
use leat_operators::{GraphStage, RunOutcome, StageConfig};
use leat_plan::graph::Graph;
use leat_planner::compile::{self, Action, Catalog, Session};
use leat_planner::sql;
use leat_protocol::Bytes;
use leat_protocol::records::{Builder, Compression, set_base_offset};
use leat_state::{Backend, Store};

const ROWS: usize = 200_000;
const ROWS_PER_BATCH: usize = 500;
/// Rows per second of event time: 200,000 rows span ten minutes, or 100 seconds in the dense case,
/// where each key has 133 rows in a slice.
const SPARSE_ROWS_PER_SECOND: usize = 333;
const DENSE_ROWS_PER_SECOND: usize = 2_000;

const CREATE_EVENTS_STREAM_SQL: &str =
    "CREATE STREAM events (id BIGINT, userid VARCHAR, pageid VARCHAR, amount DOUBLE, referrer VARCHAR, at BIGINT)
    WITH (kafka_topic='events', value_format='JSON', timestamp='at');";

/// A log of rows from `keys` users, out of order by up to the time of 300 rows.
fn log(keys: u64, per_second: usize) -> Vec<Bytes> {
    let mut rng_state = 7u64;
    let mut batches = Vec::new();
    let mut offset = 0;
    while offset < ROWS {
        let mut builder = Builder::new(Compression::None, None);
        for row in offset..offset + ROWS_PER_BATCH {
            rng_state = rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let at = 1_700_000_000_000 + row * 1000 / per_second - (rng_state >> 60) as usize * 20_000 / per_second;
            let user = (rng_state >> 20) % keys;
            let (page, cents) = ((rng_state >> 40) % 100, (rng_state >> 30) % 10_000);
            let value = format!(
                r#"{{"id":{row},"userid":"user-{user:08}","pageid":"page-{page}","amount":{}.{:02},"referrer":"https://www.example.com/search?q=windows","at":{at}}}"#,
                cents / 100,
                cents % 100
            );
            builder.push(at as i64, None, Some(value.as_bytes()), &[]);
        }
        let Ok(batch) = builder.finish() else { continue };
        let mut batch = batch.to_vec();
        set_base_offset(&mut batch, offset as i64);
        batches.push(Bytes::from(batch));
        offset += ROWS_PER_BATCH;
    }
    batches
}

fn plan(select: &str) -> Arc<Graph> {
    let mut catalog = Catalog::new();
    let session = Session::latest();
    let text = format!("{CREATE_EVENTS_STREAM_SQL} CREATE TABLE results AS {select};");
    for statement in sql::parse(&text).expect("valid SQL") {
        match compile::compile(&statement, &catalog, &session).expect("the statement compiles").action {
            Action::Define { definition, .. } => catalog.put(definition),
            Action::Create { plan, .. } => return plan.graph().expect("a graph").clone(),
            _ => {}
        }
    }
    panic!("no pipeline: {select}")
}

/// Runs a stage over a whole log, and ends its input.
fn run(graph: &Arc<Graph>, stage: usize, log: &[Bytes]) -> Vec<Emission> {
    let config = StageConfig {
        graph: graph.clone(),
        stage,
        partition: 0,
        source_partitions: 1,
        output_partitions: 1,
        flush_rows: 10_000,
        wall_ms: i64::MAX / 2,
        scalar_json: false,
        schemas: Schemas::default(),
    };
    let mut stage = GraphStage::new(config, Store::new(Backend::in_memory(1 << 30))).expect("a plan that was compiled");
    let mut out = Vec::new();
    for batch in log.iter().map(Some).chain([None]) {
        match batch {
            Some(batch) => stage.push_batch(batch, 0).expect("a batch"),
            None => stage.push_advance(i64::MAX),
        }
        while stage.run(&mut out).expect("no limit is exceeded") != RunOutcome::Idle {}
    }
    out
}

/// The log of the internal topic.
fn exchanged(emissions: Vec<Emission>) -> Vec<Bytes> {
    let batch = |emission: Emission| {
        let mut builder = Builder::new(Compression::None, None);
        builder.push(0, None, emission.value.as_deref(), &[]);
        builder.finish().expect("a batch")
    };
    emissions.into_iter().filter(|emission| emission.target == Target::Merge(0)).map(batch).collect()
}

fn windows(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("pipeline");
    group.sample_size(10).throughput(Throughput::Elements(ROWS as u64));
    let sums = "SELECT userid, COUNT(*) AS n, SUM(amount) AS total FROM events";
    let cases = [
        ("tumbling", 1_000, SPARSE_ROWS_PER_SECOND, format!("{sums} WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY userid EMIT FINAL")),
        ("hopping of 60", 1_000, SPARSE_ROWS_PER_SECOND, format!("{sums} WINDOW HOPPING (SIZE 1 MINUTE, ADVANCE BY 1 SECOND) GROUP BY userid EMIT FINAL")),
        ("tumbling, dense", 15, DENSE_ROWS_PER_SECOND, format!("{sums} WINDOW TUMBLING (SIZE 60 SECONDS, GRACE PERIOD 1 SECOND) GROUP BY userid EMIT FINAL")),
        ("hopping of 60, dense", 15, DENSE_ROWS_PER_SECOND, format!("{sums} WINDOW HOPPING (SIZE 60 SECONDS, ADVANCE BY 1 SECOND, GRACE PERIOD 1 SECOND) GROUP BY userid EMIT FINAL")),
        ("session", 1_000, SPARSE_ROWS_PER_SECOND, format!("{sums} WINDOW SESSION (30 SECONDS) GROUP BY userid EMIT FINAL")),
        ("tumbling, changes", 1_000, SPARSE_ROWS_PER_SECOND, format!("{sums} WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY userid EMIT CHANGES")),
        ("tumbling, 100,000 keys", 100_000, SPARSE_ROWS_PER_SECOND, format!("{sums} WINDOW TUMBLING (SIZE 10 MINUTES) GROUP BY userid EMIT FINAL")),
        ("distinct", 1_000, SPARSE_ROWS_PER_SECOND, "SELECT pageid, COUNT(DISTINCT userid) AS n FROM events WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid EMIT FINAL".to_owned()),
    ];
    for (name, keys, per_second, select) in &cases {
        let (plan, log) = (plan(select), log(*keys, *per_second));
        group.bench_function(format!("source, {name}"), |bencher| bencher.iter(|| run(&plan, 0, &log).len()));
        let partials = exchanged(run(&plan, 0, &log));
        group.bench_function(format!("merge, {name}"), |bencher| bencher.iter(|| run(&plan, 1, &partials).len()));
    }
    group.finish();
}

criterion_group!(benches, windows);
criterion_main!(benches);
