//! Finds the upserts that a trigger has skipped. `RETURNING` would not do: `MERGE` has it only from PostgreSQL 17 on, and
//! an update that is skipped because it changes nothing must count as written.

use std::collections::HashSet;

use leat_connector_api::{Change, Error, Result};

use super::{Outcome, Refusal, Target, batch, matches};
use crate::postgres::client::Client;

/// What the table has for the key of an upsert.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Nothing,
    /// The values of the upsert.
    Equal,
    /// The hash of other values.
    Other(i64),
}

impl Target {
    /// Follows an [`Outcome::Incomplete`]. It may apply the changes again, which can fail.
    pub(super) async fn find_skipped<'a>(
        &self,
        client: &mut Client,
        changes: &[&'a Change],
        skipped: &mut Vec<&'a Change>,
    ) -> Result<Option<Refusal>> {
        let upserts = Vec::from_iter(self.latest(changes).into_iter().filter(|it| it.value.is_some()));
        let mut after = self.stored(client, &upserts, "").await?;
        let mut before = Vec::new();
        // A trigger may have changed the values instead.
        if after.iter().any(|it| matches!(it, Stored::Other(_))) {
            client.simple_query("ROLLBACK TO part").await?;
            // The lock keeps the update of another client from passing for that of the sink.
            let lock = if self.bindings.iter().all(|it| it.is_key) { "" } else { "FOR NO KEY UPDATE" };
            before = self.stored(client, &upserts, lock).await?;
            if let Outcome::Refused(refusal) = self.apply(client, changes).await? {
                return Ok(Some(refusal));
            }
            after = self.stored(client, &upserts, "").await?;
        }
        let is_skipped = |&(index, stored): &(usize, &Stored)| match stored {
            Stored::Nothing => true,
            Stored::Equal => false,
            Stored::Other(_) => before.get(index) == Some(stored),
        };
        let keys: HashSet<_> = after.iter().enumerate().filter(is_skipped).map(|it| &upserts[it.0].key).collect();
        // With the earlier upserts of those keys, which were not tried.
        skipped.extend(changes.iter().filter(|it| it.value.is_some() && keys.contains(&it.key)));
        Ok(None)
    }

    async fn stored(&self, client: &mut Client, upserts: &[&Change], lock: &str) -> Result<Vec<Stored>> {
        let (stored, values) = self.rows_as_text();
        // It reveals an update whose values a trigger has changed to those that the row had.
        let location = if self.can_read_ctid { " || t.ctid" } else { "" };
        let sql = format!(
            "SELECT (SELECT CASE {stored} WHEN {values} THEN '' \
             ELSE pg_catalog.hashtextextended({stored}{location}, 0)::text END FROM {} t WHERE {} LIMIT 1 {lock}) FROM {}",
            self.relation.sql_name(),
            matches(&self.key()),
            batch(&Vec::from_iter(&self.bindings))
        );
        let parameters = self.bindings.iter().map(|it| it.encode(upserts).map_err(Error::Fatal));
        let rows = client.query_binary(&sql, parameters.collect::<Result<_>>()?).await?;
        rows.iter()
            .take(upserts.len())
            .map(|row| match row.get(0) {
                None => Ok(Stored::Nothing),
                Some("") => Ok(Stored::Equal),
                Some(_) => Ok(Stored::Other(row.parse(0)?)),
            })
            .collect()
    }
}
