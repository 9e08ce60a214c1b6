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
mod https;
mod limits;
mod listener;
mod origin;
mod registry;
mod routes;
mod scrape;
mod session_token;
mod sql;
mod worker;

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use leat_config::Config;
use leat_net::BoundListener;
use leat_node::error::Error;
use tokio::sync::oneshot;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

use self::connection::Port;
use self::endpoint::Context;
use self::https::Https;
use self::listener::Connections;
use self::services::Services;
pub use leat_api::services;

/// How often to check whether the certificate has changed.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The HTTP server; stops when dropped.
#[derive(Debug)]
pub struct HttpServer {
    pub addresses: Vec<SocketAddr>,
    stop: Option<oneshot::Sender<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl HttpServer {
    /// Binds the configured addresses and serves them. Without an address there is no thread.
    pub fn start(services: &Services, config: &Config) -> Result<HttpServer, Error> {
        let mut bound = Vec::new();
        for address in &config.leat_http_listen {
            let bound_listener = BoundListener::bind(&address.ip().to_string(), address.port(), limits::BACKLOG);
            bound.push(bound_listener.map_err(|source| Error::HttpListen { address: *address, source })?);
        }
        let addresses = bound.iter().map(|bound_listener| bound_listener.address).collect();
        if bound.is_empty() {
            return Ok(HttpServer { addresses, stop: None, threads: Vec::new() });
        }
        let https = Https::load(config, &services.server.listeners)?;
        let (connections_max, mut threads) = (limits::connections_max(), Vec::new());
        let context = Context::start(services.clone(), connections_max, &mut threads)?;
        let port = Port { server: services.server.clone(), https, router: routes::router(Arc::new(context)) };
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        threads.push(thread::Builder::new().name("leat-http".into()).spawn(move || {
            LocalSet::new().block_on(&runtime, async move {
                let (port, connections) = (Rc::new(port), Rc::new(Connections::new(connections_max)));
                for bound_listener in bound {
                    spawn_local(listener::accept(bound_listener, port.clone(), connections.clone()));
                }
                spawn_local(watch_certificate(port));
                // Dropping the sender also stops the server.
                let _ = stopped.await;
            });
        })?);
        Ok(HttpServer { addresses, stop: Some(stop), threads })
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
