//! The properties common to all clients: broker addresses and timeouts.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;

use super::Login;
use super::plugin::Plugin;
use super::security::SecurityConfig;
use super::table::{any, plain};

/// Opens a connection to the broker at `host:port`.
pub(crate) type Connector = dyn Fn(&str) -> BoxFuture<'static, std::io::Result<TcpStream>> + Send + Sync;

const fn ms(value: u64) -> Duration {
    Duration::from_millis(value)
}

plain! {
    /// Properties that all clients have.
    pub(crate) struct CommonConfig with security: SecurityConfig, login: Option<Login>, connector: Option<Plugin<Connector>>;

    /// The brokers for the initial connection. One reachable broker is enough to discover the rest.
    "bootstrap.servers", bootstrap_servers: Vec<String> = Vec::new(), |v| !v.is_empty(), "host:port,host:port";
    /// The name that brokers log and apply quotas to.
    "client.id", client_id: String = String::new(), |v| v.len() <= 1024, "a string of at most 1024 bytes";
    /// How long to wait for the response to one request before closing the connection.
    "request.timeout.ms", request_timeout: Duration = ms(30_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// How long an administrative call, retries included, may take.
    "default.api.timeout.ms", default_api_timeout: Duration = ms(60_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// The backoff before the first retry. It doubles with each further retry.
    "retry.backoff.ms", retry_backoff: Duration = ms(100), any, "";
    /// The maximum backoff between retries.
    "retry.backoff.max.ms", retry_backoff_max: Duration = ms(1_000), any, "";
    /// The backoff before reconnecting to a broker. It doubles with each further failure.
    "reconnect.backoff.ms", reconnect_backoff: Duration = ms(50), any, "";
    /// The maximum backoff between connection attempts.
    "reconnect.backoff.max.ms", reconnect_backoff_max: Duration = ms(1_000), any, "";
    /// The timeout for establishing a connection, and again for the broker's first response on it.
    "socket.connection.setup.timeout.ms", connection_setup_timeout: Duration = ms(10_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// A connection unused for this long is closed; brokers close theirs after ten minutes.
    "connections.max.idle.ms", connections_max_idle: Duration = ms(540_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// Metadata of topics and leaders is refreshed after this time, even without an error.
    "metadata.max.age.ms", metadata_max_age: Duration = ms(300_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// The socket send buffer size in bytes. -1 (the default, unlike in Java) lets the kernel grow
    /// it as needed.
    "send.buffer.bytes", send_buffer_bytes: i32 = -1, |v| *v >= -1, "a number of bytes, or -1 for the system's default";
    /// The socket receive buffer size in bytes. -1 lets the kernel grow it as needed.
    "receive.buffer.bytes", receive_buffer_bytes: i32 = -1, |v| *v >= -1, "a number of bytes, or -1 for the system's default";
}

impl CommonConfig {
    /// How long a broker may take for its first response on a connection.
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.connection_setup_timeout.min(self.request_timeout)
    }
}

/// Adds the most commonly used setters of [`CommonConfig`] to a client's config.
macro_rules! common_setters {
    ($name:ident) => {
        impl $name {
            /// The brokers for the initial connection, as `host:port,host:port`. A malformed list
            /// is reported by `build`.
            #[must_use]
            pub fn bootstrap(mut self, servers: impl AsRef<str>) -> Self {
                let servers = servers.as_ref().split(',').map(str::trim);
                self.common.bootstrap_servers = servers.filter(|s| !s.is_empty()).map(str::to_owned).collect();
                self
            }

            /// The name that brokers log and apply quotas to. Kafka's `client.id`.
            #[must_use]
            pub fn client_id(mut self, id: impl Into<String>) -> Self {
                self.common.client_id = id.into();
                self
            }

            /// How long to wait for the response to one request. Kafka's `request.timeout.ms`.
            #[must_use]
            pub fn request_timeout(mut self, timeout: std::time::Duration) -> Self {
                self.common.request_timeout = timeout;
                self
            }

            /// How long a call, its retries included, may take. Kafka's `default.api.timeout.ms`.
            #[must_use]
            pub fn default_api_timeout(mut self, timeout: std::time::Duration) -> Self {
                self.common.default_api_timeout = timeout;
                self
            }

            /// Whether to use TLS and SASL authentication. Kafka's `security.protocol`.
            #[must_use]
            pub fn security_protocol(mut self, protocol: $crate::SecurityProtocol) -> Self {
                self.common.security.protocol = protocol;
                self
            }

            /// Authenticates with these credentials, over TLS unless `security.protocol` is
            /// SASL_PLAINTEXT. Takes precedence over the `sasl.*` properties.
            #[must_use]
            pub fn login(mut self, login: $crate::Login) -> Self {
                let protocol = &mut self.common.security.protocol;
                if !protocol.uses_sasl() {
                    *protocol = $crate::SecurityProtocol::SaslSsl;
                }
                self.common.login = Some(login);
                self
            }

            /// Replaces TCP connections. For the broker's HTTP API; not a stable interface.
            #[doc(hidden)]
            #[must_use]
            pub fn connector(mut self, connector: std::sync::Arc<$crate::config::common::Connector>) -> Self {
                self.common.connector = Some($crate::config::plugin::Plugin(connector));
                self
            }

            /// Loads properties from a file in the format that the Java clients and tools read
            /// (`client.properties`). Such files are shared by many kinds of programs, so an
            /// unknown property is skipped with a warning, unless it looks like a typo.
            ///
            /// # Errors
            /// The file cannot be read, or a value in it is invalid.
            pub fn properties_file(self, path: impl AsRef<std::path::Path>) -> Result<Self, $crate::Error> {
                let known = |key: &str| Self::keys().any(|own| own == key);
                $crate::config::file::apply(self, path.as_ref(), known, |config, key, value| config.set(key, value))
            }
        }
    };
}

pub(super) use common_setters;
