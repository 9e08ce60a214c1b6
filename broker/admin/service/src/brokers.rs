//! Unregisters a broker, and removes its replica of the metadata log.
//!
//! Kafka unregisters any broker, and a running one registers again when it restarts. In Leat the
//! broker must have no partition replicas, which would be lost, and its id is never used again. It
//! may still be running: it then remains a metadata voter until another broker replaces it, and
//! should be stopped.

use std::time::Duration;

use leat_authorizer::operation::Alter;
use leat_authorizer::{Authorized, Caller, Cluster};
use leat_controller::controller::plan_unregistration;
use leat_metadata::acl::{Operation, Resource};
use leat_metadata::record::BrokerUnregistered;
use leat_metadata::{Image, Kind, RecordError};
use leat_node::peers::LiveNodes;

use crate::audit::Changes;
use crate::plan::Change;
use crate::{Admin, Error, Result};

/// How long the operation waits until the metadata quorum has only the remaining voters.
const RECONFIGURATION_TIMEOUT: Duration = Duration::from_secs(5);

impl Admin<'_> {
    /// Unregisters the broker `node_id`. Needs Alter on the cluster.
    pub async fn unregister_broker(self, caller: &Caller, node_id: i32) -> Result<()> {
        let server = self.server;
        let mut changes = Changes::default();
        let unregistered = async {
            let cluster = self.authorize_cluster(caller)?;
            let record = BrokerUnregistered { node_id, initial_voters: server.initial_voters() };
            let result = self
                .commit_one(&mut changes, |image| plan(&cluster, image, record.clone(), &server.peers.alive()))
                .await;
            result.map_err(|error| self.name_hosted_topic(caller, record, &error).unwrap_or(error))?;
            server.wait_for_voter_change(RECONFIGURATION_TIMEOUT).await;
            Ok(())
        };
        let result = unregistered.await;
        self.audit(caller, "UnregisterBroker", [node_id], result.as_ref().err(), changes);
        result
    }

    /// Adds a topic to the rejection of a broker that has replicas, if the caller can describe it.
    fn name_hosted_topic(self, caller: &Caller, record: BrokerUnregistered, error: &Error) -> Option<Error> {
        let rejection = Image::clone(&self.server.image()).apply(&Kind::BrokerUnregistered(record).into()).err()?;
        let RecordError::HoldsPartitions { node_id, partitions, topic } = &rejection else { return None };
        let is_visible = self.with_authorizer(caller, |it| it.permits(Operation::Describe, Resource::Topic, topic));
        let message = format!(
            "Broker {node_id} holds {partitions} partitions, one of them of '{topic}': move them to others first."
        );
        (is_visible && error.code() == rejection.error_code()).then(|| Error::rejected(error.code(), message))
    }
}

/// Plans the unregistration. Fails if the remaining metadata voters would have no live majority,
/// because the change cannot be undone.
fn plan(
    _: &Authorized<Alter, Cluster>,
    image: &Image,
    record: BrokerUnregistered,
    alive: &LiveNodes,
) -> Result<Change<()>> {
    let is_alive = |node| alive.contains_key(&node);
    let record = plan_unregistration(image, record.initial_voters, record.node_id, is_alive)
        .map_err(|error| Error::invalid(error.to_string()))?;
    Ok(((), vec![record]))
}
