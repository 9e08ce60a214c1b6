//! TLS between brokers. Each side authenticates the other by its certificate: it must be signed by
//! a trusted certificate authority, its subject must be a broker's, and the server's must match the
//! requested host.
//!
//! While a plaintext cluster migrates to TLS, brokers with and without TLS interoperate
//! (`leat.peer.plaintext`). The first byte of a connection distinguishes them: no valid plaintext
//! handshake starts with the same byte as a TLS handshake.

use std::fmt;
use std::io;
use std::sync::Arc;

use leat_security::certificate::CertificateInfo;
use leat_security::rustls::CommonState;
use leat_security::rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::socket::{MovableStream, Socket};
use crate::listeners::{Certificate, InterBrokerTls};

/// The first byte of a TLS handshake record. As a size prefix, it would exceed the limit for a
/// first frame.
const TLS_HANDSHAKE_BYTE: u8 = 22;

/// This node's inter-broker encryption; plaintext if TLS is not configured.
#[derive(Clone, Default)]
pub struct Encryption(Option<Arc<InterBrokerTls>>);

impl Encryption {
    pub fn new(tls: Option<Arc<InterBrokerTls>>) -> Encryption {
        Encryption(tls)
    }

    /// The certificate in use.
    pub fn certificate(&self) -> Option<&Certificate> {
        self.0.as_ref().map(|tls| &tls.certificate)
    }

    /// Connects to `host:port`, using `connect` to open the TCP stream.
    pub(super) async fn connect<F: Future<Output = io::Result<TcpStream>>>(
        &self,
        address: &str,
        connect: impl Fn() -> F,
    ) -> io::Result<Socket> {
        let stream = connect().await?;
        let Some(tls) = &self.0 else { return Ok(Socket::Plaintext(stream)) };
        match connect_tls(tls, address, stream).await {
            // The peer may not have been switched to TLS yet: fall back to plaintext.
            Err(error) if tls.allows_plaintext && error.kind() != io::ErrorKind::PermissionDenied => {
                connect().await.map(Socket::Plaintext)
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(permission_denied(format!("TLS: {error}"))),
            result => result,
        }
    }

    /// Accepts an incoming connection.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<Socket> {
        let Some(tls) = &self.0 else { return Ok(Socket::Plaintext(stream)) };
        let mut first_byte = [0];
        stream.peek(&mut first_byte).await?;
        if first_byte[0] != TLS_HANDSHAKE_BYTE {
            return match tls.allows_plaintext {
                true => Ok(Socket::Plaintext(stream)),
                false => Err(permission_denied(
                    "a broker connected without TLS: set security.inter.broker.protocol=SSL on it too".to_owned(),
                )),
            };
        }
        let acceptor = TlsAcceptor::from(tls.certificate.server());
        let stream = TlsStream::from(acceptor.accept(MovableStream::Attached(stream)).await?);
        verify_peer(tls, stream.get_ref().1)?;
        Ok(Socket::Tls(Box::new(stream)))
    }
}

async fn connect_tls(tls: &InterBrokerTls, address: &str, stream: TcpStream) -> io::Result<Socket> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let config = tls.certificate.client().ok_or(io::ErrorKind::NotConnected)?;
    let stream = TlsStream::from(TlsConnector::from(config).connect(name, MovableStream::Attached(stream)).await?);
    verify_peer(tls, stream.get_ref().1)?;
    Ok(Socket::Tls(Box::new(stream)))
}

/// Prevents the holder of a user certificate from impersonating a broker.
fn verify_peer(tls: &InterBrokerTls, state: &CommonState) -> io::Result<()> {
    let certificate = state.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.ok_or_else(|| permission_denied("a broker presented no certificate".to_owned()))?;
    let subject = CertificateInfo::from_der(certificate).map_err(permission_denied)?.subject;
    tls.check_subject(&subject).map_err(permission_denied)
}

fn permission_denied(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Encryption").field(&self.0.is_some()).finish()
    }
}
