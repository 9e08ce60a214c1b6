//! How the state of one graph becomes that of another with the same operators. It is derived from
//! the two plans, and not stored.

use leat_rows::codec::{CorruptState, Reader, tag};

use crate::AggregateCall;

/// What changes for each node of the new graph.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Migration {
    pub nodes: Vec<NodeMigration>,
    /// [`Graph::has_cuts`](super::Graph::has_cuts) of the old graph. The saved state does not depend on it.
    pub had_cuts: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeMigration {
    /// The columns of each input, if the node stores or exchanges rows.
    pub columns: Vec<Mapping>,
    /// For an aggregate, its old calls, and where the new ones are among them.
    pub old_calls: Vec<AggregateCall>,
    pub calls: Mapping,
    /// The fields of the node's key whose hash is its partition, if that is known.
    pub partition_key: Option<Vec<usize>>,
}

/// Where each of a list of columns or calls was before.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mapping {
    pub old_len: usize,
    /// `None` for one that is added.
    pub old_indexes: Vec<Option<usize>>,
}

impl Migration {
    /// Whether the state and the exchanged records keep their format.
    pub fn is_identity(&self) -> bool {
        self.nodes.iter().flat_map(|node| node.columns.iter().chain([&node.calls])).all(Mapping::is_identity)
    }
}

impl Mapping {
    /// Matches equal items. Repeated ones are matched in order, and further repetitions with the first.
    pub fn between<T: PartialEq>(old: &[T], new: &[T]) -> Mapping {
        let find = |(index, item): (usize, &T)| {
            let equal = || (0..old.len()).filter(|&at| old[at] == *item);
            equal().nth(new[..index].iter().filter(|other| *other == item).count()).or_else(|| equal().next())
        };
        Mapping { old_len: old.len(), old_indexes: new.iter().enumerate().map(find).collect() }
    }

    pub fn is_identity(&self) -> bool {
        self.old_indexes.iter().copied().eq((0..self.old_len).map(Some))
    }

    /// The indexes of what is added.
    pub fn added(&self) -> impl Iterator<Item = usize> {
        (0..self.old_indexes.len()).filter(|&index| self.old_indexes[index].is_none())
    }

    pub fn removes_any(&self) -> bool {
        (0..self.old_len).any(|index| !self.old_indexes.contains(&Some(index)))
    }

    /// An old row with the new columns. Those that are added are null.
    pub fn row(&self, old: &[u8]) -> Result<Vec<u8>, CorruptState> {
        select_fields(old, self.old_indexes.iter().copied())
    }

    /// Like [`Mapping::row`], for a value that ends with a row of `row_len` bytes.
    pub fn suffix(&self, value: &[u8], row_len: usize) -> Result<Vec<u8>, CorruptState> {
        let (prefix, row) = value.split_at(value.len() - row_len);
        Ok([prefix, &self.row(row)?].concat())
    }
}

/// Some fields of an encoded row; null for `None`. The bytes after the last of them are not read.
pub fn select_fields(row: &[u8], indexes: impl Iterator<Item = Option<usize>>) -> Result<Vec<u8>, CorruptState> {
    let (mut reader, mut fields, mut out) = (Reader::new(row), Vec::new(), Vec::with_capacity(row.len()));
    for index in indexes {
        while index.is_some_and(|index| fields.len() <= index) {
            fields.push(reader.skip_value()?);
        }
        out.extend_from_slice(index.map_or(&[tag::NULL][..], |index| fields[index]));
    }
    Ok(out)
}
