//! The rows of the sources in sources.sql.

use serde_json::json;

/// 2013-01-01T22:50:00Z, ten minutes before midnight in Oslo.
pub(super) const BASE_TIMESTAMP_MS: i64 = 1_357_080_600_000;

/// Each round writes one batch to every source. Snapshots are taken during the first rounds.
pub(super) const SNAPSHOT_ROUNDS: i64 = 16;
pub(super) const ARCHIVED_ROUNDS: i64 = 18;
pub(super) const ROUND_ROWS: i64 = 5;
pub(super) const KEYS: i64 = 7;

/// One `INSERT` for each source.
pub(super) fn round(number: i64) -> String {
    let upsert = |is_deleted: bool, n: i64| if is_deleted { "NULL".to_owned() } else { body(n) };
    let image = |row: i64| json!({ "k": key(row), "v": row % 4 * 25 });
    let change = |row: i64| match row % 3 {
        2 if row > 20 => format!("'{}'", json!({ "op": "d", "before": image(row - 20) })),
        _ => format!("'{}'", json!({ "op": "c", "after": image(row) })),
    };
    [
        insert(number, "raw_shops", "body", &|row| upsert(row % KEYS == 0, row % KEYS)),
        insert(number, "raw_prices", "body", &|row| upsert(row % 11 == 4, row * 29)),
        insert(number, "raw_orders", "body", &|row| body(row * 37)),
        insert(number, "raw_payments", "body", &|row| body(row * 53)),
        insert(number, "raw_changes", "body", &change),
    ]
    .concat()
}

/// The rows of a round for one stream. They are out of order, but not late.
pub(super) fn insert(round: i64, target: &str, column: &str, value: &dyn Fn(i64) -> String) -> String {
    let time = |row: i64| BASE_TIMESTAMP_MS + 3_000 + row * 1_000 - row * row * 719 % 3_000;
    let rows = round * ROUND_ROWS..(round + 1) * ROUND_ROWS;
    let rows: Vec<_> = rows.map(|row| format!("('{}', {}, {})", key(row), value(row), time(row))).collect();
    format!("INSERT INTO {target} (k, {column}, ROWTIME) VALUES {};\n", rows.join(", "))
}

/// One long key makes a snapshot due even in the stages that receive few entries.
pub(super) fn key(row: i64) -> String {
    format!("k{}{}", row % KEYS, "x".repeat(if row % KEYS == 5 { 1_000 } else { 0 }))
}

pub(super) fn body(n: i64) -> String {
    format!("'{}'", json!({ "v": n % 93, "note": format!("n{}", n % 17) }))
}

/// Watermarks that close all windows.
pub(super) fn advance(further_sources: &[&str]) -> String {
    let sources = ["orders", "payments", "prices"].iter().chain(further_sources);
    sources.map(|source| format!("ADVANCE {source} TO TIMESTAMP '2013-01-01 23:19:30';\n")).collect()
}
