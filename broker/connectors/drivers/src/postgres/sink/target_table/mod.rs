//! The table that a sink writes: its statements, and the search for the rows that it refuses.

mod orphans;
mod skipped_rows;
mod swaps;

use std::collections::HashSet;
use std::time::Duration;

use leat_connector_api::{Change, Context, Error, Result, Table};
use tokio::time::Instant;

use super::binding::Binding;
use crate::postgres::client::{self, Client, quote_identifier};
use crate::postgres::types::Relation;

/// How often the refused rows of a batch are tried again, as long as that helps.
const RETRIES_MAX: usize = 3;

const LAYOUT: &str = "
    SELECT concat_ws(' ', attrelid, attnum, atttypid, atttypmod), relpersistence = 'u'
    FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_class c ON c.oid = attrelid
    WHERE attrelid = pg_catalog.to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

const PROPERTIES: &str = "
    SELECT current_user, relpersistence = 'u', EXISTS (SELECT FROM pg_catalog.pg_constraint
        WHERE conrelid = c.oid AND contype IN ('p', 'u') AND condeferrable AND conkey @> $2 AND conkey <@ $2),
        EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid AND confrelid = c.oid AND confdeltype IN ('c', 'n', 'd')),
        relkind <> 'v' AND pg_catalog.has_table_privilege(c.oid, 'SELECT'),
        EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid AND confrelid = c.oid), relhasrules
    FROM pg_catalog.pg_class c WHERE c.oid = $1";

/// How often, and how far apart, a whole batch is tried again for a referenced row, before it is searched.
const REFERENCE_ATTEMPTS: usize = 3;
const REFERENCE_DELAY: Duration = Duration::from_millis(100);

/// Halving finds the missing parents of so many rows, and a query those of more.
const SEARCHED_ROWS_MAX: usize = 8;

/// The time for finding the duplicates among changes that are tried together.
const TRIAL_TIME_MAX: Duration = Duration::from_secs(1);

/// Why changes cannot be applied.
pub(super) struct Refusal {
    pub(super) reason: String,
    /// A foreign key or a missing partition, which can end without a change of the row.
    pub(super) is_reference: bool,
    /// A foreign key, which is checked once the rows have passed their other constraints.
    is_orphan: bool,
    /// Another row has a unique value, which a later change may release.
    pub(super) is_conflict: bool,
}

impl Refusal {
    fn orphan(reason: String) -> Refusal {
        Refusal { is_reference: true, is_orphan: true, ..reason.into() }
    }
}

impl From<String> for Refusal {
    fn from(reason: String) -> Refusal {
        Refusal { reason, is_reference: false, is_orphan: false, is_conflict: false }
    }
}

/// The changes that were not applied.
#[derive(Default)]
pub(super) struct Unapplied<'a> {
    pub(super) refusals: Vec<(&'a Change, Refusal)>,
    /// The upserts that a trigger has skipped without an error.
    skipped: Vec<&'a Change>,
}

impl<'a> Unapplied<'a> {
    /// Sorted by [`id`].
    pub(super) fn changes(&self) -> Vec<&'a Change> {
        let mut changes = Vec::from_iter(self.refusals.iter().map(|it| it.0).chain(self.skipped.iter().copied()));
        changes.sort_by_key(|it| id(it));
        changes
    }
}

/// The result of the statements for some changes.
enum Outcome {
    Applied,
    /// The upsert has changed fewer rows than it was given.
    Incomplete,
    Refused(Refusal),
}

pub(super) struct Target {
    pub(super) relation: Relation,
    bindings: Vec<Binding>,
    insert: String,
    /// Only with a primary key.
    delete: Option<String>,
    /// For a table that refers to itself and has no rules: both in one statement, at whose end PostgreSQL checks the references. So a parent can
    /// be replaced by one that takes over its children and its unique values.
    delete_and_insert: Option<String>,
    /// The key is deferrable, which `ON CONFLICT` does not support.
    uses_merge: bool,
    is_unlogged: bool,
    can_read_ctid: bool,
    pub(super) refers_to_itself: bool,
    /// Deleting a row changes those of this table that refer to it.
    pub(super) cascades: bool,
}

impl Target {
    /// Checks the columns, the key and the privileges.
    pub(super) async fn open(
        cx: Context<'_>,
        client: &mut Client,
        table: &Table,
        relation: Relation,
    ) -> Result<Target> {
        let (name, bindings) = (relation.sql_name(), bind(table, &relation)?);
        let key = list(bindings.iter().filter(|it| it.is_key), |it| it.attribute.number.to_string());
        let (oid, key) = (relation.oid.to_string(), format!("{{{key}}}"));
        let properties = client.query(PROPERTIES, &[&oid, &key]).await?.pop().unwrap_or_default();
        let uses_merge = properties.is_true(2);
        let (insert, delete, delete_and_insert) = statements(&name, &bindings, uses_merge);
        let target = Target {
            relation,
            bindings,
            insert,
            delete,
            delete_and_insert: delete_and_insert
                .filter(|_| properties.is_true(5) && !properties.is_true(3) && !properties.is_true(6)),
            uses_merge,
            is_unlogged: properties.is_true(1),
            can_read_ctid: properties.is_true(4),
            refers_to_itself: properties.is_true(5),
            cascades: properties.is_true(3),
        };
        target.explain(client, properties.text(0)).await?;
        let warning = format!("{name} is unlogged, so it loses its rows when PostgreSQL crashes");
        cx.reporter.set_warning(table.id, "unlogged", target.is_unlogged.then_some(warning.as_str()));
        let lossy = target.bindings.iter().filter(|binding| binding.loses_precision());
        let lossy = list(lossy, |binding| format!("{} to {}", binding.attribute.name, binding.attribute.type_name));
        let warning = format!("{name} has less precision than the sink: PostgreSQL rounds {lossy}");
        cx.reporter.set_warning(table.id, "precision", (!lossy.is_empty()).then_some(warning.as_str()));
        Ok(target)
    }

    pub(super) fn has_key(&self) -> bool {
        self.delete.is_some()
    }

    /// Whether the name still refers to the same table, with the same types and persistence.
    pub(super) async fn is_current(&self, client: &mut Client) -> Result<bool> {
        let Relation { oid, attributes, .. } = &self.relation;
        let rows = client.query(LAYOUT, &[&self.relation.sql_name()]).await?;
        let known = attributes.iter().map(|it| format!("{oid} {} {} {}", it.number, it.type_oid, it.type_modifier));
        Ok(known.eq(rows.iter().map(|row| row.text(0))) && rows.iter().all(|row| row.is_true(1) == self.is_unlogged))
    }

    /// Applies changes in the open transaction, except for those that it returns.
    pub(super) async fn write<'a>(&self, client: &mut Client, changes: &'a [Change]) -> Result<Unapplied<'a>> {
        let changes: Vec<_> = changes.iter().collect();
        let mut unapplied = self.bisect(client, &changes).await?;
        if unapplied.refusals.is_empty() {
            return Ok(unapplied);
        }
        // A later row may have released a unique value, or inserted a referenced one.
        let latest: HashSet<_> = self.latest(&changes).into_iter().map(id).collect();
        // `MERGE` also fails if another transaction has just inserted the key.
        let mut attempted = if self.uses_merge { 0 } else { changes.len() };
        for _ in 0..RETRIES_MAX {
            let retries = unapplied.refusals.iter().rev().map(|it| it.0).filter(|it| latest.contains(&id(it)));
            let retries: Vec<_> = retries.collect();
            if retries.is_empty() || retries.len() == attempted {
                break;
            }
            attempted = retries.len();
            self.retry(client, &retries, &mut unapplied).await?;
        }
        unapplied.refusals.sort_by_key(|it| id(it.0));
        Ok(unapplied)
    }

    async fn retry<'a>(
        &self,
        client: &mut Client,
        changes: &[&'a Change],
        unapplied: &mut Unapplied<'a>,
    ) -> Result<()> {
        let ids: HashSet<_> = changes.iter().copied().map(id).collect();
        let Unapplied { refusals, skipped } = self.bisect(client, changes).await?;
        unapplied.refusals.retain(|it| !ids.contains(&id(it.0)));
        unapplied.refusals.extend(refusals);
        unapplied.skipped.extend(skipped);
        Ok(())
    }

    /// The changes for whose keys the table has rows.
    pub(super) async fn with_rows<'a>(&self, client: &mut Client, changes: &[&'a Change]) -> Result<Vec<&'a Change>> {
        self.with_rows_where(client, changes, &self.key(), "true").await
    }

    /// The changes whose rows the table has, with the same values.
    pub(super) async fn with_equal_rows<'a>(
        &self,
        client: &mut Client,
        changes: &[&'a Change],
    ) -> Result<Vec<&'a Change>> {
        let (stored, values) = self.rows_as_text();
        self.with_rows_where(client, changes, &Vec::from_iter(&self.bindings), &format!("{stored} = {values}")).await
    }

    /// The rows `t` and `b`, for a comparison, since not every type has an equality.
    fn rows_as_text(&self) -> (String, String) {
        let stored = list(&self.bindings, |it| format!("t.{}", it.sql_name()));
        (format!("ROW({stored})::text"), format!("ROW({})::text", list(&self.bindings, Binding::sql_stored_value)))
    }

    /// `condition` is about the row `t`, and these `columns` of the change `b`. An invalid change has no row.
    async fn with_rows_where<'a>(
        &self,
        client: &mut Client,
        changes: &[&'a Change],
        columns: &[&Binding],
        condition: &str,
    ) -> Result<Vec<&'a Change>> {
        if !self.has_key() || changes.is_empty() {
            return Ok(Vec::new());
        }
        let (name, matches, rows) = (self.relation.sql_name(), matches(&self.key()), batch(columns));
        let sql = format!("SELECT EXISTS (SELECT FROM {name} t WHERE {matches} AND ({condition})) FROM {rows}");
        let (mut parts, mut found) = (vec![changes], Vec::new());
        while let Some(part) = parts.pop() {
            let mut rows = None;
            if let Ok(parameters) = columns.iter().map(|binding| binding.encode(part)).collect() {
                client.simple_query("SAVEPOINT part").await?;
                rows = match client.query_binary(&sql, parameters).await {
                    Err(error) if is_caused_by_rows(&error, part.len()) => None,
                    rows => Some(rows?),
                };
                client.simple_query("ROLLBACK TO part; RELEASE part").await?;
            }
            match rows {
                Some(rows) => found.extend(part.iter().zip(rows).filter(|(_, row)| row.is_true(0)).map(|it| *it.0)),
                None if part.len() > 1 => parts.extend([&part[part.len() / 2..], &part[..part.len() / 2]]),
                None => {}
            }
        }
        Ok(found)
    }

    fn key(&self) -> Vec<&Binding> {
        self.bindings.iter().filter(|binding| binding.is_key).collect()
    }

    /// The upserts that would fail to overwrite a row. It changes nothing.
    pub(super) async fn try_out<'a>(&self, client: &mut Client, upserts: &[&'a Change]) -> Result<Vec<&'a Change>> {
        let updates = self.with_rows(client, upserts).await?;
        if updates.is_empty() {
            return Ok(updates);
        }
        client.simple_query("SAVEPOINT trial").await?;
        let unapplied = self.bisect(client, &updates).await?;
        client.simple_query("ROLLBACK TO trial; RELEASE trial").await?;
        Ok(unapplied.changes())
    }

    /// If the changes would succeed together: they, less orphans and duplicates, and the `conflicts` whose values they
    /// release. It changes nothing.
    pub(super) async fn accepted_together<'a>(
        &self,
        client: &mut Client,
        mut changes: Vec<&'a Change>,
        conflicts: &[&'a Change],
    ) -> Result<Option<HashSet<(i32, i64)>>> {
        if !conflicts.is_empty()
            && let (accepted, true) = self.add_without_conflicts(client, changes.clone(), conflicts).await?
        {
            return Ok(Some(accepted.into_iter().map(id).collect()));
        }
        let accepted = self.accepted_without_duplicates(client, changes.clone()).await?;
        if accepted.is_some() || !self.refers_to_itself {
            return Ok(accepted);
        }
        // A wrong guess does no harm, since PostgreSQL checks the rest.
        let orphans = self.predict_orphans(client, &changes, orphans::Prediction::Likely).await?;
        let orphans: HashSet<_> = orphans.iter().map(|it| id(it.0)).collect();
        changes.retain(|it| !orphans.contains(&id(it)));
        if orphans.is_empty() { Ok(None) } else { self.accepted_without_duplicates(client, changes).await }
    }

    async fn accepted_without_duplicates(
        &self,
        client: &mut Client,
        mut changes: Vec<&Change>,
    ) -> Result<Option<HashSet<(i32, i64)>>> {
        // Either of two duplicates can be the one that the others refer to.
        for _ in 0..2 {
            match self.add_without_conflicts(client, Vec::new(), &changes).await? {
                (accepted, true) if !accepted.is_empty() => return Ok(Some(accepted.into_iter().map(id).collect())),
                (refused, _) if refused.len() == changes.len() => break,
                _ => changes.reverse(),
            }
        }
        Ok(None)
    }

    /// Adds each candidate that conflicts with no earlier change, and returns whether the result would succeed.
    async fn add_without_conflicts<'a>(
        &self,
        client: &mut Client,
        mut changes: Vec<&'a Change>,
        candidates: &[&'a Change],
    ) -> Result<(Vec<&'a Change>, bool)> {
        let (mut parts, mut is_accepted, mut deadline) = (vec![candidates], false, None);
        while let Some(part) = parts.pop().filter(|_| deadline.is_none_or(|it| Instant::now() < it)) {
            let all = [&changes[..], part].concat();
            // Unique values are checked before references.
            match self.try_together(client, &all).await? {
                Outcome::Refused(Refusal { is_conflict: true, .. }) if part.len() > 1 => {
                    parts.extend([&part[part.len() / 2..], &part[..part.len() / 2]]);
                }
                Outcome::Refused(Refusal { is_conflict: true, .. }) => {}
                outcome => (changes, is_accepted) = (all, !matches!(outcome, Outcome::Refused(_))),
            }
            deadline.get_or_insert(Instant::now() + TRIAL_TIME_MAX);
        }
        Ok((changes, is_accepted))
    }

    async fn try_together(&self, client: &mut Client, changes: &[&Change]) -> Result<Outcome> {
        client.simple_query("SAVEPOINT part").await?;
        let outcome = self.apply(client, changes).await?;
        client.simple_query("ROLLBACK TO part; RELEASE part").await?;
        Ok(outcome)
    }

    /// Removes the changes whose key has a later one, among them or in `later`.
    pub(super) fn drop_superseded(&self, changes: &mut Vec<(Change, Refusal)>, later: &[Change]) {
        if !changes.is_empty() {
            let all = Vec::from_iter(changes.iter().map(|it| &it.0).chain(later));
            let latest: HashSet<_> = self.latest(&all).into_iter().map(id).collect();
            changes.retain(|it| latest.contains(&id(&it.0)));
        }
    }

    /// Halves the changes, in order, until each part succeeds or is a single change.
    async fn bisect<'a>(&self, client: &mut Client, changes: &[&'a Change]) -> Result<Unapplied<'a>> {
        let (mut parts, mut unapplied, mut attempts) = (vec![changes.to_vec()], Unapplied::default(), 1);
        let mut predicts_orphans = true;
        while let Some(mut part) = parts.pop() {
            client.simple_query("SAVEPOINT part").await?;
            let refusal = match self.apply(client, &part).await? {
                Outcome::Applied => None,
                Outcome::Incomplete => self.find_skipped(client, &part, &mut unapplied.skipped).await?,
                Outcome::Refused(refusal) => Some(refusal),
            };
            client
                .simple_query(if refusal.is_some() { "ROLLBACK TO part; RELEASE part" } else { "RELEASE part" })
                .await?;
            match (refusal, &part[..]) {
                (None, _) => {}
                // The sink of the other table is probably about to commit.
                (Some(Refusal { is_reference: true, .. }), _) if attempts < REFERENCE_ATTEMPTS => {
                    tokio::time::sleep(REFERENCE_DELAY).await;
                    parts.push(part);
                    attempts += 1;
                }
                (Some(reason), [change]) => unapplied.refusals.push((*change, reason)),
                (Some(Refusal { is_orphan: true, .. }), _) if predicts_orphans && part.len() > SEARCHED_ROWS_MAX => {
                    let orphans = self.orphans(client, &part).await?;
                    let ids: HashSet<_> = orphans.iter().map(|it| id(it.0)).collect();
                    part.retain(|it| !ids.contains(&id(it)));
                    parts.push(part);
                    predicts_orphans = !orphans.is_empty();
                    unapplied.refusals.extend(orphans);
                }
                (Some(_), _) => parts.extend([part.split_off(part.len() / 2), part]),
            }
        }
        Ok(unapplied)
    }

    /// Follows the savepoint `part`. A failure that the changes do not cause themselves is an error.
    async fn apply(&self, client: &mut Client, changes: &[&Change]) -> Result<Outcome> {
        let (deletions, rows): (Vec<_>, Vec<_>) = self.latest(changes).into_iter().partition(|it| it.value.is_none());
        let statements = match &self.delete_and_insert {
            Some(sql) if !deletions.is_empty() && !rows.is_empty() => vec![(Some(sql), &rows[..], &deletions[..])],
            _ => vec![(self.delete.as_ref(), &[][..], &deletions[..]), (Some(&self.insert), &rows[..], &[][..])],
        };
        for (sql, rows, deletions) in statements.into_iter().filter(|it| it.1.len() + it.2.len() > 0) {
            let Some(sql) = sql else {
                return Ok(Outcome::Refused("a sink without a primary key cannot delete".to_owned().into()));
            };
            let values = self.bindings.iter().filter(|_| !rows.is_empty()).map(|it| it.encode(rows));
            let keys =
                self.bindings.iter().filter(|it| it.is_key && !deletions.is_empty()).map(|it| it.encode(deletions));
            let parameters: Vec<_> = match values.chain(keys).collect() {
                Ok(parameters) => parameters,
                Err(reason) => return Ok(Outcome::Refused(reason.into())),
            };
            let parameter_count = parameters.len();
            match client.execute_binary(sql, parameters).await {
                Ok(count) if count < rows.len() && self.has_key() => return Ok(Outcome::Incomplete),
                Ok(_) => {}
                Err(error) if is_caused_by_rows(&error, changes.len()) => {
                    // A statement-level trigger also fails without rows, and then none of them is at fault.
                    client.simple_query("ROLLBACK TO part").await?;
                    return match client.query(sql, &vec!["{}"; parameter_count]).await {
                        Err(other) if other.code() == error.code() => Err(Error::Transient(format!(
                            "{error}; {} refuses even a statement without rows, so check its triggers",
                            self.relation.sql_name()
                        ))),
                        Err(other) if !is_caused_by_rows(&other, 0) => Err(other.into()),
                        _ => Ok(Outcome::Refused(Refusal {
                            reason: error.to_string(),
                            is_reference: is_reference(&error),
                            is_orphan: error.code() == "23503" && !rows.is_empty(),
                            is_conflict: matches!(error.code(), "23505" | "23P01"),
                        })),
                    };
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Outcome::Applied)
    }

    /// The last change of each key, in order.
    pub(super) fn latest<'a>(&self, changes: &[&'a Change]) -> Vec<&'a Change> {
        let columns: Vec<_> = (0..self.bindings.len()).filter(|&index| self.bindings[index].is_key).collect();
        if columns.is_empty() {
            return changes.to_vec();
        }
        let values = changes.iter().flat_map(|&change| columns.iter().map(move |&index| &change.row[index]));
        let values: Vec<_> = values.collect();
        let mut seen = HashSet::with_capacity(changes.len());
        let keyed = changes.iter().zip(values.chunks(columns.len())).rev();
        let mut latest: Vec<_> = keyed.filter_map(|(&change, key)| seen.insert(key).then_some(change)).collect();
        latest.reverse();
        latest
    }

    /// Has the server plan the statements, which runs no trigger.
    async fn explain(&self, client: &mut Client, user: &str) -> Result<()> {
        let delete = self.delete.iter().map(|sql| (sql, self.key().len()));
        for (sql, count) in delete.chain([(&self.insert, self.bindings.len())]) {
            let Err(error) = client.query(&format!("EXPLAIN {sql}"), &vec!["{}"; count]).await else { continue };
            let (name, key) = (self.relation.sql_name(), list(self.key(), Binding::sql_name));
            let privileges = if self.has_key() { "SELECT, INSERT, UPDATE, DELETE" } else { "INSERT" };
            return Err(match error.code() {
                "42501" => Error::Fatal(format!(
                    "{error}; run in PostgreSQL: GRANT {privileges} ON {name} TO {}",
                    quote_identifier(user)
                )),
                "42601" if self.uses_merge => Error::Fatal(format!(
                    "the key of {name} is DEFERRABLE, which needs PostgreSQL 15; recreate it as NOT DEFERRABLE"
                )),
                "42P10" if self.relation.kind == 'v' => Error::Fatal(format!(
                    "PostgreSQL cannot upsert into the view {name} by ({key}), as it has an INSTEAD OF trigger or its table \
                     has no such unique index; write the table, or declare the sink without a key"
                )),
                "42P10" => Error::Fatal(format!(
                    "{name} has no primary key or unique index on ({key}); declare its primary key for the sink, \
                     or run in PostgreSQL: CREATE UNIQUE INDEX ON {name} ({key})"
                )),
                _ => error.into(),
            });
        }
        Ok(())
    }
}

pub(super) fn id(change: &Change) -> (i32, i64) {
    (change.position.partition, change.position.offset)
}

fn is_reference(error: &client::Error) -> bool {
    // `RESTRICT` has its own code from version 18 on.
    matches!(error.code(), "23503" | "23001")
        || matches!(error, client::Error::Server(it) if it.code == "23514" && it.routine == "ExecFindPartition")
}

fn is_caused_by_rows(error: &client::Error, count: usize) -> bool {
    // Invalid data, a constraint, a view's check option, a limit such as the size of an index row, or
    // an exception in a trigger.
    matches!(error.code().get(..2), Some("22" | "23" | "44" | "54" | "P0"))
        // Keys that only PostgreSQL considers equal, or too many rows for the statement timeout.
        || (count > 1 && matches!(error.code(), "21000" | "57014"))
}

fn bind(table: &Table, relation: &Relation) -> Result<Vec<Binding>> {
    let refuse = |problem: String| Err(Error::Fatal(format!("{} in PostgreSQL {problem}", relation.sql_name())));
    if !matches!(relation.kind, 'r' | 'p' | 'v') || table.columns.is_empty() {
        return refuse("is not a table that a sink can write; change 'table-name'".to_owned());
    }
    let (mut bindings, mut used) = (Vec::new(), Vec::new());
    for (index, column) in table.columns.iter().enumerate() {
        let Some(position) = relation.position(&column.name).filter(|position| !used.contains(position)) else {
            return refuse(format!("has no column {}; add it there, or declare the sink without it", column.name));
        };
        let (attribute, is_key) = (&relation.attributes[position], table.primary_key.contains(&index));
        if attribute.is_generated || (attribute.is_always_identity && !is_key && !table.primary_key.is_empty()) {
            return refuse(format!("generates the column {}; declare the sink without it", column.name));
        }
        bindings.push(Binding::new(index, column, is_key, attribute)?);
        used.push(position);
    }
    let mut omitted = relation.attributes.iter().enumerate().filter(|(position, _)| !used.contains(position));
    if let Some((_, attribute)) = omitted.find(|(_, attribute)| attribute.is_required) {
        return refuse(format!(
            "requires the column {}; give it a default, or declare the sink with it",
            attribute.name
        ));
    }
    Ok(bindings)
}

/// The parameters as the table `b`.
fn batch(bindings: &[&Binding]) -> String {
    batch_after(0, bindings)
}

fn batch_after(parameter_count: usize, bindings: &[&Binding]) -> String {
    let arrays = list(parameter_count + 1..=parameter_count + bindings.len(), |number| format!("${number}::text[]"));
    format!("unnest({arrays}) b ({})", list(bindings.iter().copied(), Binding::sql_name))
}

fn matches(key: &[&Binding]) -> String {
    key.iter().map(|binding| binding.sql_match()).collect::<Vec<_>>().join(" AND ")
}

/// The statement that inserts or upserts, the one that deletes, and one that does both.
fn statements(name: &str, bindings: &[Binding], uses_merge: bool) -> (String, Option<String>, Option<String>) {
    let (columns, values) = (list(bindings, Binding::sql_name), list(bindings, Binding::sql_value));
    let rows = batch(&bindings.iter().collect::<Vec<_>>());
    let insert = format!("INSERT INTO {name} AS t ({columns}) OVERRIDING SYSTEM VALUE SELECT {values} FROM {rows}");
    let (key, others): (Vec<_>, Vec<_>) = bindings.iter().partition(|binding| binding.is_key);
    if key.is_empty() {
        return (insert, None, None);
    }
    let new_value = |it: &Binding| if uses_merge { it.sql_value() } else { format!("excluded.{}", it.sql_name()) };
    let updates = list(others, |binding| format!("{} = {}", binding.sql_name(), new_value(binding)));
    let condition = matches(&key);
    let delete = |first| format!("DELETE FROM {name} t USING {} WHERE {condition}", batch_after(first, &key));
    if uses_merge {
        let action = if updates.is_empty() { "DO NOTHING" } else { "UPDATE SET " };
        let merge = format!(
            "MERGE INTO {name} t USING {rows} ON {condition} WHEN MATCHED THEN {action}{updates} \
             WHEN NOT MATCHED THEN INSERT ({columns}) OVERRIDING SYSTEM VALUE VALUES ({values})"
        );
        return (merge, Some(delete(0)), None);
    }
    let action = if updates.is_empty() { "NOTHING" } else { "UPDATE SET " };
    let on_conflict = format!("ON CONFLICT ({}) DO {action}{updates}", list(&key, |it| it.sql_name()));
    // The condition makes the deletions come first.
    let both = format!(
        "WITH deleted AS ({} RETURNING true) {insert} WHERE (SELECT count(*) FROM deleted) >= 0 {on_conflict}",
        delete(bindings.len())
    );
    (format!("{insert} {on_conflict}"), Some(delete(0)), Some(both))
}

fn list<T>(items: impl IntoIterator<Item = T>, text: impl Fn(T) -> String) -> String {
    items.into_iter().map(text).collect::<Vec<_>>().join(", ")
}
