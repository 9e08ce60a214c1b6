//! Starts on the data of an older cluster. Until its feature level is raised, only the metadata group
//! runs, so no other code has to know the lower levels.

use std::path::Path;
use std::sync::atomic::Ordering;

use leat_config::Config;
use leat_maintenance::recovery;
use leat_node::error::Error;
use leat_node::peers::older_release;
use leat_storage::Env;

use super::Broker;

/// Fails if a clustered broker's data needs an upgrade while older brokers run. Changes nothing.
/// Returns the level of such data.
pub(super) fn check_peers(env: &Env, directory: &Path, config: &Config) -> Result<Option<u32>, Error> {
    // Later steps report or repair metadata that cannot be read.
    if config.leat_peer_listen.is_some()
        && let Ok((cluster_id, image)) = recovery::stored_image(env, directory)
        && image.needs_upgrade()
    {
        older_release::check(config, &cluster_id, &image)?;
        return Ok(Some(image.level()));
    }
    Ok(None)
}

impl Broker {
    /// Call this once the image has caught up: a replay also passes through the old levels.
    pub(super) fn upgrade(&self) -> Result<(), Error> {
        let (server, old_image) = (&self.server, self.server.image());
        if !old_image.needs_upgrade() {
            return Ok(());
        }
        // A handshake admits a peer while neither side knows the level, as after the loss of a disk.
        if server.peers.is_clustered()
            && let Some(error) = older_release::find(&server.peers.local, &old_image)?
        {
            return Err(Error::Failed(error.to_string()));
        }
        server.has_older_data.store(true, Ordering::Release);
        let mut outcomes = self.until_committed(|| server.commit_records(old_image.plan_upgrade()))?;
        if let Some(Err(rejection)) = outcomes.pop().filter(|_| server.image().needs_upgrade()) {
            return Err(Error::Failed(format!("cannot raise the feature level: {rejection}")));
        }
        tracing::info!(
            from = old_image.level(),
            to = server.image().level(),
            "raised the feature level; releases before 0.4 can no longer open this cluster's data"
        );
        Ok(())
    }
}
