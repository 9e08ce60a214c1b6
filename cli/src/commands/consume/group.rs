//! `leat consume --group`: consumes as a group member, from the group's committed offsets.
//!
//! Offsets are committed after the records are flushed to standard output, so delivery is at least
//! once.

use crate::records::consume::Printer;

use crate::partitions;
use crate::position::Position;
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::{Error, Result};
use crate::terminal::signals::Signals;

/// The group, topic and range to consume.
pub(super) struct GroupConsumeOptions<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a str,
    pub(super) from: Position,
    pub(super) until: Option<Position>,
}

/// Writes records until `--until` or `--count` is reached or a signal arrives, then leaves the
/// group.
pub(super) async fn consume(
    connection: &Connection<WithConsumer>,
    options: GroupConsumeOptions<'_>,
    mut printer: Printer,
) -> Result<()> {
    let mut signals = Signals::catch()?;
    let consumer = connection.group_consumer(options.group, auto_offset_reset(options.from)?).await?;
    let partitions = partitions::find(connection, &consumer, options.topic, &[]).await?;
    if let Some(until) = options.until {
        let ends = partitions::resolve(&consumer, &partitions, until).await?;
        printer.end_offsets = ends.into_iter().filter(|(_, end)| *end > 0).collect();
    }
    consumer.subscribe(&[options.topic]).await?;
    let result = tokio::select! {
        result = printer.write_subscribed(&consumer, &partitions, options.until.is_some()) => result,
        _ = signals.next() => Err(Error::Interrupted),
    };
    consumer.close().await;
    result
}

/// The `auto.offset.reset` value for `--from`.
fn auto_offset_reset(from: Position) -> Result<&'static str> {
    match from {
        Position::Earliest => Ok("earliest"),
        Position::Latest => Ok("latest"),
        _ => Err(Error::Usage(
            "with --group, --from can only be earliest or latest, and applies to partitions without a committed \
             offset; to replay from another position, change the offsets with `leat group reset`"
                .to_owned(),
        )),
    }
}
