//! `leat strays`: partitions that a broker has quarantined because they are not in the metadata.

use std::path::PathBuf;

use leat_storage::strays::RestoreTarget;
use leat_storage::{DataDir, Env, Stray, Strays, log_tail};
use serde_json::json;

use crate::logging;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::table::{Table, TableOptions, number};
use crate::terminal::{instant, report};

/// List, restore and remove stray partitions, which are not in the cluster metadata
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
At startup, a broker quarantines a partition that is not in the metadata: its
topic was deleted while the broker was down, or the metadata is corrupt. The
broker removes the partition after leat.stray.retention.ms (a week).

Examples:
  leat strays list --data-dir data
  leat strays restore orders --data-dir data
  leat strays remove orders --data-dir data")]
pub(crate) enum Command {
    List(List),
    Restore(Restore),
    Remove(Remove),
}

/// List the quarantined partitions
#[derive(Debug, clap::Args)]
#[command(after_help = "\
END is the offset after the last record, NEWEST the time of the newest record.
COUNTED is how much of leat.stray.retention.ms has elapsed. A partition that
`stays` was quarantined while the metadata may have been corrupt: only `leat
strays remove` removes it.

Example: leat strays list --data-dir data")]
pub(crate) struct List {
    #[command(flatten)]
    directory: DataDirArg,

    /// Write one JSON object for each partition
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,
}

/// Restore topics at the next start of the broker
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The broker must be stopped. The topic is restored with its id, records and
offsets, and with a single replica on this broker. It retains all records until
you set its retention (retention.ms and retention.bytes are -1).

Examples:
  leat strays restore orders --data-dir data
  leat strays restore orders --data-dir data --as old-orders --partitions 12")]
pub(crate) struct Restore {
    #[command(flatten)]
    selection: Selection,

    /// Restore the topic under this name, if the old one is in use
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,

    /// Number of partitions of the topic. Empty partitions are not quarantined
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
}

/// Delete quarantined partitions
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: leat strays remove orders --data-dir data")]
pub(crate) struct Remove {
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, clap::Args)]
struct DataDirArg {
    /// The data directory of the broker
    #[arg(short, long, value_name = "DIR")]
    data_dir: PathBuf,
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Topics, or directories as `leat strays list` shows them
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,

    #[command(flatten)]
    directory: DataDirArg,
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    match command {
        Command::List(args) => list_strays(&args),
        Command::Restore(args) => restore(&args),
        Command::Remove(args) => remove(&args.selection),
    }
}

impl DataDirArg {
    fn strays(&self) -> Result<Strays> {
        let env = Env::default();
        let is_data_dir = DataDir::owner_of(&env, &self.data_dir).map_err(storage_error)?.is_some();
        if !is_data_dir {
            return Err(Error::NotFound(format!("{} is not the data directory of a broker", self.data_dir.display())));
        }
        Strays::open(&env, &self.data_dir).map_err(storage_error)
    }
}

impl Selection {
    /// Resolves the names to strays. Fails if a name matches none.
    fn find(&self, strays: &Strays) -> Result<Vec<Stray>> {
        let mut selected: Vec<Stray> = Vec::new();
        for name in &self.names {
            let matching = strays.list().iter().filter(|stray| stray.topic == *name || stray.directory == *name);
            let matching: Vec<_> = matching.cloned().collect();
            if matching.is_empty() {
                let directory = self.directory.data_dir.display();
                return Err(Error::NotFound(format!(
                    "no stray partition matches {name}; `leat strays list --data-dir {directory}` lists them"
                )));
            }
            selected.extend(matching);
        }
        selected.sort_unstable_by(|a, b| a.directory.cmp(&b.directory));
        selected.dedup();
        Ok(selected)
    }
}

fn list_strays(args: &List) -> Result<()> {
    let strays = args.directory.strays()?;
    let mut out = Out::stdout();
    let mut table = Table::list(&["topic", "partition", "end", "newest", "counted", "folder"]).optional(&["counted"]);
    for stray in strays.list() {
        // An unreadable stray can still be removed.
        let log =
            log_tail::read(&Env::default(), &strays.path(&stray.directory), u64::MAX, &mut |_, _, _| ()).ok().flatten();
        let newest = log.filter(|log| log.newest_ms >= 0).map(|log| instant::format_iso(log.newest_ms));
        if args.json {
            out.json(&json!({
                "topic": stray.topic, "partition": stray.partition, "folder": stray.directory,
                "end": log.map(|log| log.end_offset), "newest": newest, "since": instant::format_iso(stray.quarantined_at_ms),
                "counted_ms": u64::try_from(stray.age.as_millis()).unwrap_or(u64::MAX), "stays": stray.is_pinned,
                "restored_as": stray.restore_target.as_ref().map(|request| &request.topic),
            }))?;
            continue;
        }
        let hours = stray.age.as_secs() / 3600;
        let retention_elapsed = match &stray.restore_target {
            Some(_) => "restored".to_owned(),
            None if stray.is_pinned => "stays".to_owned(),
            None => format!("{}d {}h", hours / 24, hours % 24),
        };
        table.add_row(vec![
            stray.topic.as_str().into(),
            number(stray.partition),
            number(log.map_or_else(|| "-".to_owned(), |log| log.end_offset.to_string())),
            newest.unwrap_or_else(|| "-".to_owned()).into(),
            retention_elapsed.into(),
            stray.directory.as_str().into(),
        ]);
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()
}

fn restore(args: &Restore) -> Result<()> {
    let directory = &args.selection.directory;
    directory.strays()?;
    // Lock out the broker: a running one would not see the change before its next start, and would
    // overwrite the list of strays by then.
    let _lock = DataDir::lock(&Env::default(), &directory.data_dir).map_err(storage_error)?;
    let mut strays = directory.strays()?;
    let selected = args.selection.find(&strays)?;
    let mut topics = Vec::new();
    for stray in &selected {
        let identity = strays.identity(&stray.directory).map_err(storage_error)?;
        let Some(identity) = identity else {
            return Err(Error::Failed(format!("{}: no segment identifies its topic", stray.directory)));
        };
        let name = args.new_name.as_ref().unwrap_or(&stray.topic);
        if !topics.contains(&(name, identity.topic_id)) {
            topics.push((name, identity.topic_id));
        }
    }
    topics.sort_unstable();
    if let Some(pair) = topics.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Err(Error::Usage(format!(
            "several topics would be restored as {}: specify the directories of one, and rename the others \
             with --as",
            pair[0].0
        )));
    }
    for stray in &selected {
        let topic = args.new_name.clone().unwrap_or_else(|| stray.topic.clone());
        let request = RestoreTarget { topic, partitions: args.partitions.unwrap_or(0) };
        strays.request_restore(&stray.directory, Some(&request)).map_err(storage_error)?;
    }
    for (name, _) in topics.iter().filter(|(name, _)| !name.starts_with("__")) {
        let strays = selected.iter().filter(|stray| args.new_name.as_ref().unwrap_or(&stray.topic) == *name);
        let count = strays.map(|stray| stray.partition.saturating_add(1)).max().unwrap_or(0);
        if args.partitions < Some(count) {
            report!(
                "Warning: topic {name} gets {}, up to the last one that has a directory here. If it had more, its \
                 keys will go to different partitions: repeat this command with --partitions and its original number.",
                format_count(count.unsigned_abs().into(), "partition")
            );
        }
    }
    print_summary(&selected, "restored at the next start of the broker")
}

fn remove(selection: &Selection) -> Result<()> {
    let strays = selection.directory.strays()?;
    let selected = selection.find(&strays)?;
    // Leave the list of strays unchanged: a running broker owns it, and drops entries that have no
    // directory.
    selected.iter().try_for_each(|stray| strays.delete(&stray.directory)).map_err(storage_error)?;
    print_summary(&selected, "removed")
}

fn print_summary(selected: &[Stray], outcome: &str) -> Result<()> {
    let mut out = Out::stdout();
    let count = format_count(selected.len() as u64, "partition");
    let verb = if selected.len() == 1 { "is" } else { "are" };
    out.line(format_args!("{count} {verb} {outcome}"))?;
    out.flush()
}

fn storage_error(error: leat_storage::Error) -> Error {
    Error::Failed(error.to_string())
}
