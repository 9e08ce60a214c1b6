//! Pull queries: the current rows of a table, in the order of their keys' bytes.

mod lookup;
mod rows;
mod version;

use leat_formats::Warnings;
use leat_metadata::Topic;
use leat_plan::ColumnOrigin;
use leat_plan::graph::ScanPruning;
use leat_planner::compile::Pull;
use leat_planner::notice::Notice;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::boundary::Ends;
use leat_sql_runtime::query::{KeyColumns, KeyRange, TableScan, view_cut};
use leat_values::value::Value;

pub(super) use self::lookup::Lookup;
use self::rows::TableRows;
use super::query::{Context, OPEN_TRANSACTION_NOTICE, Results, RowFormat, Worker};
use super::topics::require;
use super::{Event, ScriptError, boxed, counts, read_your_writes};

/// A query with `LIMIT` first looks at this many keys more than it needs, since some are deleted.
const SPARE_KEYS: u64 = 64;

/// A longer list of keys is served by a scan.
const LISTED_KEYS_MAX: usize = 100;

/// A lookup that needs more pages per partition lacks an index, or selects much of the table.
const LOOKUP_PAGES_MAX: usize = 4;

/// Runs a pull query.
pub(super) async fn run(cx: Context<'_>, pull: &Pull) -> Result<(), ScriptError> {
    let Context { pipelines, account, out } = cx;
    if let Some(pipeline) = counts::pipeline_name(&pull.table) {
        return counts::run(cx, pipeline, pull).await;
    }
    read_your_writes::wait_for_offsets(pipelines, pull).await?;
    let image = pipelines.server.image();
    let columns = KeyColumns::new(&pull.key_source());
    let (topic, all) = (require(&image, &pull.table.topic)?, key_range(pipelines, pull, columns.as_ref()));
    let warnings = Warnings::default();
    let new_rows = |range: KeyRange| TableRows::new(pipelines, pull, range, &warnings);
    let first_rows = Box::new(new_rows(KeyRange { keys_max: first_keys(pull), ..all.clone() })?);
    let listed_ranges = listed_ranges(pipelines, pull, columns.as_ref());
    let (ends, notice) = cut(pipelines, pull, topic).await;
    out.send_notices(Vec::from_iter(notice)).await?;
    let pruning = Box::new(ScanPruning::new(&pull.source(), &pull.filter, true));
    let mut scan = TableScan::open(pipelines, topic, &ends).await?.pruned(&pruning);
    let format = RowFormat::Table(pull.encoder());
    out.send(Event::Columns(format.columns())).await?;
    let results = Results::new(format, pull.limit, None, true, pull.fatal_rows);
    let mut worker = Worker::new(cx, first_rows, results);
    let mut notice = Some(OPEN_TRANSACTION_NOTICE);
    let mut report_open_transaction = async |scan: &TableScan<'_>| {
        out.send_notices(Vec::from_iter(notice.take_if(|_| scan.ends_at_open_transaction()))).await
    };
    'listed: {
        let Some(ranges) = listed_ranges else { break 'listed };
        for (index, mut range) in ranges.into_iter().enumerate() {
            let (mut scan, mut pages) = (scan.fork(), 0);
            while let Some((partition, records, _reservation)) = scan.next_page(account, &mut range).await? {
                pages += 1;
                // The first lookup builds the index. If that did not fit, one scan serves all keys.
                if index > 0 && pages > LOOKUP_PAGES_MAX * topic.partitions.len() {
                    *worker.stages() = new_rows(all.clone())?;
                    break 'listed;
                }
                let has_records = !records.is_empty();
                worker.stages().push(partition, records);
                if has_records { worker.run().await? } else { worker.flush().await? }
            }
            report_open_transaction(&scan).await?;
        }
        worker.stages().end();
        worker.run().await?;
        return worker.finish().await;
    }
    loop {
        while !worker.is_complete()
            && let Some((partition, records, _reservation)) =
                scan.next_page(account, &mut worker.stages().range).await?
        {
            let has_records = !records.is_empty();
            worker.stages().push(partition, records);
            if has_records { worker.run().await? } else { worker.flush().await? }
        }
        report_open_transaction(&scan).await?;
        worker.stages().end();
        worker.run().await?;
        let last = worker.stages().range.last.take();
        if worker.is_complete() || last == all.last {
            return worker.finish().await;
        }
        *worker.stages() = new_rows(KeyRange { after: last, ..all.clone() })?;
        scan = TableScan::open(pipelines, topic, &ends).await?.pruned(&pruning);
    }
}

/// Where the query of a view ends. A single row is that of a cut anyway, so its query waits for no pipeline.
async fn cut(pipelines: &Pipelines, pull: &Pull, topic: &Topic) -> (Ends, Option<Notice>) {
    if pull.selects_one_key() {
        return Default::default();
    }
    boxed(view_cut(pipelines, topic)).await
}

/// The keys that can match.
fn key_range(pipelines: &Pipelines, pull: &Pull, columns: Option<&KeyColumns>) -> KeyRange {
    let range = KeyRange { prefix: pull.key_prefix(&pipelines.schemas).into(), ..KeyRange::default() };
    let (values, is_encodable) = pull.key_values();
    if !values.is_empty() && (range.prefix.is_empty() || !is_encodable) {
        return KeyRange { columns: columns.map(|columns| columns.with_values(&values)), ..KeyRange::default() };
    }
    let key_columns = pull.table.columns.iter().filter(|column| matches!(column.origin, ColumnOrigin::Key(_))).count();
    let is_whole_key = key_columns == 1 && !pull.table.windowed && !range.prefix.is_empty();
    KeyRange { last: is_whole_key.then(|| range.prefix.clone()), ..range }
}

/// One lookup for each value of `IN` or `= ANY`, if the query would otherwise scan.
fn listed_ranges(pipelines: &Pipelines, pull: &Pull, columns: Option<&KeyColumns>) -> Option<Vec<KeyRange>> {
    let (column, values) = lookup::run_briefly(|| pull.key_list())?;
    if values.len() > LISTED_KEYS_MAX || pull.limit == Some(0) || !pull.key_values().0.is_empty() {
        return None;
    }
    let (mut single, mut ranges) = (pull.clone(), Vec::new());
    single.key.insert(0, (column, Value::Null));
    for value in values {
        single.key[0].1 = value;
        let range = Some(key_range(pipelines, &single, columns)).filter(KeyRange::is_lookup)?;
        if !ranges.contains(&range) {
            ranges.push(range);
        }
    }
    Some(ranges)
}

/// How many keys probably hold all rows that `LIMIT` allows.
fn first_keys(pull: &Pull) -> Option<u32> {
    let limit = pull.limit.filter(|_| pull.filter.is_none() && version::has_unique_keys(&pull.table))?;
    let keys = limit.saturating_add(limit / 2).saturating_add(SPARE_KEYS);
    u32::try_from(keys).ok().filter(|_| keys <= KeyRange::KEYS_MAX)
}
