//! `leat man`: a manual page for each command, from the same definitions as `--help`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use crate::args::Cli;
use crate::terminal::error::{Error, Result};

/// Write the manual pages to a directory
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  leat man ~/.local/share/man/man1
  man leat-topic-create")]
pub(crate) struct Args {
    /// The output directory; created if it does not exist
    directory: PathBuf,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    let directory = &args.directory;
    let written = fs::create_dir_all(directory).and_then(|()| write_pages(&command, None, directory));
    written.map_err(|error| Error::file(directory.display(), &error))
}

/// Writes the pages of a command and its subcommands.
fn write_pages(command: &Command, parent: Option<&str>, directory: &Path) -> io::Result<()> {
    let man = Man::new(command.clone()).source(concat!("leat ", env!("CARGO_PKG_VERSION"))).manual("Leat");
    fs::write(directory.join(man.get_filename()), page(command, parent, &man)?)?;
    let name = command.get_display_name();
    command.get_subcommands().filter(|sub| !sub.is_hide_set()).try_for_each(|sub| write_pages(sub, name, directory))
}

fn page(command: &Command, parent: Option<&str>, man: &Man) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    let usage = command.clone().render_usage().to_string();
    write_section("SYNOPSIS", usage.trim_start_matches("Usage:").trim_start(), &mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    let after_help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let (notes, examples) = after_help.split_at(after_help.find("Example").unwrap_or(after_help.len()));
    write_section("NOTES", notes, &mut page)?;
    let examples = examples.trim_start_matches("Examples:").trim_start_matches("Example:");
    write_section("EXAMPLES", examples, &mut page)?;
    if let Some(parent) = parent {
        write_section("SEE ALSO", &format!("{parent}(1)"), &mut page)?;
    }
    Ok(page)
}

/// Writes a preformatted section, since indented lines are tables and commands.
fn write_section(heading: &str, text: &str, page: &mut Vec<u8>) -> io::Result<()> {
    if text.trim().is_empty() {
        return Ok(());
    }
    let mut roff = Roff::default();
    roff.control("SH", [heading]);
    roff.control("nf", []);
    for line in text.trim_matches('\n').lines() {
        roff.text([roman(line)]);
    }
    roff.control("fi", []);
    roff.to_writer(page)
}
