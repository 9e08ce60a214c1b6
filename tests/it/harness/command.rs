//! Commands that run the binary under test, and their output.

use std::env;
use std::ffi::OsStr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

use super::free_ports;

/// Overrides the path of the binary under test.
const BINARY_ENV: &str = "LEAT_BIN";

/// A command's exit code and output.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CommandOutput {
    /// Asserts success and returns standard output.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.out
    }

    /// Asserts the exit code `code` and returns standard error.
    #[track_caller]
    pub(crate) fn failed(self, code: i32) -> String {
        assert_eq!(self.code, code, "{self:?}");
        self.err
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        CommandOutput {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// The binary under test: the one in `LEAT_BIN`, or else the one that Cargo built for this test.
pub(crate) fn leat() -> &'static Path {
    static LEAT: OnceLock<PathBuf> = OnceLock::new();
    LEAT.get_or_init(|| env::var_os(BINARY_ENV).unwrap_or_else(|| env!("CARGO_BIN_EXE_leat").into()).into())
}

/// Whether the binary under test has other code than this process.
pub(super) fn is_binary_overridden() -> bool {
    env::var_os(BINARY_ENV).is_some()
}

/// A command without input and without inherited `LEAT_` variables. The binary would take them for
/// settings, including those meant for the tests.
pub(crate) fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("LEAT_")) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// A command that runs the binary under test, which logs only warnings.
pub(crate) fn leat_command() -> Command {
    let mut command = clean_command(leat());
    command.env("LEAT_LOG", "warn");
    command
}

/// The command `leat broker` of a binary, without HTTP unless `overrides` enable it.
pub(crate) fn broker_command(leat: &Path, data_dir: &Path, listen: &str, overrides: &[impl AsRef<str>]) -> Command {
    let mut command = clean_command(leat);
    command.arg("broker").arg("--data-dir").arg(data_dir).args(["--listen", listen, "--http-listen", ""]);
    command.args(overrides.iter().flat_map(|setting| ["--set", setting.as_ref()])).env("LEAT_LOG", "info");
    command
}

/// A shell in which `leat` is the binary under test, through a link in `directory/bin`.
pub(crate) fn shell_command(shell: &str, directory: &Path) -> Command {
    let bin = directory.join("bin");
    if std::fs::create_dir(&bin).is_ok() {
        symlink(leat().canonicalize().expect("the leat binary"), bin.join("leat")).expect("a link");
    }
    let mut command = clean_command(shell);
    command.env("PATH", format!("{}:{}", bin.display(), env::var("PATH").expect("PATH")));
    command
}

/// Allocates a `--base-port` of `leat cluster up`, for node ids up to 10. Without the option, the
/// command could choose the port of another test's stopped broker.
pub(crate) fn free_base_port() -> u16 {
    free_ports(350)
}
