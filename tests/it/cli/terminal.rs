//! Runs the binary on a pseudo-terminal of 80 by 24 characters, and emulates the screen.

use std::io::{Read, Write};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, TryRecvError};

use tempfile::TempDir;

use super::leat::command;
use crate::harness::{clean_command, wait_until};

pub(crate) const WIDTH: usize = 80;
pub(crate) const HEIGHT: usize = 24;
pub(crate) const CTRL_C: &str = "\x03";

/// A running `leat`; its terminal is closed when it is dropped.
pub(crate) struct Terminal {
    child: Child,
    chunks: Receiver<Vec<u8>>,
    output: Vec<u8>,
    /// `HOME` and `TMPDIR`.
    pub(crate) directory: TempDir,
}

impl Terminal {
    /// Runs `leat` with `args`. Needs util-linux's `script`.
    pub(crate) fn start(args: &[&str]) -> Terminal {
        let leat = command(args);
        let words = std::iter::once(leat.get_program()).chain(leat.get_args());
        let words: Vec<String> =
            words.map(|word| format!("'{}'", word.to_str().unwrap().replace('\'', r"'\''"))).collect();
        let directory = tempfile::tempdir().unwrap();
        let mut script = clean_command("script");
        script.args(["-qefc", &format!("stty cols {WIDTH} rows {HEIGHT}; exec {}", words.join(" ")), "/dev/null"]);
        script.envs([("SHELL", "/bin/sh"), ("TERM", "xterm")]).env_remove("NO_COLOR");
        script.envs([("HOME", directory.path()), ("TMPDIR", directory.path())]);
        let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("`script` of util-linux");
        let (mut stdout, (sender, chunks)) = (child.stdout.take().unwrap(), mpsc::channel());
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = stdout.read(&mut buffer) {
                _ = sender.send(buffer[..length].to_vec());
            }
        });
        Terminal { child, chunks, output: Vec::new(), directory }
    }

    pub(crate) fn press(&mut self, keys: &str) {
        self.child.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
    }

    /// Everything that was written to the terminal, with its escape sequences.
    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&self.output).into_owned()
    }

    /// Waits until the screen, including the lines that have scrolled off, meets a condition.
    #[track_caller]
    pub(crate) fn wait_until(&mut self, condition: impl Fn(&str) -> bool) -> String {
        wait_until("the screen is as expected", || {
            // Each state of the screen is checked, because the next chunk may erase it.
            loop {
                let screen = emulate(&self.output());
                if condition(&screen) {
                    return Ok(screen);
                }
                match self.chunks.try_recv() {
                    Ok(chunk) => self.output.extend(chunk),
                    Err(TryRecvError::Empty) => return Err(screen),
                    Err(TryRecvError::Disconnected) => panic!("the program has exited; the screen shows:\n{screen}"),
                }
            }
        })
    }

    /// Presses keys, and waits until the screen changes and ends with `end`.
    #[track_caller]
    pub(crate) fn enter(&mut self, keys: &str, end: &str) -> String {
        let before = emulate(&self.output());
        self.press(keys);
        self.wait_until(|screen| screen != before && screen.ends_with(end))
    }

    /// Waits for the program to exit. Returns its exit code and the screen.
    pub(crate) fn wait(&mut self) -> (i32, String) {
        let status = wait_until("the program exits", || self.child.try_wait().unwrap());
        self.output.extend(self.chunks.iter().flatten());
        (status.code().unwrap_or(-1), emulate(&self.output()))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// Applies cursor movements and erasures. Lines are not wrapped, so that a test sees their length.
fn emulate(output: &str) -> String {
    let (mut lines, mut row, mut column) = (vec![Vec::new()], 0_usize, 0);
    let mut chars = output.chars();
    while let Some(char) = chars.next() {
        match char {
            '\r' => column = 0,
            '\n' => row += 1,
            '\x1b' => {
                let mut parameter = String::new();
                let action =
                    chars.by_ref().skip(1).inspect(|char| parameter.push(*char)).find(char::is_ascii_alphabetic);
                parameter.pop();
                let count = parameter.parse().unwrap_or(1);
                match action {
                    Some('A') => row = row.saturating_sub(count).max(lines.len().saturating_sub(HEIGHT)),
                    Some('B') => row += count,
                    Some('C') => column += count,
                    Some('D') => column = column.saturating_sub(count),
                    Some('K') => lines[row].truncate(if count == 2 { 0 } else { column }),
                    Some('J') => {
                        lines[row].truncate(column);
                        lines[row + 1..].iter_mut().for_each(Vec::clear);
                    }
                    _ => {}
                }
            }
            _ if char.is_control() => {}
            _ => {
                let line = &mut lines[row];
                line.resize(line.len().max(column + 1), ' ');
                line[column] = char;
                column += 1;
            }
        }
        lines.resize(lines.len().max(row + 1), Vec::new());
    }
    let lines: Vec<String> = lines.iter().map(|line| String::from_iter(line).trim_end().to_owned()).collect();
    lines.join("\n").trim_end().to_owned()
}

/// The rows of the tables on a screen, including their headers, with commas between the cells.
pub(crate) fn table_rows(screen: &str) -> Vec<String> {
    let rows = screen.lines().filter(|line| line.starts_with('│'));
    rows.map(|row| row.trim_matches('│').split('┆').map(str::trim).collect::<Vec<_>>().join(",")).collect()
}

#[track_caller]
pub(crate) fn assert_fits(screen: &str) {
    assert!(screen.lines().all(|line| line.chars().count() <= WIDTH), "{screen}");
}
