//! Decides where in its topic a sink starts. The table knows best; if it disagrees with the topic,
//! only `RESYNC` continues.

use std::collections::BTreeSet;

use leat_connector_api::{Context, Error, Position, Result, SinkInput, Table};

use crate::catalog::Catalog;
use crate::checkpoint::{Checkpoint, Rollback};
use crate::format::metadata::{Metadata, Update};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Continue,
    /// Commits the position even without rows, since the table has another one.
    Correct,
    /// Writes the whole topic in one commit.
    Replay,
    /// Likewise, instead of the table's rows.
    Replace,
}

/// Moves the input, and returns where it is.
pub(crate) async fn seek(
    cx: Context<'_>,
    table: &Table,
    (catalog, metadata, position_key): (&mut dyn Catalog, &Metadata, &str),
    input: &mut dyn SinkInput,
) -> Result<(Vec<Position>, Mode)> {
    let (has_key, warn) = (!table.primary_key.is_empty(), |message| cx.reporter.warn(table.id, message));
    let needs_resync = |cause: &str| {
        let effect = if has_key { "replace all rows of the table" } else { "continue, though rows may repeat" };
        Error::Fatal(format!("{cause}; run RESUME {} RESYNC to {effect}", table.name))
    };
    let Some(stored) = Checkpoint::read(&metadata.properties, position_key)? else {
        if input.positions().is_empty() {
            return Ok((Vec::new(), Mode::Continue));
        }
        if !has_key && metadata.head().is_some() && table.resync_id == 0 {
            return Err(needs_resync("the Iceberg table has rows, but has lost the sink's position"));
        }
        warn("the Iceberg table has lost the sink's position, so the sink writes all rows that its topic has");
        return input.seek(&[]).await.map(|_| (Vec::new(), Mode::Continue));
    };
    let (is_resync, rollback) = (stored.resync < table.resync_id, Checkpoint::rollback(metadata, position_key));
    let start = Checkpoint::default();
    let current = match &rollback {
        None => &stored,
        Some(Rollback::To(checkpoint)) => checkpoint,
        Some(Rollback::Unknown) => &start,
    };
    let (positions, delivered) = (current.positions(), input.positions());
    let is_foreign = stored.resync > table.resync_id || input.is_foreign(current.writer);
    if let Some(rollback) = rollback.clone().filter(|_| !is_resync) {
        let error = match rollback {
            Rollback::Unknown if !has_key => Error::Fatal(format!(
                "the Iceberg table was rolled back to a snapshot whose position has expired; undo that, or delete its \
                 rows and run RESUME {} RESYNC, which appends the whole topic",
                table.name
            )),
            _ => Error::Fatal(format!(
                "the Iceberg table was rolled back, so it lacks rows; undo that, or run RESUME {} RESYNC to write them again",
                table.name
            )),
        };
        if let Some(property) = stored.with_rollback(rollback) {
            let updates = [(position_key.to_owned(), property)].into();
            catalog.commit(metadata, vec![Update::SetProperties { updates }]).await?;
        }
        return Err(error);
    }
    let is_known = match if is_foreign { Ok(false) } else { input.seek(&positions).await } {
        Err(Error::Fatal(_)) if is_resync => false,
        is_known => is_known?,
    };
    match (is_resync, is_known) {
        (false, true) => Ok((positions, Mode::Continue)),
        (false, false) => Err(needs_resync(
            "the Iceberg table is ahead of the sink's topic, as after a restore, or a copy of this cluster writes to it",
        )),
        (true, true) if has_key && rollback.is_none() => {
            input.replay(&positions, &BTreeSet::new(), false).await.map(|()| (positions, Mode::Replay))
        }
        (true, _) if has_key => input.seek(&[]).await.map(|_| (Vec::new(), Mode::Replace)),
        (true, true) => Ok((positions, Mode::Correct)),
        (true, false) => {
            warn("the sink appends the records that it has, so rows may repeat or be missing in the Iceberg table");
            let preferred = if is_foreign { Vec::new() } else { positions };
            Ok((nearest(input, preferred.into_iter().chain(delivered)).await?, Mode::Correct))
        }
    }
}

/// Continues at the first of the positions that is valid for each partition, or else at its start.
async fn nearest(input: &mut dyn SinkInput, positions: impl Iterator<Item = Position>) -> Result<Vec<Position>> {
    let mut kept = Vec::<Position>::new();
    for position in positions {
        if kept.iter().all(|it| it.partition != position.partition) {
            match input.seek(&[&kept[..], &[position]].concat()).await {
                Ok(true) => kept.push(position),
                Ok(false) | Err(Error::Fatal(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    input.seek(&kept).await.map(|_| kept)
}
