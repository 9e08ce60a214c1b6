//! Plans the takeover of the object store. Unlike other changes, it depends on the store's marker.

use leat_cluster_api::Plan;
use leat_controller::changes::PlannedChange;
use leat_metadata::Kind;
use leat_node::server::Server;
use leat_object_store::{ClaimError, Error as StoreError, layout};
use leat_protocol::ErrorCode;

use crate::{Error, Result};

const TAKEOVER_WARNING: &str = "Any other cluster with this id stops uploading and deleting, and can lose its \
    records and restore points in the store. Continue only if there is none, or this one replaces it.";

pub(super) async fn plan_takeover(server: &Server, allows_empty: bool) -> Result<PlannedChange> {
    let conflict = |message: String| Error::rejected(ErrorCode::POLICY_VIOLATION, message);
    let node = server.node_id;
    let Some(store) = server.store() else {
        let plan = Plan { summary: format!("Broker {node} has no object store (leat.remote.url)."), ..Plan::default() };
        return Ok(PlannedChange { plan, ..PlannedChange::default() });
    };
    let unreadable = |error: StoreError| conflict(format!("Broker {node} cannot read the object store: {error}"));
    let mut planned = PlannedChange::default();
    match leat_tiering::check_ownership(server, store).await {
        Ok(()) => planned.plan.summary = format!("The cluster already owns the object store of broker {node}."),
        Err(StoreError::Claim(reason)) => {
            let is_tiered = server.image().tiered_topics().next().is_some();
            if reason == ClaimError::NoMarker && is_tiered && !allows_empty {
                let topics = layout::topics(&server.store_prefix());
                if store.list_prefixes(&topics).await.map_err(unreadable)?.is_empty() {
                    return Err(conflict(format!(
                        "The object store of broker {node} has no chunk of this cluster: check leat.remote.url, and \
                         mount it if it is a directory. If the uploaded records are lost, add --allow-empty."
                    )));
                }
            }
            let summary =
                format!("Take over the object store that most brokers use; broker {node} finds that {reason}.");
            planned.plan =
                Plan { summary, has_effect: true, warnings: vec![TAKEOVER_WARNING.to_owned()], ..Plan::default() };
            planned.records.push(Kind::StoreClaimed(leat_tiering::takeover_record(server)).into());
        }
        Err(error) => return Err(unreadable(error)),
    }
    Ok(planned)
}

/// Waits for the marker of a takeover. Returns a warning if it is not written in time.
pub(super) async fn wait_for_marker(server: &Server) -> Option<String> {
    leat_tiering::wait_for_marker(server).await;
    let warning = "The takeover completes once most brokers can write to the same store: see `leat cluster health`.";
    server.image().store_claim().filter(|claim| !claim.is_written).map(|_| warning.to_owned())
}
