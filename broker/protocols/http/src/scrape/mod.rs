//! The body of `/metrics`: the recorded counters, then the values that are read at scrape time.
//!
//! | file | reads |
//! |---|---|
//! | `broker` | this process, its disk, its memory |
//! | `topics` | client traffic, by topic |
//! | `partitions` | sizes and offsets of each partition |
//! | `replication` | the metadata leader, and follower lag |
//! | `tiering` | what is in the object store, the upload lag, and the cache of chunks |
//! | `groups` | consumer groups and their lag |
//! | `pipelines` | rows, watermarks, lag and state of each stage |
//! | `connectors` | state, rows and lag of each connector |
//! | `mirrors` | bytes, lag and stopped partitions of each mirror |

mod broker;
mod connectors;
mod groups;
mod metrics_writer;
mod mirrors;
mod partitions;
mod pipelines;
mod replication;
mod tiering;
mod topics;

use hyper::StatusCode;
use leat_admin::{Admin, Meter};
use leat_api::services::Services;
use leat_authorizer::Cluster;
use leat_authorizer::operation::Describe;
use prometheus::TextEncoder;

use self::metrics_writer::MetricsWriter;
use crate::error::{ApiError, response};
use crate::request::{ApiRequest, ApiResult};

/// Metrics name every topic, group and pipeline, so they need Describe on the cluster.
pub(super) async fn handle(ApiRequest { services, session, .. }: ApiRequest) -> ApiResult {
    let (server, caller) = (&services.server, session.caller());
    if server.config().leat_http_metrics_open {
        return Ok(response(prometheus::TEXT_FORMAT, render(&services).await.into()));
    }
    if Admin::new(server).with_authorizer(caller, |authorizer| authorizer.authorize::<Describe, _>(Cluster)).is_err() {
        let user = caller.user();
        let reason = format!(
            "{user} is not authorized to describe the cluster; allow it with `leat acl add '{user}' --allow describe \
             --cluster`, or set leat.http.metrics.open=true"
        );
        return Err(ApiError::new(StatusCode::FORBIDDEN, reason));
    }
    let meter = Meter::new(server.clone(), caller.clone());
    meter.wait_for_time().await;
    Ok(response(prometheus::TEXT_FORMAT, meter.measure(render(&services)).await.into()))
}

/// Renders all metrics in the Prometheus text format.
async fn render(services: &Services) -> String {
    let server = &services.server;
    let mut recorded = String::new();
    let mut families = server.metrics.gather();
    families.extend(server.store().into_iter().flat_map(|store| store.metrics()));
    if let Err(error) = TextEncoder::new().encode_utf8(&families, &mut recorded) {
        tracing::warn!(%error, "could not write the recorded metrics");
    }
    let mut writer = MetricsWriter::appending_to(recorded);
    broker::write(services, &mut writer);
    topics::write(server, &mut writer);
    partitions::write_counts(server, &mut writer);
    if server.config().leat_metrics_partitions {
        partitions::write(server, &mut writer);
    }
    replication::write(server, &mut writer).await;
    tiering::write(server, &mut writer);
    groups::write(services, &mut writer).await;
    pipelines::write(&services.pipelines, &mut writer);
    connectors::write(&services.pipelines, &mut writer);
    mirrors::write(server, &mut writer);
    writer.into_text()
}
