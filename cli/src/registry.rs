//! Selects the schema registry of a command: the cluster's own, or another one by its URL.
//!
//! The cluster's credentials go only to its own registry.

use std::path::{Path, PathBuf};
use std::time::Duration;

use leat_client::schema_registry::SchemaRegistry;

use crate::session::{Clients, Connection};
use crate::sql_address;
use crate::terminal::error::Result;

/// Options of each command that uses a schema registry.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct RegistryOptions {
    /// A broker's HTTP address, for its schema registry. By default it is discovered through
    /// --bootstrap-server
    #[arg(long, value_name = "HOST:PORT", env = "LEAT_HTTP")]
    pub(crate) http: Option<String>,

    /// Use this schema registry instead of the cluster's. It does not get the cluster's credentials
    #[arg(long, value_name = "URL,...", env = "LEAT_REGISTRY", hide_env_values = true)]
    pub(crate) registry: Option<String>,

    /// Read the properties of that registry from this file: schema.registry.url,
    /// basic.auth.user.info, bearer.auth.token, proxy.url, ssl.*
    #[arg(long, value_name = "FILE", env = "LEAT_REGISTRY_CONFIG")]
    pub(crate) registry_config: Option<PathBuf>,
}

impl RegistryOptions {
    pub(crate) async fn connect<C: Clients>(&self, connection: &Connection<C>) -> Result<SchemaRegistry> {
        let timeout = connection.request_timeout();
        if self.registry.is_some() || self.registry_config.is_some() {
            return external(self.registry.as_deref(), self.registry_config.as_deref(), timeout);
        }
        let session = sql_address::open(connection, self.http.as_deref(), "the schema registry").await?;
        session.wait_until_started(timeout).await?;
        Ok(session.schema_registry().request_timeout(timeout).build()?)
    }
}

/// A registry whose only settings are its URLs and its own properties file.
pub(crate) fn external(urls: Option<&str>, file: Option<&Path>, timeout: Duration) -> Result<SchemaRegistry> {
    let mut config = SchemaRegistry::builder().request_timeout(timeout);
    if let Some(path) = file {
        config = config.properties_file(path)?;
    }
    if let Some(urls) = urls {
        config = config.url(urls);
    }
    Ok(config.build()?)
}
