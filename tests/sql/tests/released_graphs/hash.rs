//! A hash function and a random generator that no dependency can change. Both use the step of
//! SplitMix64.

fn mix(state: u64) -> u64 {
    let state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ (state >> 31)
}

#[derive(Debug, Default)]
pub(crate) struct Hash(pub(crate) u64);

impl Hash {
    pub(crate) fn number(&mut self, number: u64) {
        self.0 = mix(self.0 ^ number);
    }

    pub(crate) fn bytes(&mut self, bytes: Option<&[u8]>) {
        self.number(bytes.map_or(u64::MAX, |bytes| bytes.len() as u64));
        let (words, rest) = bytes.unwrap_or_default().as_chunks();
        words.iter().for_each(|word| self.number(u64::from_le_bytes(*word)));
        rest.iter().for_each(|byte| self.number(u64::from(*byte)));
    }
}

#[derive(Debug)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u16) -> u16 {
        self.0 = mix(self.0);
        (self.0 % u64::from(bound)) as u16
    }
}
