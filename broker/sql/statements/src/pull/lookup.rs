//! A pull query by key that is planned once, and then runs with the values of its parameters.
//!
//! It handles only a few rows that need no error, warning or choice between records. For anything
//! else it returns `None`, and the caller runs the query as any other, so the two cannot disagree.

use std::borrow::Cow;
use std::sync::Arc;

use leat_formats::Decoder;
use leat_planner::compile::Pull;
use leat_planner::notice::Notice;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::account::Account;
use leat_sql_runtime::query::{KeyColumns, KeyRange, KeyedRecord, LookupResult, look_up};
use leat_values::expr::Expr;
use leat_values::guard::{self, Interruption};
use leat_values::overflow;
use leat_values::value::Value;

use super::{cut, key_range, version};
use crate::counts;
use crate::query::{OPEN_TRANSACTION_NOTICE, known_schemas};

/// The guard checks each 64 KiB of values. Longer work belongs on the scheduler.
const GUARD_CHECKS_MAX: usize = 4;
const VALUE_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Lookup {
    /// With the values of the last execution.
    pub(crate) pull: Pull,
    /// The expressions with their placeholders.
    filter: Expr,
    columns: Vec<Expr>,
    key_columns: KeyColumns,
    decoder: Decoder,
}

impl Lookup {
    /// `pull` is a generic plan.
    pub(crate) fn new(pipelines: &Pipelines, pull: Pull) -> Option<Lookup> {
        if !pull.min_offsets.is_empty() || counts::pipeline_name(&pull.table).is_some() {
            return None;
        }
        Some(Lookup {
            filter: pull.filter.clone()?,
            columns: pull.columns.iter().map(|field| field.expr.clone()).collect(),
            key_columns: KeyColumns::new(&pull.key_source())?,
            decoder: Decoder::new(&pull.source(), &pipelines.schemas).ok()?,
            pull,
        })
    }

    /// Sets the parameters, and returns the keys to read.
    pub(crate) fn bind(&mut self, pipelines: &Pipelines, values: &[Value]) -> Option<KeyRange> {
        run_briefly(|| {
            self.pull.set_filter(Some(with_values(&self.filter, values)?));
            for (field, expr) in self.pull.columns.iter_mut().zip(&self.columns) {
                field.expr = with_values(expr, values)?;
            }
            Some(key_range(pipelines, &self.pull, Some(&self.key_columns)))
                .filter(|range| range.is_lookup() || self.has_null_key())
        })
    }

    fn has_null_key(&self) -> bool {
        self.pull.key.iter().any(|(_, value)| value.is_null())
    }

    /// The rows, and a notice about them.
    pub(crate) async fn rows(
        &mut self,
        pipelines: &Pipelines,
        account: &Arc<Account>,
        range: &KeyRange,
    ) -> Option<(Vec<Vec<Value>>, Option<Notice>)> {
        if self.has_null_key() {
            return Some((Vec::new(), None));
        }
        let image = pipelines.server.image();
        let topic = image.topic(&self.pull.table.topic)?;
        let (ends, None) = cut(pipelines, &self.pull, topic).await else { return None };
        let LookupResult { records, ends_at_open_transaction } =
            look_up(pipelines, account, topic, range, &ends).await?;
        self.decoder.set_visible_schemas(known_schemas(&pipelines.schemas));
        let watched = overflow::watch(|| run_briefly(|| self.evaluate(records)));
        let warnings = self.decoder.warnings();
        let rows = warnings.count_overflows(watched).filter(|_| warnings.counts().is_empty());
        if rows.is_none() {
            self.decoder = Decoder::new(&self.pull.source(), &pipelines.schemas).ok()?;
        }
        Some((rows?, ends_at_open_transaction.then_some(OPEN_TRANSACTION_NOTICE)))
    }

    fn evaluate(&mut self, mut records: Vec<(i32, KeyedRecord)>) -> Option<Vec<Vec<Value>>> {
        // The sort is stable, so the newest record of a key in a partition remains.
        records.reverse();
        records.sort_by(|a, b| (&a.1.key, a.0).cmp(&(&b.1.key, b.0)));
        records.dedup_by(|a, b| a.0 == b.0 && a.1.key == b.1.key && a.1.headers() == b.1.headers());
        let (mut rows, mut identities) = (Vec::new(), Vec::new());
        for (partition, record) in &records {
            let headers = record.headers();
            let input = record.input(*partition, &headers);
            if self.decoder.lacks_schema(&input) {
                return None;
            }
            if records.len() > 1 {
                let identity = version::entry_key(&self.pull.table, &mut self.decoder, &record.input(0, &headers));
                if identities.contains(&identity) {
                    return None;
                }
                identities.push(identity);
            }
            if record.value.is_some()
                && let Some(row) = self.pull.read(&mut self.decoder, &input).ok()?
            {
                let values = self.pull.columns.iter().map(|field| field.expr.eval(&row).map(Cow::into_owned));
                rows.push(guard::collect(values).ok()?.into_vec());
            }
        }
        rows.truncate(self.pull.limit.map_or(usize::MAX, |limit| limit as usize));
        Some(rows)
    }
}

/// Replaces the placeholders. `None` if a constant then fails, which the planner may have to report.
fn with_values(expr: &Expr, values: &[Value]) -> Option<Expr> {
    /// Returns whether the expression had a placeholder.
    fn replace(expr: &mut Expr, values: &[Value], is_valid: &mut bool) -> bool {
        if let Expr::Outer { column, .. } = *expr {
            *expr = Expr::Literal(values[column].clone());
            return true;
        }
        let mut has_changed = false;
        expr.for_each_child_mut(&mut |child| has_changed |= replace(child, values, is_valid));
        *is_valid &= !has_changed || !expr.is_constant() || expr.eval(&[]).is_ok();
        has_changed
    }
    let (mut expr, mut is_valid) = (expr.clone(), true);
    replace(&mut expr, values, &mut is_valid);
    is_valid.then_some(expr)
}

pub(super) fn run_briefly<T>(work: impl FnOnce() -> Option<T>) -> Option<T> {
    let mut checks = 0;
    let check = move |bytes: usize| {
        checks += 1;
        if checks > GUARD_CHECKS_MAX || bytes > VALUE_BYTES_MAX { Err(Interruption(String::new())) } else { Ok(()) }
    };
    guard::run(check, work).ok()?
}
