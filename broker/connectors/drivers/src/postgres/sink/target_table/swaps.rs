//! Rows that swap the values of a deferrable constraint succeed only together, so halving a batch that also has a real
//! duplicate refuses them all.

use std::collections::HashSet;
use std::time::Duration;

use leat_connector_api::{Change, Result};
use tokio::time::Instant;

use super::{Target, Unapplied, id};
use crate::postgres::client::Client;

/// A refused row keeps its old value, which can refuse another in the next round. The search gives up once it has exceeded
/// both of these.
const ROUNDS_MAX: usize = 32;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

/// For each deferrable constraint of the table or a partition: its elements, the condition on which a row conflicts with
/// those as `own`, and which rows it covers. A unique constraint compares by its operator class's equality, strategy 3.
const CONSTRAINTS: &str = "
    SELECT string_agg(format('%s AS \"%s\"', element, n), ', '),
        string_agg(format('((%1$s) OPERATOR(%2$s) own.\"%3$s\" OR %4$L AND (%1$s) IS NULL AND own.\"%3$s\" IS NULL)', element,
            COALESCE(op, (SELECT amopopr FROM pg_catalog.pg_opclass o JOIN pg_catalog.pg_amop ON amopfamily = opcfamily
                WHERE o.oid = indclass[n - 1] AND (amoplefttype, amoprighttype, amopstrategy) = (opcintype, opcintype, 3)))::regoper,
            n, COALESCE(to_jsonb(i) ->> 'indnullsnotdistinct', 'false')), ' AND '),
        min(COALESCE(pg_catalog.pg_get_expr(indpred, indrelid), 'true') || CASE conrelid WHEN $1::oid THEN '' ELSE
            COALESCE(' AND ' || pg_catalog.pg_get_partition_constraintdef(conrelid), '') END)
    FROM pg_catalog.pg_constraint c JOIN pg_catalog.pg_index i ON indexrelid = conindid,
        unnest(conkey, conexclop) WITH ORDINALITY k (number, op, n),
        pg_catalog.pg_get_indexdef(conindid, n::int, false) element
    WHERE (conrelid = $1 OR conparentid = 0 AND conrelid IN (SELECT relid FROM pg_catalog.pg_partition_tree($1)))
        AND contype IN ('p', 'u', 'x') AND condeferrable GROUP BY c.oid";

impl Target {
    /// Applies those of the refused changes that conflict only with each other's old values. Each key has one change.
    pub(in super::super) async fn write_swaps(&self, client: &mut Client, unapplied: &mut Unapplied<'_>) -> Result<()> {
        let conflicts = unapplied.refusals.iter().filter(|it| it.1.is_conflict);
        let mut changes: Vec<&Change> = conflicts.map(|it| it.0).collect();
        if changes.len() < 2 || !self.can_read_ctid {
            return Ok(());
        }
        let name = self.relation.sql_name();
        let constraints = client.query(CONSTRAINTS, &[&self.relation.oid.to_string()]).await?;
        // A column means that of `t` within `own`, and that of `d` outside.
        let conditions = Vec::from_iter(constraints.iter().map(|row| {
            let (elements, conflict, predicate) = (row.text(0), row.text(1), row.text(2));
            format!(
                "EXISTS (SELECT FROM (SELECT {elements} WHERE {predicate}) own, {name} d \
                 WHERE (d.tableoid, d.ctid) <> (t.tableoid, t.ctid) AND ({predicate}) AND {conflict})"
            )
        }));
        if conditions.is_empty() {
            return Ok(());
        }
        let updates: HashSet<_> = self.with_rows(client, &changes).await?.into_iter().map(id).collect();
        let start = Instant::now();
        for _ in (0..).take_while(|&round| round < ROUNDS_MAX || start.elapsed() < SEARCH_TIME_MAX) {
            client.simple_query("SAVEPOINT trial; SET CONSTRAINTS ALL DEFERRED").await?;
            let refusals = self.bisect(client, &changes).await?.refusals;
            let mut duplicates = self.with_rows_where(client, &changes, &self.key(), &conditions.join(" OR ")).await?;
            client.simple_query("ROLLBACK TO trial; RELEASE trial").await?;
            // A new row releases no value, so it gives way first.
            if duplicates.iter().any(|it| !updates.contains(&id(it))) {
                duplicates.retain(|it| !updates.contains(&id(it)));
            }
            let refused: HashSet<_> = refusals.iter().map(|it| it.0).chain(duplicates).map(id).collect();
            if refused.is_empty() {
                self.retry(client, &changes, unapplied).await?;
                unapplied.refusals.sort_by_key(|it| id(it.0));
                break;
            }
            changes.retain(|it| !refused.contains(&id(it)));
        }
        Ok(())
    }
}
