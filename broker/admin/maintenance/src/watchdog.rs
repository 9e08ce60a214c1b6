//! Monitors the broker's threads, disk, clock and certificates. If a shard's thread exits, the
//! broker fails. If a shard hangs or the disk is full, the broker must give up all leadership.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use leat_net::Requests;
use leat_protocol::ApiKey;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};

use leat_node::server::Server;
use leat_node::shard::{Command, ShardHandle};

/// Time between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A shard is considered hung if it handles no command within this time, or within the liveness
/// timeout if that is longer. A backlog is no fault: the elections would only add to it.
const SHARD_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a shard failed its health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShardFault {
    #[error("the thread of shard {0} has exited")]
    Exited(usize),
    #[error("shard {shard} has not responded for {} s", .timeout.as_secs())]
    Hung { shard: usize, timeout: Duration },
}

/// Checks that every shard is processing commands.
pub async fn check_shards(server: &Server, timeout: Duration) -> Result<(), ShardFault> {
    let probe = |shard: &ShardHandle| {
        let (reply, response) = oneshot::channel();
        shard.send(Command::Run(Box::new(move || {
            // The caller may have timed out.
            let _ = reply.send(());
        })));
        (shard.progress(), response)
    };
    let probes: Vec<_> = server.shards().iter().map(probe).collect();
    let deadline = Instant::now() + timeout;
    for (shard, (progress, response)) in probes.into_iter().enumerate() {
        match timeout_at(deadline, response).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(ShardFault::Exited(shard)),
            Err(_) if server.shards()[shard].progress() > progress => {}
            Err(_) => return Err(ShardFault::Hung { shard, timeout }),
        }
    }
    Ok(())
}

/// Starts the watchdog thread, which runs until `stop` is set. While a shard hangs, this broker
/// sends no heartbeats, so other brokers take over its leadership.
pub fn start(
    server: &Arc<Server>,
    requests: &Arc<Requests>,
    mut stop: watch::Receiver<bool>,
) -> io::Result<JoinHandle<()>> {
    let (server, requests) = (server.clone(), requests.clone());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let checked_server = server.clone();
    let monitor = async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            let health = check_shards(&server, SHARD_TIMEOUT.max(server.peers.liveness_timeout)).await;
            match health {
                Err(fault @ ShardFault::Exited(_)) => return server.fail(&fault.to_string()),
                Err(fault @ ShardFault::Hung { .. }) if !server.peers.has_suspended_heartbeats() => {
                    tracing::error!(%fault, "giving up leadership until the shard responds");
                }
                _ => {}
            }
            server.peers.set_heartbeats_suspended(health.is_err());
            for api in requests.overdue.check(std::time::Instant::now()) {
                server.metrics.requests_overdue.inc();
                let api = ApiKey::from_i16(api).map_or("unknown", ApiKey::name);
                tracing::error!(%api, "a request is long overdue and has no response: please report this bug");
                if cfg!(debug_assertions) {
                    // Fail, so that tests notice it.
                    server.fail("a request never received a response");
                }
            }
            for listener in &server.listeners {
                if let Some(certificate) = &listener.certificate {
                    certificate.refresh(&listener.name);
                }
            }
            if let Some(certificate) = server.peers.local.encryption.certificate() {
                certificate.refresh("leat.peer.listen");
            }
            if server.peers.is_clustered() {
                let reporter = Arc::downgrade(&server);
                server.pool.spawn(move || reporter.upgrade().iter().for_each(|it| it.report_disk_headroom()));
            }
            if server.env.is_reserve_released() {
                server.peers.set_disk_stalled(server.node_id);
            }
            if server.env.needs_reserve() {
                let env = server.env.clone();
                server.pool.spawn(move || env.refill_reserve());
            }
        }
    };
    thread::Builder::new().name("leat-watch".into()).spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                () = monitor => {}
                () = checked_server.monitor_clock() => {}
                () = checked_server.monitor_disk_speed() => {}
                () = checked_server.maintain_fence(), if checked_server.peers.is_clustered() => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
    })
}
