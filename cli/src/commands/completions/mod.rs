//! `leat completions`: shell scripts that call `leat` on each Tab, and the handler for those calls.
//!
//! Candidates come from the same definitions as `--help`, and names from a broker.

mod names;

use std::io::Write;

use clap::CommandFactory;
use clap_complete::env::Shells;
use clap_complete::{CompleteEnv, Shell};

use crate::args::Cli;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// The variable that requests completions; its value is the shell.
const COMPLETION_ENV_VAR: &str = "_LEAT_COMPLETE";

/// Write a completion script for a shell
///
/// It completes commands, options, files, and the names of topics, groups and subjects. Names come
/// from the broker in --bootstrap-server or LEAT_BOOTSTRAP_SERVER.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  leat completions bash > ~/.local/share/bash-completion/completions/leat
  leat completions zsh > ~/.zfunc/_leat
  leat completions fish > ~/.config/fish/completions/leat.fish")]
pub(crate) struct Args {
    /// The target shell
    shell: Shell,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let mut out = Out::stdout();
    out.with(|out| match args.shell {
        Shell::Bash => out.write_all(include_bytes!("leat.bash")),
        shell => {
            let shells = Shells::builtins();
            let shell = shells.completer(&shell.to_string()).ok_or_else(|| std::io::Error::other("unknown shell"))?;
            shell.write_registration(COMPLETION_ENV_VAR, "leat", "leat", "leat", out)?;
            match shell.name() {
                // zsh runs the file on the first Tab, and expects completions from that run too.
                "zsh" => writeln!(out, r#"[[ "$funcstack[1]" != _leat ]] || _clap_dynamic_completer_leat "$@""#),
                _ => Ok(()),
            }
        }
    })?;
    out.flush()
}

/// If a shell requests completions, writes them and exits.
pub(crate) fn complete_if_requested() {
    let command = || {
        let mut command = Cli::command();
        // Adds --help to each command, which is then an option like the others.
        command.build();
        names::with_name_completers(command)
    };
    CompleteEnv::with_factory(command).var(COMPLETION_ENV_VAR).complete();
}
