//! The thread that takes this broker's samples and responds to the queries of other brokers.
//! Sampling opens no log.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::poll_fn;
use leat_metadata::ApiError;
use leat_node::clock;
use leat_node::peers::{PeerCall, PeerRequest, PeerResponse};
use leat_protocol::ErrorCode;

use crate::cluster::traffic::{self, TrafficMeter, TrafficQuery};
use crate::groups::{self, BoundsQuery, GroupQuery, LagHistoryQuery, SummariesQuery};
use crate::history::{LAG_INTERVAL_MS, QUERIES_MAX};
use crate::query::{Envelope, Query};
use crate::services::Services;
use crate::topics::LogsQuery;

/// Starts the thread, which exits when the broker stops.
pub fn start(services: Services) -> io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let (calls, mut stop) = (services.history.call_receiver.lock().take(), services.server.stopping.subscribe());
    std::thread::Builder::new().name("leat-history".into()).spawn(move || {
        let Some(mut calls) = calls else { return };
        let calls = poll_fn(|context| calls.poll_recv(context));
        runtime.block_on(async {
            tokio::select! {
                () = calls.for_each_concurrent(QUERIES_MAX, |call| serve(&services, call)) => {}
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
        if timestamp % LAG_INTERVAL_MS == 0 {
            groups::sample_lag(services, timestamp).await;
        }
    }
}

/// Responds to another broker's query.
async fn serve(services: &Services, call: PeerCall) {
    let PeerRequest::Api(request) = &call.request else { return };
    let response = dispatch(services, request).await.map(|body| PeerResponse { index: 0, body });
    // The peer may have disconnected.
    let _ = call.reply.send(response.ok_or_else(|| ApiError::from(ErrorCode::INVALID_REQUEST)));
}

async fn dispatch(services: &Services, request: &[u8]) -> Option<Bytes> {
    let envelope: Envelope<String, serde::de::IgnoredAny> = serde_json::from_slice(request).ok()?;
    match envelope.name.as_str() {
        TrafficQuery::NAME => evaluate::<TrafficQuery>(services, request).await,
        BoundsQuery::NAME => evaluate::<BoundsQuery>(services, request).await,
        GroupQuery::NAME => evaluate::<GroupQuery>(services, request).await,
        SummariesQuery::NAME => evaluate::<SummariesQuery>(services, request).await,
        LagHistoryQuery::NAME => evaluate::<LagHistoryQuery>(services, request).await,
        LogsQuery::NAME => evaluate::<LogsQuery>(services, request).await,
        _ => None,
    }
}

async fn evaluate<Q: Query>(services: &Services, request: &[u8]) -> Option<Bytes> {
    let envelope: Envelope<String, Q> = serde_json::from_slice(request).ok()?;
    serde_json::to_vec(&envelope.query.run(services).await).ok().map(Bytes::from)
}
