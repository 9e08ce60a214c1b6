//! `leat sql`: runs statements from the command line, a file or an interactive shell.

mod completion;
mod help;
mod names;
mod scan;
mod shell;

use std::fs::File;
use std::io::IsTerminal;
use std::path::PathBuf;

use crate::logging;
use crate::records::input::text;
use crate::records::render::{OutputFormat, ParquetOutput, RenderOptions, connection_error, execute_and_render};
use crate::session::{self, Connection};
use crate::sql_address;
use crate::terminal::error::{Error, Result};
use crate::terminal::signals::Signals;

/// A larger file is assumed not to be SQL.
const STATEMENTS_BYTES_MAX: u64 = 16 << 20;

/// Run SQL in the brokers: queries, windows and continuously updated tables
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without statements or --file, a shell starts if the input is a terminal. In it,
a statement ends with a semicolon, Tab completes names, Ctrl-C cancels a query
and Ctrl-D exits. docs/reference/sql/README.md explains the language.

A topic needs no declaration: its columns are inferred. A SELECT without EMIT
returns the final rows over the records that exist now. With EMIT CHANGES it
keeps running, and on a terminal its table is updated in place.

A SELECT from a table waits up to 10 seconds for the table to reflect all
records acknowledged before it (--set wait='0 s' does not wait).

Examples:
  leat load weather weather.csv
  leat sql \"SELECT origin, COUNT(*) AS n FROM weather GROUP BY origin\"
  leat sql -e \"SELECT COUNT(*) AS n FROM weather EMIT CHANGES\"
  leat sql --output csv -e \"SELECT * FROM weather LIMIT 9\"
  leat sql -o parquet --output-file weather.parquet \"SELECT * FROM weather\"
  leat sql --file views.sql
  echo 'SELECT 1 + 1;' | leat sql --output json")]
pub(crate) struct Args {
    /// The statements to run, in quotes
    #[arg(value_name = "SQL", conflicts_with_all = ["execute", "file"])]
    statements: Option<String>,

    /// Run these statements. Can be repeated
    #[arg(short, long, value_name = "SQL")]
    execute: Vec<String>,

    /// Run the statements of this file
    #[arg(short, long, value_name = "FILE", conflicts_with = "execute")]
    file: Option<PathBuf>,

    /// End a query when it has read all records that exist now, and close its windows
    #[arg(long)]
    until_end: bool,

    #[command(flatten)]
    render_options: RenderOptions,

    /// Write Parquet to this file, which is replaced only if the statements succeed
    #[arg(long, value_name = "FILE")]
    output_file: Option<PathBuf>,

    /// Set a property of the session, as the statement SET does. Can be repeated
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = session::key_value)]
    settings: Vec<(String, String)>,

    /// A broker's HTTP address. By default it is discovered through --bootstrap-server
    #[arg(long, value_name = "HOST:PORT", env = "LEAT_HTTP", help_heading = "Connection")]
    http: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    args.execute.extend(args.statements.take());
    let is_parquet = args.render_options.output == OutputFormat::Parquet;
    if args.output_file.is_some() && !is_parquet {
        return Err(Error::Usage("--output-file needs --output parquet: redirect other formats with >".to_owned()));
    }
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        let mut sql = sql_address::open(&args.connection, args.http.as_deref(), "SQL").await?.until_end(args.until_end);
        sql.wait_until_started(args.connection.request_timeout()).await.map_err(connection_error)?;
        sql.set("wait", "10 s");
        args.render_options.configure(&mut sql);
        for (name, value) in &args.settings {
            sql.set(name, value);
        }
        let text = match (&args.file, args.execute.is_empty()) {
            (Some(file), _) => {
                let text = File::open(file).and_then(|input| text::read(Box::new(input), STATEMENTS_BYTES_MAX));
                text.map_err(|error| Error::file(file.display(), &error))?
            }
            (None, false) => args.execute.join(";\n"),
            (None, true) if is_parquet && std::io::stdin().is_terminal() => {
                return Err(Error::Usage("the shell cannot write Parquet: specify a query".to_owned()));
            }
            (None, true) if std::io::stdin().is_terminal() => {
                return shell::run(sql, args.render_options).await;
            }
            (None, true) => text::read(Box::new(std::io::stdin()), STATEMENTS_BYTES_MAX)
                .map_err(|error| Error::file("standard input", &error))?,
        };
        let mut signals = Signals::catch()?;
        if is_parquet {
            let is_live = !args.until_end && scan::is_first_query_live(&text);
            return ParquetOutput::open(args.output_file.as_deref())?
                .write(&mut sql, &text, is_live, &mut signals)
                .await;
        }
        execute_and_render(&mut sql, &text, args.render_options, &mut signals).await
    })
}
