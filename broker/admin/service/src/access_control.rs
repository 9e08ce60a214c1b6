//! Stores how this broker is secured with the data, so that a forgotten flag does not open it.

use std::sync::Arc;
use std::time::Duration;

use leat_authorizer::is_authorization_enabled;
use leat_config::{Config, Source};
use leat_metadata::record::{AccessControl, AccessControlChanged, Kind, Record};
use leat_node::server::Server;

use crate::exposure::any_authenticates;
use crate::users::unused_bootstrap_credential;

/// How soon a failed commit is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The broker would enforce less than it must.
#[derive(Debug, thiserror::Error)]
#[error(
    "this cluster is secured, but {0}: start the broker with --secure or its other security settings. To open it on \
     purpose, start it once with --set leat.security.downgrade=true"
)]
pub struct Downgrade(&'static str);

fn enforced(config: &Config) -> AccessControl {
    AccessControl { authenticates: any_authenticates(config), authorizes: is_authorization_enabled(config) }
}

/// Whether the broker last registered the listener of `--secure`, and no longer has it. Registrations
/// have only the names of listeners, but unlike [`AccessControl`] they exist at every feature level.
fn has_lost_sasl_listener(server: &Server, config: &Config) -> bool {
    let image = server.image();
    let mut registered = image.broker(server.node_id).into_iter().flat_map(|broker| &broker.listeners);
    registered.any(|old| old.name == "SASL_SSL" && config.listeners.iter().all(|new| new.name != old.name))
}

/// Compares the broker's settings with the metadata that it has so far.
pub fn check(server: &Server) -> Result<(), Downgrade> {
    let config = server.config();
    let (required, enforced) = (server.image().access_control(server.node_id), enforced(&config));
    // An empty value in `--set` is no oversight; in a file or variable, it may come from a template.
    let is_authorizer_set = || {
        leat_config::broker::key("authorizer.class.name").is_some_and(|key| config.settings.get(key).1 == Source::Set)
    };
    if config.leat_security_downgrade {
        Ok(())
    } else if !enforced.authenticates && (required.authenticates || has_lost_sasl_listener(server, &config)) {
        Err(Downgrade("no listener authenticates its clients"))
    } else if required.authorizes && !enforced.authorizes && !is_authorizer_set() {
        Err(Downgrade("authorizer.class.name is not set, so no ACL would be enforced"))
    } else {
        Ok(())
    }
}

/// Stores what the broker enforces, and that its bootstrap password is used. Returns false if the
/// commit fails.
pub async fn store(server: &Server) -> bool {
    let (config, image, node_id) = (server.config(), server.image(), server.node_id);
    let (change, mut records) = (AccessControlChanged { node_id, enforced: enforced(&config) }, Vec::<Record>::new());
    if image.needs_access_control_record(change) {
        records.push(Kind::AccessControlChanged(change).into());
    }
    if image.has_users() {
        records.extend(unused_bootstrap_credential(&config, &image).map(|it| Kind::BootstrapPasswordUsed(it).into()));
    }
    records.is_empty() || server.commit_records(records).await.is_ok()
}

/// Repeats [`store`] until it succeeds, or the broker stops.
pub async fn store_eventually(server: Arc<Server>) {
    let is_stopping = || *server.stopping.borrow();
    while !is_stopping() && !store(&server).await {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
