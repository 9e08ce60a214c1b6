//! The options of a sink, except those of its catalog.

use std::num::NonZeroUsize;
use std::time::Duration;

use leat_connector_api::{Error, Result, Table};

use crate::format::partition::Transform;

pub(crate) const DAY: Duration = Duration::from_secs(86_400);

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) database: String,
    pub(crate) table: String,
    pub(crate) commit_interval: Duration,
    /// `None` leaves the table's partitioning as it is.
    pub(crate) partition_by: Option<Vec<(Transform, String)>>,
    pub(crate) maintains: bool,
    pub(crate) snapshot_age_max: Duration,
    pub(crate) snapshots_max: usize,
    pub(crate) delete_delay: Duration,
}

impl Settings {
    pub(crate) fn of(table: &Table) -> Result<Settings> {
        let options = &table.options;
        let commit_interval = options.duration("commit-interval")?.unwrap_or(Duration::from_secs(60));
        if commit_interval > DAY / 2 {
            return Err(Error::fatal("the option 'commit-interval' can be at most '12 h'"));
        }
        let snapshots_max = options.parse("snapshot.num-retained.max", "a number above 0")?;
        let delete_delay = options.duration("file.delete-delay")?.unwrap_or(DAY / 24);
        Ok(Settings {
            database: options.get("catalog-database").unwrap_or("default").to_owned(),
            table: options.get("catalog-table").unwrap_or(&table.name).to_owned(),
            commit_interval,
            partition_by: options.get("partition-by").map(parse_partitioning).transpose()?,
            maintains: options.parse("maintenance", "true or false")?.unwrap_or(true),
            snapshot_age_max: options.duration("snapshot.time-retained")?.unwrap_or(DAY),
            snapshots_max: snapshots_max.map_or(100, NonZeroUsize::get),
            delete_delay: delete_delay.max(Duration::from_secs(1)),
        })
    }
}

fn parse_partitioning(text: &str) -> Result<Vec<(Transform, String)>> {
    let mut is_in_call = false;
    let items = text.split(|char| {
        is_in_call = char == '(' || (is_in_call && char != ')');
        char == ',' && !is_in_call
    });
    let parse = |item: &str| {
        let (name, arguments) = item.strip_suffix(')').and_then(|it| it.split_once('(')).unwrap_or(("identity", item));
        let (width, column) = match arguments.split_once(',') {
            // Engines disagree on the order.
            Some((column, width)) if width.trim().parse::<u64>().is_ok() => (Some(width), column),
            Some((width, column)) => (Some(width), column),
            None => (None, arguments),
        };
        let transform = Transform::new(&name.trim().to_ascii_lowercase(), width).filter(|it| *it != Transform::Void);
        transform.map(|it| (it, column.trim().trim_matches(['"', '`']).to_owned())).ok_or_else(|| {
            Error::Fatal(format!(
                "{item:?} in 'partition-by' is none of COLUMN, year(COLUMN), month(COLUMN), day(COLUMN), \
                 hour(COLUMN), bucket(COUNT, COLUMN) and truncate(WIDTH, COLUMN)"
            ))
        })
    };
    items.map(str::trim).filter(|item| !item.is_empty()).map(parse).collect()
}
