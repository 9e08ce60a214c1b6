//! The dictionary of a column chunk. Its entries stay encoded, since decoded ones are much larger.

use bytes::Bytes;

use super::ParquetError::{self, Corrupt};
use super::encoding::{Stored, fixed_width, read_plain, take_prefixed};
use super::footer::PhysicalType;

#[derive(Debug, Default)]
pub(super) struct Dictionary {
    page: Bytes,
    count: usize,
    /// The size of each entry, unless they differ.
    width: Option<usize>,
    /// The start of each entry, if their sizes differ. This takes no more memory than the page.
    offsets: Vec<u32>,
}

impl Dictionary {
    pub(super) fn new(physical: PhysicalType, page: Bytes, count: usize) -> Result<Self, ParquetError> {
        if physical == PhysicalType::Boolean {
            return Err(Corrupt("a column of booleans has a dictionary"));
        }
        let width = fixed_width(physical);
        if count > page.len() / width.unwrap_or(size_of::<u32>()) {
            return Err(Corrupt("a dictionary has fewer values than it declares"));
        }
        let (mut offsets, mut rest) = (Vec::new(), page.clone());
        if width.is_none() {
            offsets.reserve_exact(count);
            for _ in 0..count {
                offsets.push(u32::try_from(page.len() - rest.len()).map_err(|_| Corrupt("a dictionary is too large"))?);
                take_prefixed(&mut rest)?;
            }
        }
        Ok(Dictionary { page, count, width, offsets })
    }

    pub(super) fn get(&self, physical: PhysicalType, index: u64) -> Result<Stored, ParquetError> {
        let index = usize::try_from(index).ok().filter(|&index| index < self.count);
        let index = index.ok_or(Corrupt("a value is not in the dictionary"))?;
        let start = self.width.map_or_else(|| self.offsets[index] as usize, |width| index * width);
        read_plain(&mut self.page.slice(start..), physical)
    }
}
