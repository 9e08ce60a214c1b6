//! Tells strings from what surrounds them, in text that may be malformed or arrive in pieces.

/// Whether the bytes so far have left a string open.
#[derive(Debug, Clone, Copy, Default)]
pub struct Quoting {
    is_open: bool,
    is_escaped: bool,
}

impl Quoting {
    /// Consumes a byte, and returns whether it belongs to a string, as both quotes do.
    #[inline(always)]
    pub fn step(&mut self, byte: u8) -> bool {
        if !self.is_open {
            self.is_open = byte == b'"';
            return self.is_open;
        }
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = true,
            b'"' => self.is_open = false,
            _ => {}
        }
        true
    }

    #[inline(always)]
    pub fn is_open(self) -> bool {
        self.is_open
    }
}

/// Removes the whitespace between tokens.
pub fn compact(json: &str) -> String {
    let mut quoting = Quoting::default();
    json.chars()
        .filter(|&char| quoting.step(u8::try_from(char).unwrap_or(u8::MAX)) || !char.is_ascii_whitespace())
        .collect()
}
