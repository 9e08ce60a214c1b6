//! Lines at the end of the terminal's output that are redrawn in place.

use std::io::{self, IsTerminal, Write};

use crate::terminal::error::Result;
use crate::terminal::escape::escape_controls;
use crate::terminal::output::Out;

/// The height of a terminal that reports none.
const DEFAULT_HEIGHT: usize = 24;

const ERASE_LINE_END: &str = "\x1b[K";
const ERASE_BELOW: &str = "\x1b[J";
const DISABLE_WRAP: &str = "\x1b[?7l";
const ENABLE_WRAP: &str = "\x1b[?7h";

/// The lines that were drawn last. The cursor rests below them, so the terminal needs no reset if
/// the process is killed.
#[derive(Debug, Default)]
pub(crate) struct Frame {
    line_count: usize,
}

impl Frame {
    /// Whether standard output is a terminal that can move its cursor.
    pub(crate) fn is_supported() -> bool {
        io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
    }

    /// The number of lines that can be redrawn. More would scroll out of the cursor's reach.
    pub(crate) fn height() -> usize {
        let size = terminal_size::terminal_size_of(io::stdout());
        size.map_or(DEFAULT_HEIGHT, |(_, height)| usize::from(height.0)).saturating_sub(1)
    }

    /// Replaces the frame's lines.
    pub(crate) fn draw(&mut self, out: &mut Out, lines: &[String]) -> Result<()> {
        let drawn_count = std::mem::replace(&mut self.line_count, lines.len());
        out.with(|out| {
            if drawn_count > 0 {
                write!(out, "\x1b[{drawn_count}A")?;
            }
            // A wrapped line would take more rows than were counted.
            write!(out, "\r{DISABLE_WRAP}")?;
            for line in lines {
                writeln!(out, "{ERASE_LINE_END}{}", escape_controls(line))?;
            }
            write!(out, "{ERASE_BELOW}{ENABLE_WRAP}")
        })
    }
}
