//! Finds a broker's HTTP address, for SQL and the schema registry.

use leat_client::sql::{DiscoveryError, Sql};
use tokio::net::TcpStream;

use crate::probe;
use crate::session::{Clients, Connection};
use crate::terminal::error::{Error, Result};

/// A broker's default HTTP address.
const DEFAULT_HTTP_ADDRESS: &str = "127.0.0.1:9644";

/// Opens a session on the given, the default or the first reachable broker's HTTP address.
/// `service` is what needs it.
pub(crate) async fn open<C: Clients>(connection: &Connection<C>, http: Option<&str>, service: &str) -> Result<Sql> {
    if let Some(address) = http {
        probe::wait_for_port(address, connection.timeout).await;
        return connection.sql(address.to_owned());
    }
    if connection.is_default() && TcpStream::connect(DEFAULT_HTTP_ADDRESS).await.is_ok() {
        return connection.sql(DEFAULT_HTTP_ADDRESS.to_owned());
    }
    let discovered = Sql::discover(&connection.admin().await?, &connection.admin_config()?).await;
    discovered.map_err(|error| {
        let message = format!("{service} needs a broker's HTTP address, but none was found: {error}");
        match error {
            DiscoveryError::Client(error) => error.into(),
            // A retry does not help against a denial.
            DiscoveryError::Denied { .. } => Error::Failed(format!(
                "{message}. Ask for a permission on a topic, or pass its HTTP address with --http"
            )),
            DiscoveryError::EphemeralPort { .. } => {
                Error::Unavailable(format!("{message}. Pass the address that it printed after http= with --http"))
            }
            _ => Error::Unavailable(message),
        }
    })
}
