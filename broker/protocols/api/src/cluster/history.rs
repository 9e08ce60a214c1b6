//! This broker's samples of the last hour, and the thread that takes them and responds to the
//! queries of other brokers. Samples are in memory only. Sampling opens no log.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::poll_fn;
use leat_node::clock;
use leat_node::peers::PeerCall;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::query;
use super::traffic::{self, TrafficHistory, TrafficMeter};
use crate::groups::{self, LagHistory};
use crate::services::Services;

pub(crate) const RETENTION_MS: i64 = 3_600_000;

/// The number of queries that are served at once, and that can wait. Further ones are dropped.
const QUERIES_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct History {
    pub(super) traffic: Mutex<TrafficHistory>,
    pub(crate) lag: Mutex<LagHistory>,
    calls: mpsc::Sender<PeerCall>,
    call_receiver: Mutex<Option<mpsc::Receiver<PeerCall>>>,
}

impl History {
    pub(crate) fn new() -> History {
        let (calls, receiver) = mpsc::channel(QUERIES_MAX);
        History { traffic: Mutex::default(), lag: Mutex::default(), calls, call_receiver: Mutex::new(Some(receiver)) }
    }

    /// Queues another broker's query, so that it cannot delay the heartbeats of the peer thread.
    pub(crate) fn enqueue(&self, call: PeerCall) {
        // The sender of a dropped query times out.
        let _ = self.calls.try_send(call);
    }
}

pub(crate) fn start(services: Services) -> io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let (calls, mut stop) = (services.history.call_receiver.lock().take(), services.server.stopping.subscribe());
    std::thread::Builder::new().name("leat-history".into()).spawn(move || {
        let Some(mut calls) = calls else { return };
        let calls = poll_fn(|context| calls.poll_recv(context));
        runtime.block_on(async {
            tokio::select! {
                () = calls.for_each_concurrent(QUERIES_MAX, |call| query::serve(&services, call)) => {}
                () = sample(&services) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
    })
}

/// Samples at multiples of the interval, so that the samples of all brokers cover the same times.
async fn sample(services: &Services) {
    const INTERVAL_MS: i64 = traffic::INTERVAL_MS;
    let mut meter = TrafficMeter::new();
    loop {
        let now = clock::now_ms();
        // A timer that fires slightly early must not cause a second sample.
        let timestamp = ((now + INTERVAL_MS / 10) / INTERVAL_MS + 1) * INTERVAL_MS;
        tokio::time::sleep(Duration::from_millis((timestamp - now).unsigned_abs())).await;
        let rates = meter.read(&services.server);
        // The process was suspended or the clock was set, so the sample belongs to no interval.
        if (clock::now_ms() - timestamp).abs() > INTERVAL_MS / 2 {
            continue;
        }
        services.history.traffic.lock().push(timestamp, rates);
        if timestamp % groups::LAG_INTERVAL_MS == 0 {
            groups::sample_lag(services, timestamp).await;
        }
    }
}
