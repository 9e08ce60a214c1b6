//! The HTTP server: health checks, metrics, SQL, the schema registry, the API and the console. No
//! shard ever waits for it.
//!
//! ```text
//!   thread leat-http                                        one worker thread each
//!   listener -> connection -> routes -> endpoint ─────────► metrics | SQL | registry | API
//!   (evicts)    (TLS, timeouts)         (origin, quota, authentication, body)
//!                                          └► health checks
//! ```
//!
//! The server's thread only moves bytes and serves the health checks, so that no request can delay
//! them. `limits` lists every bound.

#![forbid(unsafe_code)]

mod activity;
mod api;
mod authentication;
mod body;
mod connection;
mod console;
mod endpoint;
mod error;
pub mod health;
mod in_sync;
mod limits;
mod listener;
mod origin;
mod registry;
mod request;
mod routes;
mod scrape;
mod session_token;
mod sql;
mod sql_scripts;
mod sql_stream;
mod startup;
mod worker;

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use leat_config::Config;
use leat_net::BoundListener;
use leat_node::error::Error;
use leat_node::listeners::{ClientListener, PortTls};
use tokio::sync::{oneshot, watch};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

use self::connection::{Backend, Port};
use self::endpoint::Context;
use self::listener::Connections;
use self::services::Services;
use self::startup::Startup;
pub use leat_api::{import, sampler, services};

/// How often to check whether the certificate has changed.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The HTTP server; stops when dropped.
#[derive(Debug)]
pub struct HttpServer {
    pub addresses: Vec<SocketAddr>,
    /// Owned by the server's thread.
    backend: Weak<OnceLock<Backend>>,
    stop: Option<oneshot::Sender<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl HttpServer {
    /// Binds the configured addresses, and serves only the health checks until [`Self::attach`].
    /// Without an address there is no thread.
    pub fn start(
        config: &Config,
        listeners: &[ClientListener],
        wait_reason: watch::Receiver<String>,
    ) -> Result<HttpServer, Error> {
        let mut bound = Vec::new();
        for address in &config.leat_http_listen {
            let bound_listener = BoundListener::bind(&address.ip().to_string(), address.port(), limits::BACKLOG);
            bound.push(bound_listener.map_err(|source| Error::HttpListen { address: *address, source })?);
        }
        let addresses = bound.iter().map(|bound_listener| bound_listener.address).collect();
        if bound.is_empty() {
            return Ok(HttpServer { addresses, backend: Weak::new(), stop: None, threads: Vec::new() });
        }
        let https = PortTls::load("leat.http.listen", config, listeners)?;
        let startup = Startup { config: config.clone(), wait_reason };
        let port = Port { https, startup, backend: Arc::default() };
        let backend = Arc::downgrade(&port.backend);
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("leat-http".into()).spawn(move || {
            LocalSet::new().block_on(&runtime, async move {
                let (port, connections) = (Rc::new(port), Rc::new(Connections::new(limits::connections_max())));
                for bound_listener in bound {
                    spawn_local(listener::accept(bound_listener, port.clone(), connections.clone()));
                }
                spawn_local(watch_certificate(port));
                // Dropping the sender also stops the server.
                let _ = stopped.await;
            });
        })?;
        Ok(HttpServer { addresses, backend, stop: Some(stop), threads: vec![thread] })
    }

    /// Serves all routes from the next request on, also on connections that are already open.
    pub fn attach(&mut self, services: &Services) -> Result<(), Error> {
        let Some(backend) = self.backend.upgrade() else { return Ok(()) };
        let context = Context::start(services.clone(), limits::connections_max(), &mut self.threads)?;
        backend.get_or_init(|| Backend { server: services.server.clone(), router: routes::router(Arc::new(context)) });
        Ok(())
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        // The server's thread owns the router, and the workers exit when that is dropped.
        drop(self.stop.take());
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

async fn watch_certificate(port: Rc<Port>) {
    while let Some(https) = &port.https {
        https.certificate.refresh("leat.http.listen");
        sleep(CERTIFICATE_CHECK_INTERVAL).await;
    }
}
