//! Establishes a connection: TCP, TLS if configured, ApiVersions (falling back to v0 if the broker
//! supports nothing newer, KIP-511), then SASL authentication.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use leat_protocol::header::{self, RequestHeader, ResponseHeader};
use leat_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, Message as _};
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{ApiKey, ErrorCode, Str};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::frames::FrameReader;
use super::transport::{ReadHalf, WriteHalf};
use super::{Connection, ConnectionSecurity, Versions, sasl};
use crate::Error;
use crate::config::CommonConfig;

/// Connects to `host:port` within `socket.connection.setup.timeout.ms` and `request.timeout.ms`.
///
/// The future is boxed because the TLS handshake's state would enlarge the future of every request.
pub(crate) fn dial<'a>(
    address: &'a str,
    config: &'a CommonConfig,
    security: &'a ConnectionSecurity,
) -> BoxFuture<'a, Result<Arc<Connection>, Error>> {
    Box::pin(establish(address, config, security))
}

async fn establish(
    address: &str,
    config: &CommonConfig,
    security: &ConnectionSecurity,
) -> Result<Arc<Connection>, Error> {
    let connection_error = |reason: String| Error::Connection { address: address.to_owned(), reason };
    let connected = async {
        #[cfg(test)]
        if let Some(simulation) = crate::simulation::Simulation::current() {
            return simulation.connect(address).await.map_err(|error| connection_error(error.to_string()));
        }
        let stream = connect(address, config).await.map_err(|error| connection_error(error.to_string()))?;
        security.wrap_stream(stream, address).await
    };
    let (reader, writer) = timeout(config.connection_setup_timeout, connected)
        .await
        .map_err(|_| connection_error("no connection within socket.connection.setup.timeout.ms".to_owned()))??;
    let mut handshake =
        Handshake { reader, writer, frames: FrameReader::default(), address, client_id: client_id(config) };
    // The kernel of a paused broker still accepts connections.
    let versions = timeout(config.handshake_timeout(), handshake.versions()).await.map_err(|_| {
        let key = if config.handshake_timeout() < config.request_timeout {
            "socket.connection.setup.timeout.ms"
        } else {
            "request.timeout.ms"
        };
        connection_error(format!("no response to ApiVersions within {key}"))
    })??;
    let Handshake { reader, writer, frames, client_id, .. } = handshake;
    let idle_max = config.connections_max_idle;
    let connection = Connection::start((reader, writer), frames, address.into(), versions, client_id, idle_max);
    if let Some(login) = &security.login {
        let mut close_guard = CloseGuard(Some(&connection));
        sasl::authenticate(&connection, login.clone(), config.request_timeout).await?;
        close_guard.0 = None;
    }
    tracing::debug!(address, "connected");
    Ok(connection)
}

/// Closes the connection if authentication fails or the attempt is cancelled.
struct CloseGuard<'a>(Option<&'a Connection>);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.0 {
            connection.close();
        }
    }
}

fn client_id(config: &CommonConfig) -> Option<Str> {
    let id = config.client_id.as_str();
    Some(if id.is_empty() { Str::from_static("leat") } else { Str::from(id) })
}

async fn connect(address: &str, config: &CommonConfig) -> std::io::Result<TcpStream> {
    if let Some(connector) = &config.connector {
        return connector(address).await;
    }
    let stream = connect_tcp(address, config).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn connect_tcp(address: &str, config: &CommonConfig) -> std::io::Result<TcpStream> {
    if config.send_buffer_bytes < 0 && config.receive_buffer_bytes < 0 {
        return TcpStream::connect(address).await;
    }
    let mut last_error = std::io::Error::new(std::io::ErrorKind::NotFound, "the host name resolves to no address");
    for resolved in tokio::net::lookup_host(address).await? {
        let socket = if resolved.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Ok(bytes) = u32::try_from(config.send_buffer_bytes) {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Ok(bytes) = u32::try_from(config.receive_buffer_bytes) {
            socket.set_recv_buffer_size(bytes)?;
        }
        match socket.connect(resolved).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// The Kafka feature that selects the transaction protocol.
const TRANSACTION_VERSION_FEATURE: &str = "transaction.version";

struct Handshake<'a> {
    reader: ReadHalf,
    writer: WriteHalf,
    frames: FrameReader,
    address: &'a str,
    client_id: Option<Str>,
}

impl Handshake<'_> {
    /// Sends ApiVersions in the client's highest version. A broker that does not support it
    /// responds with UNSUPPORTED_VERSION (35) in v0, along with its own range, and the request is
    /// repeated in a lower version.
    async fn versions(&mut self) -> Result<Versions, Error> {
        let client_max = ApiKey::ApiVersions.versions().max;
        let (first_code, mut versions) = self.request_versions(client_max).await?;
        let mut code = first_code;
        if code == ErrorCode::UNSUPPORTED_VERSION {
            let broker_max =
                versions.range(ApiKey::ApiVersions).map_or(0, |(_, broker_max)| broker_max.clamp(0, client_max - 1));
            (code, versions) = self.request_versions(broker_max).await?;
            if code == ErrorCode::UNSUPPORTED_VERSION && broker_max > 0 {
                (code, versions) = self.request_versions(0).await?;
            }
        }
        Error::check(code, None, || format!("ApiVersions of broker {}", self.address))?;
        Ok(versions)
    }

    async fn request_versions(&mut self, version: i16) -> Result<(ErrorCode, Versions), Error> {
        let corrupt =
            |error| Error::corrupt(format!("ApiVersions v{version} response from broker {}", self.address), error);
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static("leat"),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..ApiVersionsRequest::default()
        };
        let header = RequestHeader {
            api_key: ApiKey::ApiVersions as i16,
            api_version: version,
            correlation_id: 0,
            client_id: self.client_id.clone(),
        };
        let parts = header::encode_request(&header, &request).map_err(corrupt)?;
        let connection_error = |reason: String| Error::Connection { address: self.address.to_owned(), reason };
        for part in parts {
            if let Part::Bytes(bytes) = part {
                self.writer.write_all(&bytes).await.map_err(|error| connection_error(error.to_string()))?;
            }
        }
        self.writer.flush().await.map_err(|error| connection_error(error.to_string()))?;
        let frame = self.frames.next(&mut self.reader, self.address).await?;
        let frame =
            frame.ok_or_else(|| connection_error("closed the connection during the ApiVersions request".to_owned()))?;

        let mut reader = Reader::new(frame.clone());
        ResponseHeader::decode(&mut reader, ApiKey::ApiVersions, version).map_err(corrupt)?;
        // The error code comes first in every version. With UNSUPPORTED_VERSION, the rest of the
        // response is encoded as v0.
        let is_unsupported = frame.get(4..6) == Some(&ErrorCode::UNSUPPORTED_VERSION.0.to_be_bytes()[..]);
        let response_version = if is_unsupported { 0 } else { version };
        let response = ApiVersionsResponse::decode(&mut reader, response_version).map_err(corrupt)?;
        let ranges = response.api_keys.iter().map(|entry| (entry.api_key, entry.min_version, entry.max_version));
        let mut versions = Versions::new(ranges);
        let is_transaction_v2 =
            |entry: &FinalizedFeatureKey| entry.name == TRANSACTION_VERSION_FEATURE && entry.max_version_level >= 2;
        versions.has_transaction_v2 = response.finalized_features.iter().any(is_transaction_v2);
        Ok((response.error_code, versions))
    }
}
