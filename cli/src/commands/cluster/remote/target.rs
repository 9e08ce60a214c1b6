//! The cluster that a command addresses: by connection options, or a local one by its directory.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use leat_client::{Admin, AdminConfig};

use crate::cluster::{Cluster, DEFAULT_DIR};
use crate::session::Connection;
use crate::terminal::error::{Error, Result};

#[derive(Debug, clap::Args)]
pub(super) struct TargetOptions {
    #[command(flatten)]
    pub(super) connection: Connection,

    /// Connect to the local cluster in this directory [default: leat-cluster, if it is running and
    /// no broker is given]
    #[arg(long, value_name = "DIR", help_heading = "Connection")]
    dir: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) struct Target {
    connection: Connection,
    /// The options that select the cluster in `leat cluster`, and those for other commands. They
    /// never include `--property`, which can hold a password.
    cluster_options: String,
    client_options: String,
}

impl TargetOptions {
    pub(super) fn resolve(&self) -> Result<Target> {
        let mut connection = self.connection.clone();
        let mut cluster_options = explicit_options(&connection);
        let local = match &self.dir {
            Some(_) if explicit_bootstrap(&connection).is_some() => {
                return Err(Error::Usage("--dir and --bootstrap-server both select a cluster; give one".to_owned()));
            }
            Some(dir) => {
                cluster_options += &format!(" --dir {}", quote(&dir.to_string_lossy()));
                Some(Cluster::open_read_only(dir)?)
            }
            None if connection.is_default() && !names_brokers(&connection) => running_default_cluster(),
            None => None,
        };
        if let Some(cluster) = local {
            connection.bootstrap_server = Some(cluster.bootstrap());
            if connection.command_config.is_none() {
                connection.command_config = cluster.load_secure_dir()?.map(|secure| secure.client_properties_path());
            }
        }
        Ok(Target { client_options: explicit_options(&connection), cluster_options, connection })
    }
}

impl Target {
    pub(super) async fn admin(&self) -> Result<Admin> {
        self.connection.admin().await
    }

    pub(super) fn admin_config(&self) -> Result<AdminConfig> {
        self.connection.admin_config()
    }

    /// Completes a `leat` command with the options that make it address this cluster.
    pub(super) fn command(&self, command: &str) -> String {
        let options = match command.split(' ').nth(1) {
            Some("cluster") => &self.cluster_options,
            // These work on a data directory.
            Some("broker" | "log" | "strays") => "",
            _ => &self.client_options,
        };
        format!("{command}{options}")
    }
}

fn running_default_cluster() -> Option<Cluster> {
    let cluster = Cluster::open_read_only(Path::new(DEFAULT_DIR)).ok()?;
    cluster.state.nodes.iter().any(|node| node.process(&cluster.directory).is_some()).then_some(cluster)
}

fn names_brokers(connection: &Connection) -> bool {
    connection.properties.iter().any(|(key, _)| key == "bootstrap.servers")
}

/// The bootstrap servers, unless the next command gets them from the environment too.
fn explicit_bootstrap(connection: &Connection) -> Option<&str> {
    let property = connection.properties.iter().rfind(|(key, _)| key == "bootstrap.servers");
    let servers = property.map(|(_, servers)| servers).or(connection.bootstrap_server.as_ref())?;
    (!is_inherited("LEAT_BOOTSTRAP_SERVER", servers.as_ref())).then_some(servers)
}

fn explicit_options(connection: &Connection) -> String {
    let file = connection.command_config.as_ref().filter(|path| !is_inherited("LEAT_COMMAND_CONFIG", path.as_ref()));
    let servers = explicit_bootstrap(connection).map(|servers| format!(" --bootstrap-server {}", quote(servers)));
    let file = file.map(|path| format!(" --command-config {}", quote(&path.to_string_lossy())));
    servers.into_iter().chain(file).collect()
}

fn is_inherited(variable: &str, value: &OsStr) -> bool {
    env::var_os(variable).is_some_and(|inherited| inherited == value)
}

/// Quotes a word for a POSIX shell, if it needs that.
pub(super) fn quote(word: &str) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "_-.,:/".contains(char);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_for_a_shell() {
        let quoted = ["a:9092,b:9092", "[::1]:9092", "it's here", ""].map(quote);
        assert_eq!(quoted, ["a:9092,b:9092", "'[::1]:9092'", r"'it'\''s here'", "''"]);
    }
}
