//! Accepts connections. It never stops accepting: at the limit it closes a connection that has no
//! request in progress, so that idle and slow clients cannot lock out a health check.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use leat_net::BoundListener;
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, spawn_local, yield_now};
use tokio::time::sleep;

use crate::activity::Activity;
use crate::connection::{self, Port};

const ACCEPT_RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The open connections of all addresses.
#[derive(Debug)]
pub(crate) struct Connections {
    open: RefCell<Vec<OpenConnection>>,
    max: usize,
}

#[derive(Debug)]
struct OpenConnection {
    host: IpAddr,
    activity: Weak<Activity>,
    task: AbortHandle,
}

impl Connections {
    pub(crate) fn new(max: usize) -> Connections {
        Connections { open: RefCell::default(), max }
    }

    fn add(&self, connection: OpenConnection) {
        let mut open = self.open.borrow_mut();
        open.retain(|other| !other.task.is_finished());
        if open.len() >= self.max {
            evict(&mut open);
        }
        open.push(connection);
    }
}

/// Closes the connection that has been inactive longest, of the client that has the most inactive
/// ones. So one client's connections do not displace those of others.
fn evict(open: &mut Vec<OpenConnection>) {
    let mut counts = HashMap::<IpAddr, usize>::new();
    let mut inactive = Vec::new();
    for (index, connection) in open.iter().enumerate() {
        if let Some(since) = connection.activity.upgrade().and_then(|activity| activity.inactive_since()) {
            *counts.entry(connection.host).or_default() += 1;
            inactive.push((index, connection.host, since));
        }
    }
    if let Some((index, host, _)) = inactive.into_iter().min_by_key(|(_, host, since)| (Reverse(counts[host]), *since))
    {
        tracing::debug!(peer = %host, "too many HTTP connections; closing an inactive one");
        open.swap_remove(index).task.abort();
    }
}

pub(crate) async fn accept(bound_listener: BoundListener, port: Rc<Port>, connections: Rc<Connections>) {
    let listener = match TcpListener::from_std(bound_listener.socket) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "HTTP listener failed; accepting no HTTP connections"),
    };
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let (host, activity) = (peer.ip().to_canonical(), Arc::new(Activity::new()));
                // Boxed, so that the handle of a finished task retains little memory.
                let task = spawn_local(Box::pin(connection::run(stream, host, activity.clone(), port.clone())));
                connections.add(OpenConnection {
                    host,
                    activity: Arc::downgrade(&activity),
                    task: task.abort_handle(),
                });
                // A connection must be read before a burst of later ones can evict it.
                yield_now().await;
            }
            Err(error) => {
                // The process has most likely run out of file descriptors: free one.
                tracing::warn!(%error, "an HTTP connection could not be accepted");
                evict(&mut connections.open.borrow_mut());
                sleep(ACCEPT_RETRY_BACKOFF).await;
            }
        }
    }
}
