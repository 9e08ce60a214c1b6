//! Authenticated requests to a REST catalog. It follows no redirect, so a secret reaches only the
//! address that it was given for.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Request, StatusCode, Uri};
use leat_connector_api::{Dialer, Error, Options, Result, Verification};
use leat_http_client::Origin;
use serde_json::Value as Json;
use tokio::time::{Instant, timeout};
use url::form_urlencoded;

const TIMEOUT: Duration = Duration::from_secs(60);
const BODY_BYTES_MAX: usize = 256 << 20;
const MESSAGE_CHARS_MAX: usize = 500;

type Connection = leat_http_client::Connection<Full<Bytes>>;

pub(super) struct Response {
    pub(super) status: StatusCode,
    /// Null unless it is JSON.
    pub(super) body: Json,
}

impl Response {
    /// The body of a success. `action` completes "cannot".
    pub(super) fn into_result(self, action: &str) -> Result<Json> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let cause = self.body["error"]["message"].as_str().or(self.body["error"].as_str()).unwrap_or("no reason");
        let cause = String::from_iter(cause.chars().take(MESSAGE_CHARS_MAX));
        let message = format!("cannot {action}: the catalog responded with {} ({cause})", self.status);
        Err(match self.status.as_u16() {
            400 | 406 | 422 => Error::Fatal(message),
            401 | 403 => Error::Transient(format!("{message}; check 'token' or 'credential', and their permissions")),
            300..=399 | 404 | 405 => Error::Transient(format!("{message}; check 'uri' and 'warehouse'")),
            _ => Error::Transient(message),
        })
    }
}

pub(super) fn origin(url: &str, option: &str) -> Result<Origin> {
    let origin = url.parse::<Uri>().ok().filter(|_| !url.contains(['@', '#'])).and_then(|uri| Origin::of(&uri));
    origin.ok_or_else(|| Error::Fatal(format!("the option '{option}' must be a URL such as https://HOST:PORT/PATH")))
}

/// The servers that the options name.
pub(crate) fn addresses(options: &Options) -> Result<Vec<(String, u16)>> {
    options.require("uri")?;
    let origins = ["uri", "oauth2-server-uri", "s3.endpoint"].map(|key| options.get(key).map(|url| origin(url, key)));
    origins.into_iter().flatten().map(|it| it.map(|origin| (origin.host, origin.port))).collect()
}

pub(super) struct Session<'a> {
    dialer: &'a Dialer,
    options: &'a Options,
    /// Ends with `/v1`.
    base: String,
    /// One that the session has obtained, and when to renew it.
    token: Option<(String, Instant)>,
    idle: Option<(Origin, Connection)>,
}

impl<'a> Session<'a> {
    pub(super) fn new(dialer: &'a Dialer, options: &'a Options) -> Result<Session<'a>> {
        let base = format!("{}/v1", options.require("uri")?.trim_end_matches('/'));
        Ok(Session { dialer, options, base, token: None, idle: None })
    }

    /// A POST if it has a body. `path` follows `/v1/`.
    pub(super) async fn request(&mut self, path: &str, body: Option<&Json>) -> Result<Response> {
        loop {
            self.token.take_if(|(_, renew_at)| *renew_at <= Instant::now());
            let is_token_reused = self.token.is_some();
            let mut request = Request::builder().uri(format!("{}/{path}", self.base));
            if let Some(token) = self.token().await? {
                request = request.header(AUTHORIZATION, format!("Bearer {token}"));
            }
            if self.options.get("s3.access-key-id").is_none() {
                request = request.header("X-Iceberg-Access-Delegation", "vended-credentials");
            }
            if body.is_some() {
                request = request.method("POST").header(CONTENT_TYPE, "application/json");
            }
            let response = self.send(request, body.map(Json::to_string).unwrap_or_default()).await?;
            if !is_token_reused || !matches!(response.status.as_u16(), 401 | 419) {
                return Ok(response);
            }
            self.token = None;
        }
    }

    async fn token(&mut self) -> Result<Option<String>> {
        let (options, credential) = match (self.options, self.options.get("credential"), &self.token) {
            (options, Some(credential), None) => (options, credential),
            (_, Some(_), Some((token, _))) => return Ok(Some(token.clone())),
            (options, None, _) => return Ok(options.get("token").map(str::to_owned)),
        };
        let (client, secret) = credential.split_once(':').map_or((None, credential), |(id, secret)| (Some(id), secret));
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("grant_type", "client_credentials"), ("client_secret", secret)])
            .extend_pairs(client.map(|id| ("client_id", id)))
            .append_pair("scope", options.get("scope").unwrap_or("catalog"))
            .finish();
        let url = options.get("oauth2-server-uri").map_or_else(|| format!("{}/oauth/tokens", self.base), str::to_owned);
        let request = Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let Response { status, body } = self.send(request, form).await?;
        let Some(token) = body["access_token"].as_str() else {
            // The rest of the body could quote the secret.
            let code = body["error"].as_str().filter(|it| it.len() < 40 && !it.contains(secret)).unwrap_or("no token");
            return Err(Error::Transient(format!(
                "the OAuth server responded with {status} ({code}); check 'credential', 'scope' and 'oauth2-server-uri'"
            )));
        };
        let lifetime = Duration::from_secs(body["expires_in"].as_u64().unwrap_or(3600).min(86_400));
        self.token = Some((token.to_owned(), Instant::now() + lifetime * 3 / 4));
        Ok(Some(token.to_owned()))
    }

    /// Repeats a request if the server has closed an idle connection. Commits are conditional, so that is safe.
    async fn send(&mut self, request: hyper::http::request::Builder, body: String) -> Result<Response> {
        let request = request.header(ACCEPT, "application/json").body(Full::new(Bytes::from(body)));
        let request =
            request.map_err(|_| Error::fatal("the token or the catalog's prefix has an invalid character"))?;
        let origin = origin(&request.uri().to_string(), "uri")?;
        loop {
            let idle = self.idle.take().filter(|idle| idle.0 == origin);
            let is_reused = idle.is_some();
            let mut connection = match idle {
                Some((_, connection)) => connection,
                None => self.connect(&origin).await?,
            };
            let exchange = async {
                let (head, body) = connection.send(request.clone()).await?.into_parts();
                Limited::new(body, BODY_BYTES_MAX).collect().await.map(|body| (head.status, body.to_bytes()))
            };
            match timeout(TIMEOUT, exchange).await {
                Ok(Ok((status, body))) => {
                    self.idle = Some((origin, connection));
                    return Ok(Response { status, body: serde_json::from_slice(&body).unwrap_or_default() });
                }
                Ok(Err(_)) if is_reused => {}
                Ok(Err(error)) => return Err(Error::Transient(format!("the request to the catalog failed: {error}"))),
                Err(_) => return Err(Error::Transient(format!("the catalog did not respond within {TIMEOUT:?}"))),
            }
        }
    }

    async fn connect(&self, origin: &Origin) -> Result<Connection> {
        let mut stream = self.dialer.connect(&origin.host, origin.port).await?;
        if origin.is_tls {
            stream = stream.start_tls(&origin.host, Verification::Full, self.options.get("ssl.ca.pem")).await?;
        }
        Ok(Connection::handshake(stream, None).await?)
    }
}
