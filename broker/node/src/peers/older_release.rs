//! Stops a rolling upgrade from too old a release or feature level, before the broker has written
//! anything. Older peers that start later are rejected by the handshake.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use leat_config::Config;
use leat_metadata::{Image, LevelError, SERVING_LEVEL_MIN};

use super::bootstrap::block_on;
use super::handshake::{self, LocalNode};
use super::listener::PeerListener;
use super::wire::Purpose;
use crate::error::Error;

/// Fails if an older broker runs, unless another reports that the level was raised since this one
/// stored `image`. Blocks. Call it before the peer port is bound, or brokers that start together
/// wait for each other's responses.
pub fn check(config: &Config, cluster_id: &str, image: &Image) -> Result<(), Error> {
    let local = PeerListener::unbound(config)?.identity(config, cluster_id);
    let local = LocalNode { cluster_level: Arc::new(image.level().into()), ..local };
    match find(&local, image)? {
        Some(error) => Err(Error::Failed(format!(
            "{error}. This data directory is unchanged, at level {}, so the older release can start on it again",
            image.level()
        ))),
        None => Ok(()),
    }
}

/// The rejection of a running broker under which the level of `image` must not be raised. Blocks.
pub fn find(local: &LocalNode, image: &Image) -> Result<Option<LevelError>, Error> {
    let others = image.brokers().filter(|broker| broker.node_id != local.node_id);
    let addresses: BTreeSet<&String> = others.map(|broker| &broker.peer).chain(&local.seeds).collect();
    let levels = block_on(async || {
        let queries = addresses.iter().map(async |address| {
            let connected = handshake::connect(address, local, Purpose::Query, 0).await;
            connected.map(|(_, response)| response.cluster_feature_level)
        });
        join_all(queries).await
    })?;
    if levels.iter().flatten().any(|level| *level >= SERVING_LEVEL_MIN) {
        return Ok(None);
    }
    Ok(levels.into_iter().find_map(|level| level.err()?.downcast().ok()))
}
