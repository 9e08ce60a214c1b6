//! The settings of a registry client, under Confluent's property names.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leat_http_client::{Origin, Proxy, Route};
use leat_protocol::properties;

use super::SchemaRegistry;
use super::transport::{Server, Transport};
use super::url::Url;
use crate::config::{CommonConfig, Secret, SecurityConfig, suggest};
use crate::net::http::{CleartextPolicy, Endpoint};
use crate::net::{Backoff, ConnectionSecurity};
use crate::{AdminConfig, Error, Login, SecurityProtocol};

/// The prefix that Confluent's serializers accept before each property.
const PREFIX: &str = "schema.registry.";

const KEYS: [&str; 9] = [
    "url",
    "basic.auth.user.info",
    "basic.auth.credentials.source",
    "bearer.auth.token",
    "bearer.auth.credentials.source",
    "allow.cleartext.credentials",
    "proxy.url",
    "max.retries",
    "request.timeout.ms",
];

/// Builds a [`SchemaRegistry`]. Each property can also have the prefix `schema.registry.`.
///
/// | Property | Meaning |
/// |---|---|
/// | `url` | comma-separated URLs of one registry, which are tried in turn; `https` selects TLS |
/// | `basic.auth.user.info` | `USER:PASSWORD`; a URL can also have its own |
/// | `bearer.auth.token` | a token; [`Login::token`] fetches one for each request |
/// | `ssl.*` | as for the other clients |
/// | `allow.cleartext.credentials` | whether credentials may go to another machine without TLS; `false` |
/// | `proxy.url` | `http://[USER:PASSWORD@]HOST:PORT`, for each `url` except loopback; `HTTP_PROXY` is not read |
/// | `request.timeout.ms` | the limit of one attempt, including its connection; 30000 |
/// | `max.retries` | how often all URLs are tried again after transient errors; 3 |
#[derive(Debug, Clone)]
pub struct RegistryConfig {
    location: Location,
    common: CommonConfig,
    allows_cleartext: bool,
    proxy: Option<Proxy>,
    retries_max: u32,
}

#[derive(Debug, Clone)]
enum Location {
    Urls(Secret),
    /// A Leat broker, with the security settings of its cluster.
    Broker(Endpoint),
}

impl Default for RegistryConfig {
    fn default() -> Self {
        let location = Location::Urls(Secret::default());
        RegistryConfig {
            location,
            common: CommonConfig::default(),
            allows_cleartext: false,
            proxy: None,
            retries_max: 3,
        }
    }
}

impl RegistryConfig {
    pub(crate) fn for_broker(endpoint: Endpoint) -> Self {
        RegistryConfig { location: Location::Broker(endpoint), ..Self::default() }
    }

    /// The URLs of the registry, separated by commas.
    #[must_use]
    pub fn url(mut self, urls: impl Into<String>) -> Self {
        self.location = Location::Urls(urls.into().into());
        self
    }

    /// Authenticates with these credentials: a password as Basic, and a token as Bearer.
    #[must_use]
    pub fn login(mut self, login: Login) -> Self {
        self.common.login = Some(login);
        self
    }

    /// The limit of one attempt.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.common.request_timeout = timeout;
        self
    }

    /// Uses the certificates and credentials that `config` has for Kafka connections. Leat's own
    /// registry accepts them.
    ///
    /// # Errors
    /// The SASL properties are incomplete.
    pub fn secured(mut self, config: &AdminConfig) -> Result<Self, Error> {
        self.common.login = ConnectionSecurity::new(&config.common)?.login.as_deref().cloned();
        self.common.security = config.common.security.clone();
        self.common.bootstrap_servers.clone_from(&config.common.bootstrap_servers);
        Ok(self)
    }

    /// Sets a property by name.
    ///
    /// # Errors
    /// The key is unknown, or the value is invalid.
    pub fn set(mut self, key: &str, value: impl AsRef<str>) -> Result<Self, Error> {
        let (name, value) = (key.strip_prefix(PREFIX).unwrap_or(key), value.as_ref().trim());
        let invalid = |expected| Error::invalid_value(key, value, expected);
        let unknown = || Error::unknown_key(key, suggest::nearest(name, keys()));
        match name {
            "url" => return Ok(self.url(value)),
            "basic.auth.user.info" => {
                let malformed = || Error::Config(format!("{key} is invalid: it must be USER:PASSWORD"));
                let (user, password) = value.split_once(':').ok_or_else(malformed)?;
                return Ok(self.login(Login::plain(user, password)));
            }
            "bearer.auth.token" => {
                let token = Secret::from(value.to_owned());
                let fetch = move || std::future::ready(Ok::<_, Error>(token.reveal().to_owned()));
                return Ok(self.login(Login::token(fetch)));
            }
            // The source follows from the properties that are set.
            "basic.auth.credentials.source" if ["USER_INFO", "URL"].contains(&value) => {}
            "basic.auth.credentials.source" => return Err(invalid("USER_INFO or URL")),
            "bearer.auth.credentials.source" if value == "STATIC_TOKEN" => {}
            "bearer.auth.credentials.source" => return Err(invalid("STATIC_TOKEN")),
            "allow.cleartext.credentials" => {
                self.allows_cleartext = value.parse().map_err(|_| invalid("true or false"))?;
            }
            "proxy.url" => {
                let proxy = (!value.is_empty()).then(|| Proxy::parse(value, None)).transpose();
                self.proxy = proxy.map_err(|error| Error::Config(format!("{key} is invalid: {error}")))?;
            }
            "max.retries" => self.retries_max = value.parse().map_err(|_| invalid("a whole number of at least 0"))?,
            _ if is_known(name) => self.common.put(name, value).map_err(|error| error.unwrap_or_else(unknown))?,
            _ => return Err(unknown()),
        }
        Ok(self)
    }

    /// Loads properties from a file. Those of other clients, such as `sasl.*`, are skipped. If the
    /// file has `bootstrap.servers`, so is `ssl.*` without the prefix, which is meant for brokers.
    ///
    /// # Errors
    /// The file cannot be read, or a property is invalid or looks like a typo.
    pub fn properties_file(mut self, path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let in_file = |error: &dyn std::fmt::Display| Error::Config(format!("{}: {error}", path.display()));
        let text = std::fs::read_to_string(path).map_err(|error| in_file(&error))?;
        let properties: Vec<(String, String)> = properties::read(&text).into_iter().collect();
        let is_shared = properties.iter().any(|(key, _)| key == "bootstrap.servers");
        for (key, value) in &properties {
            let name = key.strip_prefix(PREFIX).unwrap_or(key);
            let is_for_brokers = is_shared && key.starts_with("ssl.");
            if !is_for_brokers && suggest::likely_typo(name, keys()).is_some() {
                self = self.set(key, value).map_err(|error| in_file(&error))?;
            }
        }
        Ok(self)
    }

    /// Creates the client, which connects when it is first used.
    ///
    /// # Errors
    /// A URL is invalid, or a file that a property refers to cannot be read.
    pub fn build(self) -> Result<SchemaRegistry, Error> {
        let servers = match &self.location {
            Location::Broker(endpoint) => {
                let mut endpoint = endpoint.clone();
                endpoint.security.login = self.common.login.clone().map(Arc::new).or(endpoint.security.login);
                vec![Server { host: endpoint.address.clone(), base_path: String::new(), endpoint }]
            }
            Location::Urls(urls) if urls.is_empty() => {
                return Err(Error::Config("schema.registry.url is missing".to_owned()));
            }
            Location::Urls(urls) => {
                urls.reveal().split(',').map(|url| self.server(Url::parse(url.trim())?)).collect::<Result<_, _>>()?
            }
        };
        let backoff = Backoff::new(self.common.retry_backoff, self.common.retry_backoff_max);
        let transport = Transport::new(servers, self.common.request_timeout, self.retries_max, backoff);
        Ok(SchemaRegistry { transport: Arc::new(transport), cache: Arc::default() })
    }

    /// Opens connections with this function, which gets `host:port`.
    #[doc(hidden)]
    #[must_use]
    pub fn connector(mut self, connector: Arc<crate::config::common::Connector>) -> Self {
        self.common.connector = Some(crate::config::plugin::Plugin(connector));
        self
    }

    fn server(&self, url: Url) -> Result<Server, Error> {
        let mut common = self.common.clone();
        common.security.protocol = if url.uses_tls { SecurityProtocol::Ssl } else { SecurityProtocol::Plaintext };
        let mut security = ConnectionSecurity::new(&common)?;
        security.login = url.login.or(common.login).map(Arc::new);
        let cleartext = match self.allows_cleartext {
            true => CleartextPolicy::Allow,
            false => CleartextPolicy::Refuse("Use an https URL, or set allow.cleartext.credentials = true"),
        };
        let bootstrap_servers = common.bootstrap_servers;
        let uri = format!("{}://{}", if url.uses_tls { "https" } else { "http" }, url.address).parse().ok();
        let route = uri.as_ref().and_then(Origin::of).map(|origin| Route::new(origin, self.proxy.as_ref()));
        let proxy_route = route.filter(Route::is_proxied).map(Box::new);
        let endpoint = Endpoint {
            address: url.address,
            security,
            server_name: None,
            bootstrap_servers,
            cleartext,
            proxy_route,
            connector: common.connector,
        };
        Ok(Server { endpoint, host: url.host, base_path: url.base_path })
    }
}

fn keys() -> impl Iterator<Item = &'static str> {
    KEYS.into_iter().chain(SecurityConfig::own_keys().iter().copied().filter(|key| key.starts_with("ssl.")))
}

fn is_known(name: &str) -> bool {
    keys().any(|key| key == name)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::schema_registry::Deleted;

    #[tokio::test]
    async fn a_proxy_gets_requests_but_no_cleartext_credentials() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy_url = format!("http://{}", listener.local_addr().unwrap());
        let config = RegistryConfig::default().url("http://registry.invalid:8081").set("proxy.url", proxy_url).unwrap();
        let proxy = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(char::from(stream.read_u8().await.unwrap()));
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n[\"a\"]").await.unwrap();
            head
        });
        let with_password = config.clone().login(Login::plain("ann", "secret")).build().unwrap();
        assert_eq!(with_password.subjects(Deleted::Exclude).await.unwrap_err().kind(), crate::ErrorKind::Denied);
        assert_eq!(config.build().unwrap().subjects(Deleted::Exclude).await.unwrap(), ["a"]);
        assert!(proxy.await.unwrap().starts_with("GET http://registry.invalid:8081/subjects"));
    }
}
