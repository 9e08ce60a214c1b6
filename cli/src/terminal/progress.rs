//! Progress display: a bar for a file of known size, otherwise a spinner. Hidden unless on a
//! terminal.

use std::io::{self, IsTerminal, Read};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::terminal::escape::escape_controls;

const PROGRESS_BAR_TEMPLATE: &str = "{bar:30} {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec} {msg} {eta}";
const RECORDS_TEMPLATE: &str = "{bar:24} {percent}% {human_pos} of {human_len} records";
const TASK_BAR_TEMPLATE: &str = "{bar:24} {percent}% {msg}";
const TASK_SPINNER_TEMPLATE: &str = "{spinner} {msg}";
const SPINNER_TEMPLATE: &str = "{spinner} {binary_bytes} {binary_bytes_per_sec} {msg}";

/// Progress indicator of a long-running command.
#[derive(Clone, Debug)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// Shows progress on standard error if `enabled` and it is a terminal.
    pub(crate) fn new(enabled: bool, total_bytes: Option<u64>) -> Self {
        if !enabled || !io::stderr().is_terminal() {
            return Progress(ProgressBar::hidden());
        }
        let (bar, template) = match total_bytes {
            Some(total_bytes) => (ProgressBar::new(total_bytes), PROGRESS_BAR_TEMPLATE),
            None => (ProgressBar::no_length(), SPINNER_TEMPLATE),
        };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.set_draw_target(ProgressDrawTarget::stderr_with_hz(10));
        bar.enable_steady_tick(Duration::from_millis(100));
        Progress(bar)
    }

    /// Counts the bytes that are read from `input`.
    pub(crate) fn wrap_reader<R: Read>(&self, input: R) -> impl Read + use<R> {
        self.0.wrap_read(input)
    }

    /// Counts bytes that were read in another way.
    pub(crate) fn advance(&self, bytes: u64) {
        self.0.inc(bytes);
    }

    /// The bytes that were counted so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.position()
    }

    /// Shows the number of records beside the bar.
    pub(crate) fn set_record_count(&self, count: u64) {
        if !self.0.is_hidden() {
            self.0.set_message(format!("{count} records"));
        }
    }

    /// Removes the bar.
    pub(crate) fn clear(&self) {
        self.0.finish_and_clear();
    }
}

/// The progress of a query, on standard error if it is a terminal. It appears with the first report.
#[derive(Debug, Default)]
pub(crate) struct RecordProgress(Option<ProgressBar>);

impl RecordProgress {
    /// Shows that `records` of `total` have been read.
    pub(crate) fn show(&mut self, records: u64, total: u64) {
        let bar = self.0.get_or_insert_with(|| {
            let style = ProgressStyle::with_template(RECORDS_TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
            ProgressBar::no_length().with_style(style)
        });
        bar.update(|state| {
            state.set_len(total);
            state.set_pos(records);
        });
    }

    /// Removes the bar until the next report.
    pub(crate) fn clear(&mut self) {
        if let Some(bar) = self.0.take() {
            bar.finish_and_clear();
        }
    }
}

/// The progress of work that a cluster does. It appears with the first report, and is removed when
/// dropped.
#[derive(Debug, Default)]
pub(crate) struct TaskProgress(Option<ProgressBar>);

impl TaskProgress {
    /// Whether standard error is a terminal that can show it.
    pub(crate) fn is_visible() -> bool {
        !ProgressDrawTarget::stderr().is_hidden()
    }

    /// Shows a bar for the work that is done of a total, or else a spinner. `note` is a second line.
    pub(crate) fn show(&mut self, done_of_total: Option<(u64, u64)>, text: &str, note: Option<&str>) {
        let bar = self.0.get_or_insert_with(ProgressBar::no_length);
        let template = if done_of_total.is_some() { TASK_BAR_TEMPLATE } else { TASK_SPINNER_TEMPLATE };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        if let Some((done, total)) = done_of_total {
            bar.update(|state| {
                state.set_len(total);
                state.set_pos(done);
            });
        }
        let note = note.map(|note| format!("\n{}", escape_controls(note))).unwrap_or_default();
        bar.set_message(format!("{}{note}", escape_controls(text)));
        bar.tick();
    }
}

impl Drop for TaskProgress {
    fn drop(&mut self) {
        if let Some(bar) = self.0.take() {
            bar.finish_and_clear();
        }
    }
}
