//! Finds the upserts whose parents are missing with a query. Halving a batch takes two failed statements for each of them.

use std::collections::HashMap;

use leat_connector_api::{Change, Result};

use super::{Outcome, Refusal, Target, batch, list};
use crate::postgres::client::{Client, Row};
use crate::postgres::sink::binding::Binding;

const QUERY_ROWS_MAX: usize = 10_000;

/// The columns of the foreign keys. The last field says whether a query can predict their checks. A `BEFORE` trigger
/// (type 2) of inserts (4) or updates (16) may change a reference, or add its parent. An old row need not satisfy a key
/// that is `NOT VALID`.
///
/// The field before it says whether the query can compare the columns as PostgreSQL does: their types must be alike, and within one
/// table, equal values must have the same hash whatever the collation.
const FOREIGN_KEYS: &str = "
    SELECT conname, confrelid::regclass, confrelid = conrelid, k.own, k.other, quote_ident(b.attname), k.op::regoper,
        (a.atttypid = b.atttypid AND confrelid <> conrelid)
        OR ARRAY[a.atttypid, b.atttypid] <@ '{pg_catalog.int2,pg_catalog.int4,pg_catalog.int8}'::regtype[]::oid[]
        OR ((a.atttypid = b.atttypid OR ARRAY[a.atttypid, b.atttypid] <@ '{pg_catalog.text,pg_catalog.varchar}'::regtype[]::oid[])
            AND NOT EXISTS (SELECT FROM pg_catalog.pg_collation WHERE oid = b.attcollation AND NOT collisdeterministic)),
        convalidated AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgtype & 2 <> 0 AND tgtype & 20 <> 0
            AND (tgrelid = $1 OR tgrelid IN (SELECT relid FROM pg_catalog.pg_partition_tree($1))))
    FROM pg_catalog.pg_constraint c JOIN pg_catalog.pg_class p ON p.oid = confrelid,
        unnest(conkey, confkey, conpfeqop) k (own, other, op), pg_catalog.pg_attribute a, pg_catalog.pg_attribute b
    WHERE (a.attrelid, a.attnum, b.attrelid, b.attnum) = (conrelid, k.own, confrelid, k.other)
        AND conrelid = $1 AND contype = 'f' AND conparentid = 0
        AND to_jsonb(c) ->> 'conperiod' IS DISTINCT FROM 'true' AND NOT relrowsecurity
        AND pg_catalog.has_table_privilege(p.oid, 'SELECT') AND pg_catalog.has_schema_privilege(relnamespace, 'USAGE')
    ORDER BY conname";

/// The upserts that refer to a key which the table lacks, and how many of the others would supply it.
#[derive(Default)]
struct MissingParent {
    key_text: String,
    children: Vec<usize>,
    supplier_count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Prediction {
    Certain,
    /// Also uses the foreign keys whose checks a query cannot predict, and compares keys as text.
    Likely,
}

impl Target {
    /// Some or all of the upserts that would fail even together with the other changes, in order. It changes nothing.
    pub(in super::super) async fn orphans<'a>(
        &self,
        client: &mut Client,
        changes: &[&'a Change],
    ) -> Result<Vec<(&'a Change, Refusal)>> {
        self.predict_orphans(client, changes, Prediction::Certain).await
    }

    pub(super) async fn predict_orphans<'a>(
        &self,
        client: &mut Client,
        changes: &[&'a Change],
        prediction: Prediction,
    ) -> Result<Vec<(&'a Change, Refusal)>> {
        let upserts = Vec::from_iter(changes.iter().copied().filter(|it| it.value.is_some()));
        let columns = client.query(FOREIGN_KEYS, &[&self.relation.oid.to_string()]).await?;
        // By the name of the foreign key and the parent's id; and for each upsert, the parents that it supplies.
        let (mut missing, mut supplied) = (HashMap::<_, MissingParent>::new(), vec![Vec::new(); upserts.len()]);
        let keys = columns.chunk_by(|one, next| one.text(0) == next.text(0));
        for columns in keys.filter(|columns| {
            prediction == Prediction::Likely || columns.iter().all(|it| it.is_true(7) && it.is_true(8))
        }) {
            let (name, rows) = (columns[0].text(0), self.references(client, columns, &upserts, prediction).await?);
            for (index, row) in rows.iter().enumerate() {
                if let Some(key_text) = row.get(0) {
                    let parent = missing.entry((name, row.get(1).unwrap_or(key_text).to_owned())).or_default();
                    key_text.clone_into(&mut parent.key_text);
                    parent.children.push(index);
                }
            }
            for (index, row) in rows.iter().enumerate() {
                if let Some(key) = row.get(2).map(|it| (name, it.to_owned()))
                    && let Some(parent) = missing.get_mut(&key)
                {
                    parent.supplier_count += 1;
                    supplied[index].push(key);
                }
            }
        }
        let mut absent = Vec::from_iter(missing.iter().filter(|it| it.1.supplier_count == 0).map(|it| it.0.clone()));
        let mut violated = vec![None; upserts.len()];
        while let Some(key) = absent.pop() {
            let MissingParent { key_text, children, .. } = missing.remove(&key).unwrap_or_default();
            for child in children {
                violated[child].get_or_insert_with(|| (key.0, key_text.clone()));
                for key in std::mem::take(&mut supplied[child]) {
                    if let Some(parent) = missing.get_mut(&key) {
                        parent.supplier_count -= 1;
                        absent.extend((parent.supplier_count == 0).then_some(key));
                    }
                }
            }
        }
        let refusal = |(name, key)| {
            Refusal::orphan(format!("its parent {key} is missing for the foreign key {name} (SQLSTATE 23503)"))
        };
        let orphans = upserts.into_iter().zip(violated).filter_map(|(change, key)| Some((change, refusal(key?))));
        let mut orphans = Vec::from_iter(orphans);
        // This gives PostgreSQL's own message, and shows that it checks the key, which a replica session does not.
        if let Some((first, refusal)) = orphans.first_mut() {
            match self.try_together(client, &[first]).await? {
                Outcome::Refused(actual) if actual.is_reference => *refusal = actual,
                _ => orphans.clear(),
            }
        }
        Ok(orphans)
    }

    /// For each upsert: the key that it refers to, if that is missing. If the table refers to itself, also the hashes of that
    /// key and of its own, since equal values can differ as text; a collision only hides an orphan. Empty if the sink does
    /// not write the columns, or the query fails.
    async fn references(
        &self,
        client: &mut Client,
        columns: &[Row],
        upserts: &[&Change],
        prediction: Prediction,
    ) -> Result<Vec<Row>> {
        let bindings = |field| -> Option<Vec<&Binding>> {
            let binding =
                |row: &Row| self.bindings.iter().find(|it| it.attribute.number.to_string() == row.text(field));
            columns.iter().map(binding).collect()
        };
        let referenced = if columns[0].is_true(2) { bindings(4) } else { Some(Vec::new()) };
        let (Some(own), Some(referenced)) = (bindings(3), referenced) else { return Ok(Vec::new()) };
        let is_used = |it: &&Binding| own.iter().chain(&referenced).any(|used| std::ptr::eq(*used, *it));
        let used = Vec::from_iter(self.bindings.iter().filter(is_used));
        let row = |bindings: &[&Binding]| format!("ROW({})", list(bindings, |it| it.sql_stored_value()));
        let equal = |(row, own): (&Row, &&Binding)| {
            format!("p.{} OPERATOR({}) {}", row.text(5), row.text(6), own.sql_stored_value())
        };
        let hash = |key: &[&Binding]| match referenced.is_empty() {
            true => "NULL".to_owned(),
            false if prediction == Prediction::Likely => row(key) + "::text",
            false => format!("pg_catalog.hash_record_extended(ROW({}), 0)::text", list(key, |it| it.sql_hash_input())),
        };
        let sql = format!(
            "SELECT CASE WHEN {own} IS NOT NULL AND (SELECT true FROM {} p WHERE {} LIMIT 1) IS NULL THEN {own}::text END, \
             {}, {} FROM {}",
            columns[0].text(1),
            Vec::from_iter(columns.iter().zip(&own).map(equal)).join(" AND "),
            hash(&own),
            hash(&referenced),
            batch(&used),
            own = row(&own),
        );
        let mut rows = Vec::new();
        client.simple_query("SAVEPOINT query").await?;
        for part in upserts.chunks(QUERY_ROWS_MAX) {
            let Ok(parameters) = used.iter().map(|it| it.encode(part)).collect() else { break };
            let Ok(found) = client.query_binary(&sql, parameters).await else { break };
            rows.extend(found);
        }
        client.simple_query("ROLLBACK TO query; RELEASE query").await?;
        Ok(if rows.len() == upserts.len() { rows } else { Vec::new() })
    }
}
