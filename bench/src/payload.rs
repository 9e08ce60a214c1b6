//! Record keys and values: random letters, which compress like text without repeats. They are the
//! same in every run and against every broker.

use bytes::Bytes;

/// The size of the pool that values are sliced from. It fits in the CPU cache, like values that a
/// program has just created.
const VALUE_POOL_BYTES: usize = 1 << 16;

/// The pool size if values may be compressed: larger than the windows of lz4 and snappy.
const COMPRESSED_VALUE_POOL_BYTES: usize = 1 << 20;

const KEY_BYTES: usize = 8;

/// A source of fixed-size values. Each value is a slice of the pool at a different position.
#[derive(Debug)]
pub(crate) struct Payload {
    pool: Bytes,
    size: usize,
    rng_state: u64,
}

impl Payload {
    pub(crate) fn new(size: usize, may_compress: bool) -> Self {
        let pool_bytes = if may_compress { COMPRESSED_VALUE_POOL_BYTES } else { VALUE_POOL_BYTES };
        let mut rng_state = 0x9e37_79b9_7f4a_7c15;
        let letters: Vec<u8> = (0..pool_bytes + size)
            .map(|_| b'A' + u8::try_from(next_random(&mut rng_state) % 26).unwrap_or(0))
            .collect();
        Self { pool: Bytes::from(letters), size, rng_state }
    }

    /// A source of about 65,000 distinct keys.
    pub(crate) fn keys() -> Self {
        Self::new(KEY_BYTES, false)
    }

    /// The next value; shares the pool's memory.
    #[inline]
    pub(crate) fn value(&mut self) -> Bytes {
        let start = (next_random(&mut self.rng_state) % (self.pool.len() - self.size) as u64) as usize;
        self.pool.slice(start..start + self.size)
    }
}

/// xorshift64*: a few instructions, and good enough for letters.
#[inline]
fn next_random(rng_state: &mut u64) -> u64 {
    *rng_state ^= *rng_state >> 12;
    *rng_state ^= *rng_state << 25;
    *rng_state ^= *rng_state >> 27;
    rng_state.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33
}
