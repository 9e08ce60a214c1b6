//! Splits the saved state of a linear stage into its header, and lists that are read item by item.

use std::collections::VecDeque;

use bytes::Bytes;
use leat_formats::schema::VisibleSchemas;
use leat_plan::Window;
use leat_plan::graph::{Aggregate, NodeKind};
use leat_plan::window::Span;
use leat_rows::codec::{CorruptState, Reader};

use super::items::read_accumulators;
use crate::stage::{MergeCounts, SourceCounts};
use crate::time::{WatermarkGenerator, WatermarkPolicy};

/// The rows in each chunk of a join's backlog.
const BACKLOG_CHUNK_ROWS: usize = 256;

/// What the items of a list are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    /// In a source stage: the groups of a slice with their first window end, the sessions of keys, the
    /// groups whose changes are unsent, and the rows of a table.
    UnsentSlice(Span, i64),
    UnsentSessions,
    UnsentChanges,
    TableRows,
    /// In a merge stage.
    Slice(Span),
    Sessions,
    Emitted,
    Retained(Span),
    Over,
    Join,
    Backlog,
}

pub(super) type Sections = VecDeque<(Section, Bytes)>;

#[derive(Debug)]
pub(in super::super) struct SourceHeader {
    pub(in super::super) counts: SourceCounts,
    pub(in super::super) clock: WatermarkGenerator,
    pub(in super::super) is_loaded: bool,
    pub(in super::super) schemas: VisibleSchemas,
}

#[derive(Debug, Default)]
pub(super) struct MergeHeader {
    pub(super) watermark: i64,
    pub(super) is_loaded: bool,
    pub(super) counts: MergeCounts,
    pub(super) rejected: u64,
}

struct Splitter<'a> {
    state: &'a Bytes,
    reader: Reader<'a>,
    sections: Sections,
}

/// `operator` is the one that has taken the place of the merge stage; `None` for a projection.
pub(super) fn of_source(
    state: &Bytes,
    operator: Option<&NodeKind>,
    is_table: bool,
    idle_keeps_empty_windows: bool,
) -> Result<(SourceHeader, Sections), CorruptState> {
    let mut it = Splitter { state, reader: Reader::new(state), sections: Sections::new() };
    // The next offset, the reported watermark and the unflushed rows.
    (0..3).try_for_each(|_| it.reader.skip_number())?;
    let mut counts = SourceCounts::decode(&mut it.reader)?;
    let policy = WatermarkPolicy {
        out_of_orderness_ms: 0,
        idle_timeout_ms: None,
        max_future_ms: None,
        upstream_watermark: false,
        idle_keeps_empty_windows: idle_keeps_empty_windows && !is_table,
    };
    let clock = WatermarkGenerator::decode(&policy, &mut it.reader)?;
    let is_loaded = !is_table || it.reader.byte()? != 0;
    match operator {
        Some(NodeKind::Aggregate(plan)) if plan.has_changing_input => {
            it.list(Section::UnsentChanges, |item| item.bytes().and_then(|_| read_accumulators(&plan.calls, item)))?;
            it.keyed(Section::TableRows)?;
        }
        Some(NodeKind::Aggregate(plan)) if has_sessions(plan) => it.keyed(Section::UnsentSessions)?,
        Some(NodeKind::Aggregate(_)) => {
            for _ in 0..it.reader.len()? {
                let section = Section::UnsentSlice(read_span(&mut it.reader)?, it.reader.effective_from()?);
                it.block(section, |groups| groups.len())?;
            }
        }
        _ => {}
    }
    counts.failed = if it.reader.is_empty() { 0 } else { it.reader.uint()? };
    let schemas =
        if it.reader.is_empty() { VisibleSchemas::default() } else { VisibleSchemas::decode(&mut it.reader)? };
    it.reader.expect_end()?;
    Ok((SourceHeader { counts, clock, is_loaded, schemas }, it.sections))
}

pub(super) fn of_merge(state: &Bytes, operator: &NodeKind) -> Result<(MergeHeader, Sections), CorruptState> {
    let mut it = Splitter { state, reader: Reader::new(state), sections: Sections::new() };
    // The watermark and the offset of each source partition.
    (0..2 * it.reader.len()?).try_for_each(|_| it.reader.skip_number())?;
    let (watermark, counts, mut is_loaded) = (it.reader.int()?, MergeCounts::decode(&mut it.reader)?, true);
    it.list(Section::Emitted, |item| read_span(item).and_then(|_| item.bytes()))?;
    match operator {
        NodeKind::Aggregate(plan) => it.groups(plan)?,
        NodeKind::Join(_) => {
            is_loaded = it.reader.byte()? == 0;
            if !is_loaded {
                it.reader.skip_number()?;
                (0..it.reader.len()?).try_for_each(|_| it.reader.skip_number())?;
            }
            for _ in 0..it.reader.len()?.div_ceil(BACKLOG_CHUNK_ROWS) {
                it.block(Section::Backlog, |_| Ok(()))?;
            }
            it.keyed(Section::Join)?;
        }
        _ => it.keyed(Section::Over)?,
    }
    let rejected = if it.reader.is_empty() { 0 } else { it.reader.uint()? };
    it.reader.expect_end()?;
    // Groups are marked as emitted once they exist.
    it.sections.rotate_left(1);
    Ok((MergeHeader { watermark, is_loaded, counts, rejected }, it.sections))
}

fn has_sessions(plan: &Aggregate) -> bool {
    plan.window.as_ref().is_some_and(|it| matches!(it.window, Window::Session { .. }))
}

pub(super) fn read_span(reader: &mut Reader<'_>) -> Result<Span, CorruptState> {
    Ok(Span { start: reader.int()?, end: reader.int()? })
}

impl<'a> Splitter<'a> {
    fn groups(&mut self, plan: &Aggregate) -> Result<(), CorruptState> {
        if plan.window.as_ref().is_some_and(|window| window.retention_ms.is_some()) {
            for _ in 0..self.reader.len()? {
                let window = read_span(&mut self.reader)?;
                self.block(Section::Retained(window), |_| Ok(()))?;
            }
        }
        if has_sessions(plan) {
            return self.keyed(Section::Sessions);
        }
        for _ in 0..self.reader.len()? {
            let slice = read_span(&mut self.reader)?;
            self.block(Section::Slice(slice), |groups| groups.effective_from().and_then(|_| groups.len()))?;
        }
        Ok(())
    }

    /// A count, and that many items.
    fn list<T>(
        &mut self,
        section: Section,
        skip: impl Fn(&mut Reader<'a>) -> Result<T, CorruptState>,
    ) -> Result<(), CorruptState> {
        let count = self.reader.len()?;
        let start = self.state.len() - self.reader.remaining();
        (0..count).try_for_each(|_| skip(&mut self.reader).map(drop))?;
        self.sections.push_back((section, self.state.slice(start..self.state.len() - self.reader.remaining())));
        Ok(())
    }

    /// A list of keys, each with its state.
    fn keyed(&mut self, section: Section) -> Result<(), CorruptState> {
        self.list(section, |item| item.bytes().and_then(|_| item.bytes()))
    }

    /// A length, a header, and items up to that length.
    fn block<T>(
        &mut self,
        section: Section,
        skip_header: impl Fn(&mut Reader<'a>) -> Result<T, CorruptState>,
    ) -> Result<(), CorruptState> {
        let mut block = Reader::new(self.reader.bytes()?);
        skip_header(&mut block)?;
        self.sections.push_back((section, self.state.slice_ref(block.take(block.remaining())?)));
        Ok(())
    }
}
