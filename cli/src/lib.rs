//! The commands of `leat`: the broker, and the tools that connect to one.
//!
//! ```text
//! args ── commands/*  one file per command
//!           │  session      connection options and the runtime
//!           │  registry     which schema registry to use
//!           │  position, partitions   --from and --until, and the offsets that they resolve to
//!           │  secure       --secure: certificates, an administrator, files for clients
//!           │  records/     input formats, and the loops that produce, consume and render
//!           │  subprocess   child processes that parse a file within limits
//!           │  demo/        the data and the workload of `leat demo`
//!           │  terminal/    errors, exit codes, tables, progress bars
//!           └─ cluster/     local brokers, as separate processes
//! ```
//!
//! Standard output carries results only, through one locked buffer; everything else goes to
//! standard error.

#![forbid(unsafe_code)]
// `Out` and `report!` escape control characters, and do not panic on a closed pipe.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod args;
mod cluster;
mod commands;
mod console_url;
mod demo;
mod logging;
mod lost_quorum;
mod operation_error;
mod partitions;
mod position;
mod probe;
mod records;
mod registry;
mod retried;
mod secure;
mod session;
mod sql_address;
mod subprocess;
mod terminal;

use std::process::ExitCode;

use crate::terminal::error::Error;
use crate::terminal::report;

/// Parses the command line, runs the command, and returns the exit code.
pub fn main() -> ExitCode {
    if let Some(exit_code) = subprocess::run_if_requested() {
        return exit_code;
    }
    leat_broker::import::set_command(|| subprocess::command(subprocess::IMPORT));
    commands::completions::complete_if_requested();
    match args::Cli::parse_command().run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !matches!(error, Error::OutputClosed) {
                report!("leat: {error}");
            }
            error.exit_code()
        }
    }
}
