//! `leat schema`: manages the schema registry.

mod check;
mod compatibility;
mod delete;
mod file;
mod import;
mod list;
mod mode;
mod register;
mod show;

use leat_client::schema_registry::{SchemaRegistry, Version};

use crate::logging;
use crate::registry::RegistryOptions;
use crate::session::{self, Connection};
use crate::terminal::error::Result;

/// Manage Avro, Protobuf and JSON schemas in the schema registry
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
A subject is a list of versions of a schema. By convention, TOPIC-value and
TOPIC-key describe a topic.

Examples:
  leat schema register orders-value order.avsc
  leat schema list
  leat schema check orders-value order.avsc
  leat schema import http://registry.example:8081")]
pub(crate) enum Command {
    List(list::Args),
    Show(show::Args),
    Register(register::Args),
    Check(check::Args),
    Delete(delete::Args),
    Compatibility(compatibility::Args),
    Mode(mode::Args),
    Import(import::Args),
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        match command {
            Command::List(args) => list::run(args).await,
            Command::Show(args) => show::run(args).await,
            Command::Register(args) => register::run(args).await,
            Command::Check(args) => check::run(args).await,
            Command::Delete(args) => delete::run(args).await,
            Command::Compatibility(args) => compatibility::run(args).await,
            Command::Mode(args) => mode::run(args).await,
            Command::Import(args) => import::run(args).await,
        }
    })
}

/// How to reach the registry.
#[derive(Debug, clap::Args)]
struct RegistryConnection {
    #[command(flatten)]
    connection: Connection,

    #[command(flatten)]
    options: RegistryOptions,
}

impl RegistryConnection {
    async fn connect(&self) -> Result<SchemaRegistry> {
        self.options.connect(&self.connection).await
    }
}

fn version(text: &str) -> Result<Version, String> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Version::Number(number)),
        _ if text == "latest" => Ok(Version::Latest),
        _ => Err("must be a number from 1, or latest".into()),
    }
}

/// `1, 2, 3`.
fn join_versions(versions: &[i32]) -> String {
    versions.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}
