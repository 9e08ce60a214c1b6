//! The start of a partial aggregate, which says what rows it stands for.
//!
//! ```text
//!   partial      header, the accumulators of the inline calls, then values until the end
//!   header       uint window count; unless that is 0, the first window's int start and int length;
//!                uint added rows; uint retracted rows
//!   value        uint set, bytes value, int amount
//! ```

use leat_plan::window::{GLOBAL_WINDOW, Span, WindowRange};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};

/// The windows of an aggregation that has none.
pub(super) const NO_WINDOWS: WindowRange = WindowRange { first: GLOBAL_WINDOW, count: 0 };

/// In such an aggregation, these mark a partial that only counts rows which have failed. From feature level 6.
pub(super) const FAILED_ROWS: WindowRange = WindowRange { first: GLOBAL_WINDOW, count: 1 };

#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    /// The windows that the rows were not late for, or the session that they would form alone.
    pub(super) windows: WindowRange,
    pub(super) added: u64,
    pub(super) retracted: u64,
}

impl Header {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let WindowRange { first, count } = self.windows;
        put_uint(out, count);
        if count > 0 {
            put_int(out, first.start);
            put_int(out, first.end.wrapping_sub(first.start));
        }
        put_uint(out, self.added);
        put_uint(out, self.retracted);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Header, CorruptState> {
        let windows = match reader.uint()? {
            0 => NO_WINDOWS,
            count => {
                let start = reader.int()?;
                WindowRange { first: Span { start, end: start.wrapping_add(reader.int()?) }, count }
            }
        };
        Ok(Header { windows, added: reader.uint()?, retracted: reader.uint()? })
    }
}
