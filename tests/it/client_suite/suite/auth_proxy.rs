//! A proxy that adds TLS and SASL in front of a single broker. It rewrites Metadata responses to
//! advertise itself as the broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, Bytes};
use leat_client::ErrorCode;
use leat_protocol::header::{RequestHeader, ResponseHeader, encode_response};
use leat_protocol::messages::api_versions::ApiVersion;
use leat_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use leat_protocol::wire::Reader;
use leat_protocol::{ApiKey, Message as _};
use leat_security::authority::{CertificateAuthority, Validity};
use leat_security::scram::{self, Credential, Mechanism, Server};
use leat_security::{plain, tls};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::proxy::{bytes, frame, redirected};

/// The only valid user and token.
pub(crate) const USER: &str = "ann";
pub(crate) const PASSWORD: &str = "correct horse";
pub(crate) const TOKEN: &str = "a.good.token";

#[derive(Debug)]
pub(crate) struct AuthProxy {
    pub(crate) address: String,
    /// The CA certificate that clients must trust, as PEM.
    pub(crate) ca: String,
    /// Lifetime of an authenticated session.
    lifetime: Duration,
    pub(crate) connection_counter: AtomicU64,
    pub(crate) authentications: AtomicU64,
}

/// Starts a proxy in front of `upstream`.
pub(crate) async fn start(upstream: &str, lifetime: Duration) -> Arc<AuthProxy> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let validity = Validity { from: now - Duration::from_secs(3600), lifetime: Duration::from_secs(7200) };
    let ca = CertificateAuthority::new("test", validity).unwrap();
    let issued = ca.issue("gate", &["127.0.0.1"], validity).unwrap();
    let keys = [("ssl.keystore.key", issued.key.as_str()), ("ssl.keystore.certificate.chain", &issued.certificate)];
    let find = |key: &str| keys.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
    let acceptor = TlsAcceptor::from(tls::Settings::new(find).unwrap().load().unwrap().server().unwrap());
    let proxy = Arc::new(AuthProxy {
        address: listener.local_addr().unwrap().to_string(),
        ca: ca.certificate().to_owned(),
        lifetime,
        connection_counter: AtomicU64::new(0),
        authentications: AtomicU64::new(0),
    });
    let (upstream, all) = (upstream.to_owned(), proxy.clone());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (proxy, acceptor) = (all.clone(), acceptor.clone());
            let Ok(server) = TcpStream::connect(&upstream).await else { continue };
            tokio::spawn(async move {
                if let Ok(client) = acceptor.accept(client).await {
                    proxy.connection_counter.fetch_add(1, Ordering::Relaxed);
                    _ = proxy.serve(client, server).await;
                }
            });
        }
    });
    proxy
}

/// Authentication state of a connection.
enum AuthState {
    None,
    MechanismSelected(String),
    Challenged(Server),
    Authenticated,
}

impl AuthProxy {
    /// Forwards requests one at a time. Like Kafka, it closes the connection on any other request
    /// before or during authentication. Sessions do not expire, because on a busy machine a
    /// request can be late; the client's simulation tests expiry.
    async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        mut client: S,
        mut server: TcpStream,
    ) -> std::io::Result<()> {
        let mut state = AuthState::None;
        loop {
            let request = frame(&mut client).await?;
            let mut reader = Reader::new(request.slice(4..));
            let header = RequestHeader::decode(&mut reader).unwrap();
            let (version, id) = (header.api_version, header.correlation_id);
            let reply = match ApiKey::from_i16(header.api_key) {
                Some(api @ ApiKey::SaslHandshake) => {
                    let mechanism = SaslHandshakeRequest::decode(&mut reader, version).unwrap().mechanism;
                    state = AuthState::MechanismSelected(mechanism.to_string());
                    let response = SaslHandshakeResponse { error_code: ErrorCode::NONE, mechanisms: Vec::new() };
                    bytes(encode_response(api, version, id, &response).unwrap())
                }
                Some(api @ ApiKey::SaslAuthenticate) => {
                    let message = SaslAuthenticateRequest::decode(&mut reader, version).unwrap().auth_bytes;
                    let response = self.authenticate(&mut state, &message);
                    bytes(encode_response(api, version, id, &response).unwrap())
                }
                Some(ApiKey::ApiVersions) => {
                    server.write_all(&request).await?;
                    with_sasl_apis(&frame(&mut server).await?, version, id)
                }
                api => {
                    if !matches!(state, AuthState::Authenticated) {
                        return Ok(());
                    }
                    server.write_all(&request).await?;
                    let reply = frame(&mut server).await?;
                    let is_metadata = api == Some(ApiKey::Metadata);
                    let port = self.address.rsplit_once(':').unwrap().1.parse().unwrap();
                    if is_metadata { redirected(&reply, version, id, port) } else { reply }
                }
            };
            client.write_all(&reply).await?;
            client.flush().await?;
        }
    }

    fn authenticate(&self, login: &mut AuthState, message: &[u8]) -> SaslAuthenticateResponse {
        let rejected = SaslAuthenticateResponse {
            error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
            error_message: Some("wrong credentials".into()),
            ..Default::default()
        };
        let reply = match std::mem::replace(login, AuthState::None) {
            AuthState::MechanismSelected(name) if name == "PLAIN" => plain::Credentials::from_message(message)
                .is_ok_and(|login| login.user == USER && *login.password == PASSWORD)
                .then(Vec::new),
            AuthState::MechanismSelected(name) if name == "OAUTHBEARER" => {
                (message == format!("n,,\u{1}auth=Bearer {TOKEN}\u{1}\u{1}").as_bytes()).then(Vec::new)
            }
            AuthState::MechanismSelected(name) => {
                let mechanism: Mechanism = name.parse().unwrap();
                let (mut server, user) = Server::read_first(message).unwrap();
                assert_eq!(user.name, USER);
                let challenge =
                    server.challenge(Credential::new(mechanism, PASSWORD, b"salt", 4096), &scram::nonce([7; 24]));
                *login = AuthState::Challenged(server);
                return SaslAuthenticateResponse { auth_bytes: Bytes::from(challenge), ..Default::default() };
            }
            AuthState::Challenged(server) => server.finish(message).ok(),
            AuthState::None | AuthState::Authenticated => None,
        };
        let Some(reply) = reply else { return rejected };
        self.authentications.fetch_add(1, Ordering::Relaxed);
        *login = AuthState::Authenticated;
        SaslAuthenticateResponse {
            auth_bytes: Bytes::from(reply),
            session_lifetime_ms: self.lifetime.as_millis() as i64,
            ..Default::default()
        }
    }
}

/// Adds the SASL APIs to an ApiVersions response.
fn with_sasl_apis(frame: &Bytes, version: i16, id: i32) -> Bytes {
    if (&frame[8..10]).get_i16() != 0 {
        return frame.clone();
    }
    let mut reader = Reader::new(frame.slice(4..));
    ResponseHeader::decode(&mut reader, ApiKey::ApiVersions, version).unwrap();
    let mut response = ApiVersionsResponse::decode(&mut reader, version).unwrap();
    for api in [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate] {
        let range = api.versions();
        response.api_keys.retain(|row| row.api_key != api as i16);
        let row = ApiVersion { api_key: api as i16, min_version: range.min, max_version: range.max };
        response.api_keys.push(row);
    }
    bytes(encode_response(ApiKey::ApiVersions, version, id, &response).unwrap())
}
