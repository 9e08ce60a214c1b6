//! Child processes of this binary that parse a file with bounded memory and CPU time, so that no
//! file can exhaust or abort their parent. They take no arguments: all input arrives on a pipe.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::records::import;
use crate::records::input::table::workbook;
use crate::terminal::report;

/// Reads a file for the broker's import route.
pub(crate) const IMPORT: &str = "__import";
/// Extracts a sheet for `leat load`.
pub(crate) const WORKBOOK: &str = "__workbook";

pub(crate) const WORKBOOK_MEMORY_BYTES_MAX: u64 = 1 << 30;
const CPU_SECONDS_MAX: u64 = 600;

/// The command that starts the child `name`.
pub(crate) fn command(name: &str) -> Command {
    // Unlike the binary's path, this link still leads to the running version after an upgrade.
    let own = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
    let mut command = Command::new(own.or_else(|| std::env::current_exe().ok()).unwrap_or_default());
    // The environment of a broker can hold secrets.
    let inherited =
        std::env::vars_os().filter(|(name, _)| name == "TMPDIR" || name == "TZDIR" || name == "LD_LIBRARY_PATH");
    // The allocator's default reserve of 1 GiB would count towards the memory limit.
    command.arg(name).env_clear().envs(inherited).env("MIMALLOC_ARENA_RESERVE", "64MiB");
    command
}

/// Does the work of a child, if this process is one.
pub(crate) fn run_if_requested() -> Option<ExitCode> {
    let result = match std::env::args_os().nth(1)?.to_str()? {
        IMPORT => confine(leat_broker::import::MEMORY_BYTES_MAX).and_then(|()| import::run()),
        WORKBOOK => confine(WORKBOOK_MEMORY_BYTES_MAX).and_then(|()| workbook::run()),
        _ => return None,
    };
    let Err(reason) = result else { return Some(ExitCode::SUCCESS) };
    report!("{reason}");
    Some(ExitCode::FAILURE)
}

fn confine(memory_bytes: u64) -> Result<(), String> {
    for (resource, limit) in [(Resource::Data, memory_bytes), (Resource::Cpu, CPU_SECONDS_MAX), (Resource::Core, 0)] {
        let limit = Some(getrlimit(resource).current.unwrap_or(limit).min(limit));
        let result = setrlimit(resource, Rlimit { current: limit, maximum: limit });
        // Other systems count reserved address space as data, and refuse a limit below it.
        if cfg!(target_os = "linux") {
            result.map_err(|error| format!("cannot limit the process that reads the file: {error}"))?;
        }
    }
    // If the machine runs out of memory, the kernel should end this process rather than a broker.
    _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(())
}
