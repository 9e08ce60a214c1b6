//! The options that locate a database. An error never quotes the URL, which can contain a password.

use leat_connector_api::{Error, Options, Result, Verification};
use percent_encoding::percent_decode_str;

const DEFAULT_PORT: u16 = 5432;

/// The keys of [`Config`] and of a table's name, followed by the arguments.
macro_rules! option_keys {
    ($($key:literal),* $(,)?) => {
        &[
            "url", "hostname", "port", "database-name", "username", "password", "sslmode", "ssl.ca.pem",
            "schema-name", "table-name", $($key),*
        ]
    };
}
pub(crate) use option_keys;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SslMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

#[derive(PartialEq, Eq)]
pub(crate) struct Config {
    pub(super) hosts: Vec<(String, u16)>,
    pub(crate) database: String,
    pub(crate) user: String,
    pub(super) password: Option<String>,
    /// For a table name without one.
    pub(crate) schema: Option<String>,
    pub(super) application: String,
    pub(super) ssl_mode: SslMode,
    pub(super) ca_pem: Option<String>,
}

impl Config {
    /// The hosts, and the other parts of the URL as options.
    pub(crate) fn locate(options: &Options) -> Result<(Vec<(String, u16)>, Options)> {
        match (options.get("url"), options.get("hostname"), options.get("port")) {
            (Some(url), None, None) => parse_url(url.trim()),
            (None, Some(host), _) => {
                let port = options.parse("port", "a port number")?.unwrap_or(DEFAULT_PORT);
                Ok((vec![(host.to_owned(), port)], Options::default()))
            }
            _ => Err(Error::fatal("set either 'url'='postgresql://host:port/database', or 'hostname' and 'port'")),
        }
    }

    /// An option overrides its counterpart in the URL.
    pub(crate) fn parse(options: &Options) -> Result<Config> {
        let (hosts, mut merged) = Config::locate(options)?;
        merged.0.extend(options.0.clone());
        if let Some((key, _)) = merged.0.iter().find(|(_, value)| value.contains('\0')) {
            return Err(Error::Fatal(format!("the option '{key}' cannot contain a zero byte")));
        }
        let get = |key: &str| merged.get(key).filter(|value| !value.is_empty()).map(str::to_owned);
        let (user, ca_pem) = (merged.require("username")?.to_owned(), get("ssl.ca.pem"));
        let ssl_mode = match (get("sslmode").map(|mode| mode.to_ascii_lowercase()).as_deref(), ca_pem.is_some()) {
            (Some("disable"), _) => SslMode::Disable,
            (None | Some("allow" | "prefer"), false) => SslMode::Prefer,
            (Some("require"), false) => SslMode::Require,
            (Some("allow" | "prefer" | "require" | "verify-ca"), true) => SslMode::VerifyCa,
            (None | Some("verify-full"), _) => SslMode::VerifyFull,
            // Anyone can get some certificate from a public authority.
            (Some("verify-ca"), false) => {
                return Err(Error::fatal("'sslmode'='verify-ca' needs the option 'ssl.ca.pem'"));
            }
            _ => return Err(Error::fatal("'sslmode' must be disable, prefer, require, verify-ca or verify-full")),
        };
        Ok(Config {
            hosts,
            database: get("database-name").unwrap_or_else(|| user.clone()),
            user,
            password: get("password"),
            schema: get("schema-name"),
            application: get("application_name").unwrap_or_else(|| "leat".to_owned()),
            ssl_mode,
            ca_pem,
        })
    }

    /// `None` without TLS.
    pub(super) fn verification(&self) -> Option<Verification> {
        match self.ssl_mode {
            SslMode::Disable => None,
            SslMode::Prefer | SslMode::Require => Some(Verification::None),
            SslMode::VerifyCa => Some(Verification::Authority),
            SslMode::VerifyFull => Some(Verification::Full),
        }
    }
}

/// The hosts of a URL, and its other parts as options.
fn parse_url(url: &str) -> Result<(Vec<(String, u16)>, Options)> {
    let (scheme, rest) = url.strip_prefix("jdbc:").unwrap_or(url).split_once(':').ok_or_else(invalid_url)?;
    if !matches!(scheme, "postgresql" | "postgres") {
        let is_scheme = url.starts_with("jdbc:") || rest.starts_with("//");
        let remedy = "write to a topic, and use Kafka Connect for other databases";
        let message = format!("'url' names {scheme}, but only PostgreSQL is supported; {remedy}");
        return Err(if is_scheme { Error::Fatal(message) } else { invalid_url() });
    }
    let (rest, query) = split(rest.strip_prefix("//").ok_or_else(invalid_url)?, '?');
    let (authority, database) = split(rest, '/');
    let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let hosts = hosts.split(',').map(parse_host).collect::<Option<Vec<_>>>();
    let hosts = hosts.filter(|_| !database.contains('@')).ok_or_else(invalid_url)?;
    let (user, password) = split(credentials, ':');
    let mut parts = vec![("username", user), ("password", password), ("database-name", database)];
    for (name, value) in query.split('&').filter(|pair| !pair.is_empty()).map(|pair| split(pair, '=')) {
        match (&*name.to_ascii_lowercase().replace('_', ""), value) {
            ("user", _) => parts.push(("username", value)),
            ("password", _) => parts.push(("password", value)),
            ("dbname", _) => parts.push(("database-name", value)),
            ("currentschema", _) => parts.push(("schema-name", value)),
            ("applicationname", _) => parts.push(("application_name", value)),
            ("sslmode", _) => parts.push(("sslmode", value)),
            ("ssl", "" | "true") => parts.insert(0, ("sslmode", "verify-full")),
            // These tune other drivers, or request what this one does anyway.
            ("ssl", "false") | ("channelbinding", "disable" | "prefer") => {}
            ("rewritebatchedinserts" | "stringtype" | "preparethreshold" | "tcpkeepalive", _) => {}
            ("connecttimeout" | "sockettimeout" | "targetsessionattrs" | "targetservertype", _) => {}
            ("sslrootcert", _) => {
                return Err(Error::fatal("'url' cannot name a file; put the text of sslrootcert in 'ssl.ca.pem'"));
            }
            (known, _) if !value.is_empty() && known.bytes().all(|byte| byte.is_ascii_alphabetic()) => {
                return Err(Error::Fatal(format!("the parameter {name} of 'url' is not supported; remove it")));
            }
            _ => return Err(invalid_url()),
        }
    }
    let mut options = Options::default();
    for (key, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
        options.0.insert(key.to_owned(), percent_decode_str(value).decode_utf8().map_err(|_| invalid_url())?.into());
    }
    Ok((hosts, options))
}

fn parse_host(address: &str) -> Option<(String, u16)> {
    let (host, port) = match address.strip_prefix('[') {
        Some(rest) => rest.split_once("]:").or_else(|| Some((rest.strip_suffix(']')?, "")))?,
        None => split(address, ':'),
    };
    let port = if port.is_empty() { DEFAULT_PORT } else { port.parse().ok()? };
    (!host.is_empty()).then(|| (host.to_owned(), port))
}

fn split(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

fn invalid_url() -> Error {
    Error::fatal("'url' must have the form postgresql://host:port/database, with special characters percent-encoded")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Config> {
        Config::parse(&Options([("url".to_owned(), url.to_owned())].into()))
    }

    #[test]
    fn a_url_has_credentials_hosts_and_parameters() {
        let config = parse("jdbc:postgresql://ann:a%2Fb@one,[::1]:6432/shop?sslmode=require&ssl=true").unwrap();
        assert_eq!(config.hosts, [("one".to_owned(), 5432), ("::1".to_owned(), 6432)]);
        assert_eq!((&*config.user, config.password.as_deref(), &*config.database), ("ann", Some("a/b"), "shop"));
        assert_eq!(config.ssl_mode, SslMode::Require);
    }

    #[test]
    fn the_error_of_an_invalid_url_has_no_password() {
        for rest in ["u:hunter/2@h/d", "u:1/hunter@h/d", "u:1?hunter@h/d", "u:hunter%00@h", "u@h?password=a&hunter"] {
            let error = parse(&format!("postgres://{rest}")).err().unwrap();
            assert!(!error.to_string().contains("hunter"), "{error}");
        }
    }
}
