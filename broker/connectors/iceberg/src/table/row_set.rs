//! A set of row numbers of one file.

#[derive(Debug, Clone, Default)]
pub(crate) struct RowSet {
    /// A bit for each row, up to the last member.
    words: Vec<u64>,
    len: u64,
}

impl RowSet {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn contains(&self, row: u64) -> bool {
        self.words.get((row / 64) as usize).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    pub(crate) fn insert(&mut self, row: u64) {
        let index = (row / 64) as usize;
        self.len += u64::from(!self.contains(row));
        self.words.resize(self.words.len().max(index + 1), 0);
        self.words[index] |= 1 << (row % 64);
    }

    pub(crate) fn insert_all(&mut self, other: &RowSet) {
        other.iter().for_each(|row| self.insert(row));
    }

    /// Ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        (0..).zip(&self.words).flat_map(|(index, &word)| {
            let rests = std::iter::successors(Some(word), |rest| Some(rest & rest.wrapping_sub(1)));
            rests.take_while(|rest| *rest != 0).map(move |rest| index * 64 + u64::from(rest.trailing_zeros()))
        })
    }
}
