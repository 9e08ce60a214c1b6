//! Migrates the rows of a rank. Columns are only added, as nulls, so the rows keep their order.

use leat_plan::graph::{Rank, RankMode, Ties};
use leat_rows::codec::{CorruptState, Reader};

use super::order::split;
use super::ranking::Tables;
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::Setup;
use crate::operators::sort_key::{invert, split_arrival};
use crate::stage::StageError;
use crate::timers::split_time;

const SUMMARIES: u8 = 0;
const TOP: u8 = 1;
const REST: u8 = 2;

#[derive(Debug)]
struct RankMigrator {
    ties: Ties,
    keeps_only_first: bool,
}

pub(in super::super) fn build(plan: &Rank, setup: &Setup) -> Box<dyn Migrator> {
    let keeps_only_first = plan.mode == RankMode::Changes && super::changes::keeps_only_first(plan, setup);
    Box::new(RankMigrator { ties: plan.ties, keeps_only_first })
}

impl Migrator for RankMigrator {
    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let partition = if entry.table == Tables::COUNT { split_time(entry.key)?.1 } else { entry.group };
        if !to.owns(partition)? {
            return Ok(());
        }
        let mut value = Reader::new(entry.value);
        match entry.table {
            SUMMARIES if self.keeps_only_first => {
                to.kept[0] += 1;
                let first = self.key(entry.value, to)?;
                to.put(SavedEntry { value: &first, ..entry })
            }
            SUMMARIES => {
                value.skip_number()?;
                let (size, boundary) = entry.value.split_at(entry.value.len() - value.remaining());
                let boundary = if boundary.is_empty() { Vec::new() } else { self.key(boundary, to)? };
                to.put(SavedEntry { value: &[size, &boundary].concat(), ..entry })
            }
            TOP | REST => {
                to.kept[0] += value.int()?.unsigned_abs();
                let key = self.key(&inverted_if(entry.table == TOP, entry.key), to)?;
                to.put(SavedEntry { key: &inverted_if(entry.table == TOP, &key), ..entry })
            }
            _ => to.put(entry),
        }
    }
}

impl RankMigrator {
    /// A [key](super::order) with the new columns.
    fn key(&self, key: &[u8], to: &Destination<'_>) -> Result<Vec<u8>, CorruptState> {
        let (sort_key, rest) = split(key)?;
        let sort_len = &key[sort_key.len() + rest.len()..];
        let rest = inverted_if(self.ties == Ties::Last, rest);
        let row_len = if super::is_changing(to.setup) { rest.len() } else { split_arrival(&rest)?.1.len() };
        let rest = to.migration.columns[0].suffix(&rest, row_len)?;
        Ok([sort_key, &inverted_if(self.ties == Ties::Last, &rest), sort_len].concat())
    }
}

fn inverted_if(is_inverted: bool, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if is_inverted {
        invert(&mut bytes);
    }
    bytes
}
