//! The content of a pin: the names of the chunks that a restore point needs, one per line, and a last
//! line with the CRC-32 of those lines.

/// A larger object is no pin: this is more than a million chunks.
pub const BYTES_MAX: u64 = 64 << 20;

pub fn encode(chunk_names: impl IntoIterator<Item = String>) -> String {
    let lines: String = chunk_names.into_iter().map(|name| name + "\n").collect();
    let checksum = checksum_line(&lines);
    lines + &checksum
}

/// The names of the chunks; `None` if the pin is damaged.
pub fn decode(pin: &[u8]) -> Option<impl Iterator<Item = &str>> {
    let text = str::from_utf8(pin).ok()?;
    let (lines, checksum) = text.split_at(text.rfind(CHECKSUM_PREFIX)?);
    (checksum == checksum_line(lines)).then(|| lines.lines())
}

const CHECKSUM_PREFIX: &str = "crc32 ";

fn checksum_line(lines: &str) -> String {
    format!("{CHECKSUM_PREFIX}{:08x}\n", crc32fast::hash(lines.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_truncation_and_bit_flip_is_detected() {
        let names = ["0-1-a.chunk", "7-1-b.chunk"];
        let pin = encode(names.map(str::to_owned)).into_bytes();
        assert!(decode(&pin).unwrap().eq(names));
        for position in 0..pin.len() {
            assert!(decode(&pin[..position]).is_none(), "truncated at {position}");
            for bit in 0..8 {
                let mut flipped = pin.clone();
                flipped[position] ^= 1 << bit;
                assert!(decode(&flipped).is_none(), "bit {bit} of byte {position}");
            }
        }
    }
}
