//! Standard output: locked once, buffered, and silent about a closed pipe.
//!
//! Messages for people always have their control characters escaped. Data has them escaped on a
//! terminal, and is exact in a pipe or a file.

use std::fmt::{self, Display};
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};

use serde::Serialize;

use crate::terminal::error::{Error, Result};
use crate::terminal::escape::{escape_json, escape_lines};
use crate::terminal::table::{Table, TableOptions};

const BUFFER_BYTES: usize = 64 * 1024;

/// Writes a line to standard error, like `eprintln!`, but escapes control characters and does not
/// panic.
macro_rules! report {
    ($($argument:tt)*) => {
        $crate::terminal::output::write_report(format_args!($($argument)*))
    };
}
pub(crate) use report;

/// The implementation of [`report!`].
pub(crate) fn write_report(message: fmt::Arguments<'_>) {
    // If standard error is closed, there is nowhere left to report that.
    _ = writeln!(io::stderr(), "{}", escape_lines(&message.to_string()));
}

/// Buffered output of a command. Call [`Out::flush`] at the end: dropping it discards write errors.
#[derive(Debug)]
pub(crate) struct Out {
    writer: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
}

impl Out {
    /// Locks standard output for the lifetime of the value.
    pub(crate) fn stdout() -> Self {
        let stdout = io::stdout().lock();
        Out { is_terminal: stdout.is_terminal(), writer: BufWriter::with_capacity(BUFFER_BYTES, stdout) }
    }

    /// Whether data that is written through [`Out::with`] must be escaped.
    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Calls `write` with the underlying [`Write`] and maps its error.
    pub(crate) fn with(
        &mut self,
        write: impl FnOnce(&mut BufWriter<StdoutLock<'static>>) -> io::Result<()>,
    ) -> Result<()> {
        write(&mut self.writer).map_err(|error| Error::output(&error))
    }

    /// Writes a line for people.
    pub(crate) fn line(&mut self, line: impl Display) -> Result<()> {
        self.with(|out| writeln!(out, "{}", escape_lines(&line.to_string())))
    }

    /// Writes prose, wrapped to the width of the terminal.
    pub(crate) fn paragraph(&mut self, text: &str, table_options: TableOptions) -> Result<()> {
        let (viewport, text) = (table_options.viewport(), escape_lines(text));
        text.split('\n').flat_map(|line| viewport.wrap(line)).try_for_each(|line| self.line(line))
    }

    /// Writes a line of data.
    pub(crate) fn data_line(&mut self, line: &str) -> Result<()> {
        if self.is_terminal { self.line(line) } else { self.with(|out| writeln!(out, "{line}")) }
    }

    /// Writes `value` as one line of JSON.
    pub(crate) fn json(&mut self, value: &impl Serialize) -> Result<()> {
        let is_terminal = self.is_terminal;
        self.with(|out| {
            match is_terminal {
                true => out.write_all(escape_json(&serde_json::to_string(value)?).as_bytes())?,
                false => serde_json::to_writer(&mut *out, value)?,
            }
            out.write_all(b"\n")
        })
    }

    /// Writes a table, fitted to the terminal unless `--wide` is set.
    pub(crate) fn table(&mut self, mut table: Table, table_options: TableOptions) -> Result<()> {
        table.finish(table_options.viewport()).iter().try_for_each(|line| self.line(line))?;
        if let Some(notice) = table.dropped_columns_notice() {
            self.flush()?;
            report!("{}", table_options.viewport().wrap(&notice).join("\n"));
        }
        Ok(())
    }

    /// Flushes the buffer.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.with(Write::flush)
    }
}

/// Formats an integer with thousands separators: `27,004`.
pub(crate) fn format_thousands(value: impl Into<i128>) -> String {
    let value = value.into();
    let digits = value.unsigned_abs().to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3 + 1);
    if value < 0 {
        text.push('-');
    }
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i) % 3 == 0 {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a count with its noun: `1 record`, `27,004 records`.
pub(crate) fn format_count(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", format_thousands(count), if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nouns_are_pluralized() {
        assert_eq!([0, 1, 2000].map(|n| format_count(n, "record")), ["0 records", "1 record", "2,000 records"]);
    }

    #[test]
    fn thousands_are_separated() {
        for (value, text) in [(0, "0"), (999, "999"), (1000, "1,000"), (27_188_805, "27,188,805"), (-1234, "-1,234")] {
            assert_eq!(format_thousands(value), text);
        }
    }
}
