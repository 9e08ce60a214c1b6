//! One connection: detects TLS, and passes its requests to the router until it is closed or times
//! out.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use leat_node::listeners::{PortTls, audit_rejected_certificate};
use leat_node::server::Server;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::activity::Activity;
use crate::authentication::Peer;
use crate::body::ResponseBody;
use crate::limits::{HEADER_BYTES_MAX, LINGER_BYTES_MAX, LINGER_TIMEOUT};
use crate::request::Connection;
use crate::routes;
use crate::startup::Startup;

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE_RECORD_TYPE: u8 = 22;

/// What all connections share.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) https: Option<PortTls>,
    /// Responds until `backend` is set.
    pub(crate) startup: Startup,
    pub(crate) backend: Arc<OnceLock<Backend>>,
}

/// A broker that knows its cluster, and the routes to it.
#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) server: Arc<Server>,
    pub(crate) router: Router,
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

pub(crate) async fn run(stream: TcpStream, host: IpAddr, activity: Arc<Activity>, port: Rc<Port>) {
    tokio::select! {
        biased;
        result = detect_tls_and_serve(stream, host, &activity, &port) => {
            if let Err(error) = result {
                tracing::debug!(%error, "HTTP connection failed");
            }
        }
        () = activity.timed_out() => tracing::debug!("HTTP connection timed out"),
    }
}

async fn detect_tls_and_serve(
    mut stream: TcpStream,
    host: IpAddr,
    activity: &Arc<Activity>,
    port: &Port,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut first_byte = [0];
    stream.peek(&mut first_byte).await?;
    let Some(https) = port.https.as_ref().filter(|_| first_byte[0] == TLS_HANDSHAKE_RECORD_TYPE) else {
        let peer = Peer { host, is_encrypted: false, certificate: None, trusting_listeners: Vec::new() };
        return serve(&mut stream, peer, activity, port).await;
    };
    match TlsAcceptor::from(https.certificate.server()).accept(stream).into_fallible().await {
        Ok(mut stream) => {
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(|der| der.to_vec());
            let trusting_listeners = if certificate.is_some() { https.trusting_listeners.clone() } else { Vec::new() };
            activity.begin_header();
            serve(&mut stream, Peer { host, is_encrypted: true, certificate, trusting_listeners }, activity, port).await
        }
        Err((error, mut stream)) => {
            if let Some(backend) = port.backend.get() {
                audit_rejected_certificate(&backend.server.audit, host, &error);
            }
            linger(&mut stream).await;
            Err(error)
        }
    }
}

async fn serve(stream: &mut dyn Stream, peer: Peer, activity: &Arc<Activity>, port: &Port) -> io::Result<()> {
    let connection = Arc::new(Connection {
        peer,
        activity: activity.clone(),
        is_charged: AtomicBool::new(false),
        audited_principal: Mutex::default(),
    });
    let (reader, writer) = tokio::io::split(&mut *stream);
    let io = TokioIo::new(tokio::io::join(TrackedReader { reader, activity }, writer));
    let service = service_fn(|request| handle(request, &connection, port));
    let result = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(io, service)
        .await;
    linger(stream).await;
    result.map_err(io::Error::other)
}

async fn handle(
    request: Request<Incoming>,
    connection: &Arc<Connection>,
    port: &Port,
) -> Result<Response<ResponseBody>, Infallible> {
    connection.activity.begin_request();
    let mut request = request.map(Body::new);
    request.extensions_mut().insert(connection.clone());
    let (response, idle_ms) = match port.backend.get() {
        Some(Backend { server, router }) => {
            (routes::dispatch(router, request).await, server.config().connections_max_idle_ms)
        }
        None => (
            port.startup.respond(&request.into_parts().0, &connection.peer),
            port.startup.config.connections_max_idle_ms,
        ),
    };
    let idle_timeout = u64::try_from(idle_ms).ok().filter(|ms| *ms > 0);
    let idle_timeout = idle_timeout.map(Duration::from_millis);
    Ok(response.map(|body| ResponseBody::new(body, connection.activity.clone(), idle_timeout)))
}

/// Closes a connection whose client may still be sending: a rejected body, or the request that
/// follows a TLS 1.3 handshake. Closing with unread input would reset the connection before the
/// client reads the error.
async fn linger(stream: &mut dyn Stream) {
    let discard = async {
        let _ = stream.shutdown().await;
        tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
    };
    let _ = timeout(LINGER_TIMEOUT, discard).await;
}

/// Reports input to the connection's [`Activity`]. hyper's own header timeout would include the
/// idle time before the header.
struct TrackedReader<'a, R> {
    reader: R,
    activity: &'a Activity,
}

impl<R: AsyncRead + Unpin> AsyncRead for TrackedReader<'_, R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.reader).poll_read(context, buffer);
        if poll.is_ready() {
            self.activity.on_input();
        }
        poll
    }
}
