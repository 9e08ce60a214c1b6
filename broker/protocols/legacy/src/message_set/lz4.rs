//! The header checksum of LZ4 frames in message format 0. Kafka computed it over the magic number
//! as well as the frame descriptor, and corrected that only in format 1 (KIP-57).

use twox_hash::XxHash32;

const MAGIC_LEN: usize = 4;
const CONTENT_SIZE_FLAG: u8 = 0x08;

/// Sets the checksum that the LZ4 specification requires.
pub(super) fn set_standard_checksum(frame: &mut [u8]) {
    set_checksum(frame, MAGIC_LEN);
}

/// Sets the checksum that the consumers of format 0 expect.
pub(super) fn set_format_0_checksum(frame: &mut [u8]) {
    set_checksum(frame, 0);
}

/// Leaves a truncated header to the decoder, which rejects it.
fn set_checksum(frame: &mut [u8], covered_from: usize) {
    let Some(flags) = frame.get(MAGIC_LEN) else { return };
    // The descriptor has the flags, the block size, and optionally the content size.
    let position = MAGIC_LEN + 2 + if flags & CONTENT_SIZE_FLAG == 0 { 0 } else { 8 };
    if position < frame.len() {
        frame[position] = (XxHash32::oneshot(0, &frame[covered_from..position]) >> 8) as u8;
    }
}
