//! Completes topic, group and subject names by querying a broker.

use std::ffi::OsStr;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, Command, CommandFactory};
use clap_complete::{ArgValueCompleter, CompletionCandidate};
use leat_client::AdminConfig;
use leat_client::schema_registry::Deleted;

use crate::args::Cli;
use crate::registry::RegistryOptions;
use crate::session::{self, Connection};
use crate::terminal::error::{Error, Result};

/// The longest that the user waits for names after Tab.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(1);

/// Attaches a completer to every topic, group or subject argument. Options are offered only after a dash, or
/// if nothing else matches.
pub(super) fn with_name_completers(command: Command) -> Command {
    // `create` is the only command whose topics do not exist yet.
    let is_create_command = command.get_name() == "create";
    let command = command.mut_args(|arg| match arg.get_id().as_str() {
        "topic" | "topics" if !is_create_command => arg.add(ArgValueCompleter::new(topics)),
        "group" | "groups" => arg.add(ArgValueCompleter::new(groups)),
        "subject" | "subjects" | "key_subject" => arg.add(ArgValueCompleter::new(subjects)),
        _ => arg,
    });
    command.mut_args(|arg| if arg.is_positional() { arg } else { arg.hide(true) }).mut_subcommands(with_name_completers)
}

fn topics(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let topics = query(async |connection| Ok(connection.admin().await?.list_topics().await?));
    let topics = topics.unwrap_or_default().into_iter();
    matching(prefix, topics.map(|topic| CompletionCandidate::new(&*topic.name).hide(topic.internal)))
}

fn groups(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let groups = query(async |connection| Ok(connection.admin().await?.list_groups().await?));
    matching(prefix, groups.unwrap_or_default().iter().map(|group| CompletionCandidate::new(&*group.group)))
}

fn subjects(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let Some(matches) = command_line() else { return Vec::new() };
    let text = |id| matches.try_get_one::<String>(id).ok().flatten().cloned();
    let registry_config = matches.try_get_one::<PathBuf>("registry_config").ok().flatten().cloned();
    let options = RegistryOptions { http: text("http"), registry: text("registry"), registry_config };
    let subjects = connection(&matches).and_then(|connection| {
        with_timeout(async { Ok(options.connect(&connection).await?.subjects(Deleted::Exclude).await?) })
    });
    matching(prefix, subjects.unwrap_or_default().into_iter().map(CompletionCandidate::new))
}

fn matching(prefix: &OsStr, names: impl Iterator<Item = CompletionCandidate>) -> Vec<CompletionCandidate> {
    let prefix = prefix.as_encoded_bytes();
    names.filter(|name| name.get_value().as_encoded_bytes().starts_with(prefix)).collect()
}

/// Queries the broker that the typed command would use. On failure there are no names and no
/// message.
fn query<T>(request: impl AsyncFnOnce(Connection) -> Result<T>) -> Option<T> {
    let connection = connection(&command_line()?)?;
    with_timeout(async {
        // Fail fast: a client would keep retrying.
        check_reachable(&connection.admin_config()?.get("bootstrap.servers").unwrap_or_default()).await?;
        request(connection).await
    })
}

fn with_timeout<T>(response: impl Future<Output = Result<T>>) -> Option<T> {
    let response = async { tokio::time::timeout(COMPLETION_TIMEOUT, response).await.map_err(|_| unavailable())? };
    session::block_on(response).ok()
}

/// The arguments of the partially typed command.
fn command_line() -> Option<ArgMatches> {
    let words = std::env::args_os().skip_while(|word| word != "--").skip(1);
    let mut matches = Cli::command().ignore_errors(true).try_get_matches_from(words).ok()?;
    while let Some((_, subcommand)) = matches.remove_subcommand() {
        matches = subcommand;
    }
    Some(matches)
}

fn connection(matches: &ArgMatches) -> Option<Connection> {
    // `leat bench` defines its own options: those that are missing or have another type keep their
    // defaults.
    let properties = matches.try_get_many("properties").ok().flatten();
    // The command's other properties are for its producer or consumer.
    let is_admin_property = |(key, _): &&(String, String)| AdminConfig::keys().any(|known| known == key);
    Some(Connection {
        bootstrap_server: matches.try_get_one::<String>("bootstrap_server").ok()?.cloned(),
        command_config: matches.try_get_one::<PathBuf>("command_config").ok().flatten().cloned(),
        timeout: Some(COMPLETION_TIMEOUT),
        properties: properties
            .map(|properties| properties.filter(is_admin_property).cloned().collect())
            .unwrap_or_default(),
        clients: PhantomData,
    })
}

async fn check_reachable(servers: &str) -> Result<()> {
    for server in servers.split(',') {
        if tokio::net::TcpStream::connect(server.trim()).await.is_ok() {
            return Ok(());
        }
    }
    Err(unavailable())
}

fn unavailable() -> Error {
    Error::Unavailable("no broker is reachable".into())
}
