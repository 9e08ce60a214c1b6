//! Detects a `TRUNCATE` of the target by the new file that it gives each table and partition.

use leat_connector_api::Result;

use crate::postgres::client::Client;

/// Unlike `pg_partition_tree`, this takes no locks.
const TABLES: &str = "
    WITH RECURSIVE tree (oid) AS (
        SELECT pg_catalog.to_regclass($1)::oid
        UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tree ON inhparent = tree.oid
    ), tables AS (
        SELECT oid, concat(relnamespace::regnamespace, '.', relname) AS name, relfilenode::text, reltuples, reltype
        FROM pg_catalog.pg_class WHERE oid = ANY (ARRAY(TABLE tree))
    )";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileChange {
    Truncation,
    /// As by `VACUUM FULL`. A table that was truncated, filled and analyzed looks the same.
    Rewrite,
    /// Of an existing table that has rows.
    Attachment,
}

/// A JSON object of the file numbers by name; `None` if the table does not exist.
pub(super) async fn list(client: &mut Client, table: &str) -> Result<Option<String>> {
    let sql = format!("{TABLES} SELECT jsonb_object_agg(name, relfilenode) FROM tables");
    Ok(client.query(&sql, &[table]).await?.pop().and_then(|row| row.get(0).map(str::to_owned)))
}

/// What has happened since [`list`] returned `files`. Removed partitions do not count.
pub(super) async fn compare(client: &mut Client, table: &str, files: &str) -> Result<Option<FileChange>> {
    // A truncation resets the row estimate to unknown, whereas a rewrite counts the rows.
    let sql = format!(
        "{TABLES} SELECT bool_or(reltuples < 0 OR pg_catalog.pg_relation_size(oid) = 0) FROM tables \
         WHERE relfilenode <> ($2::jsonb ->> name)"
    );
    let row = client.query(&sql, &[table, files]).await?.pop().unwrap_or_default();
    if row.get(0).is_some() {
        return Ok(Some(if row.is_true(0) { FileChange::Truncation } else { FileChange::Rewrite }));
    }
    // A partition that was created as one has only later rows. Its type is as old as its attachment.
    let sql = format!(
        "{TABLES} SELECT FROM tables JOIN pg_catalog.pg_inherits i ON inhrelid = tables.oid \
         JOIN pg_catalog.pg_type t ON t.oid = reltype \
         WHERE NOT t.xmin = i.xmin AND relfilenode NOT IN (SELECT value FROM jsonb_each_text($2)) \
         AND pg_catalog.pg_relation_size(tables.oid) > 0"
    );
    Ok(client.query(&sql, &[table, files]).await?.pop().map(|_| FileChange::Attachment))
}
