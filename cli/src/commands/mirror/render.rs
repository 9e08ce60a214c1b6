//! Writes the descriptions of mirrors.

use std::collections::BTreeMap;

use leat_client::cluster_api::MirrorDescription;

use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::report;
use crate::terminal::table::{Cell, Table, TableOptions, number};

#[derive(Debug, clap::Args)]
pub(super) struct Output {
    /// Write one JSON object for each mirror
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,
}

impl Output {
    pub(super) fn write(&self, mirrors: &[MirrorDescription]) -> Result<()> {
        let mut out = Out::stdout();
        if mirrors.is_empty() && !self.json {
            report!("There are no mirrors; `leat mirror create` adds one.");
        }
        for mirror in mirrors {
            if self.json { out.json(mirror)? } else { self.write_text(mirror, &mut out)? }
        }
        out.flush()
    }

    fn write_text(&self, mirror: &MirrorDescription, out: &mut Out) -> Result<()> {
        out.line(format_args!("Mirror {} of {}: {}", mirror.name, mirror.source, mirror.state))?;
        let (mut topics, mut notes) = (Table::list(&["topic", "partitions", "state", "lag"]), Vec::new());
        for topic in &mirror.topics {
            let lag = topic.lag.map_or_else(|| Cell::new("-"), number);
            topics.add_row([Cell::new(&topic.name), number(topic.partitions), Cell::new(&topic.state), lag]);
            let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
            topic.stop_reasons.iter().for_each(|(index, it)| by_reason.entry(it).or_default().push(index.to_string()));
            notes.extend(
                by_reason.iter().map(|(reason, it)| format!("Stopped: {} [{}]: {reason}", topic.name, it.join(", "))),
            );
        }
        let mut groups = Table::list(&["group", "offsets"]);
        mirror.groups.iter().for_each(|it| groups.add_row([Cell::new(&it.name), Cell::new(&it.state)]));
        for table in [topics, groups].into_iter().filter(|it| it.pending_rows() > 0) {
            out.table(table, self.table_options)?;
        }
        notes.extend(mirror.errors.iter().map(|error| format!("Error: {error}")));
        notes.iter().chain(&mirror.warnings).try_for_each(|note| out.paragraph(note, self.table_options))
    }
}
