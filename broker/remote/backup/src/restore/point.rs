//! Selects a restore point among those in a store.

use crate::Manifest;
use leat_object_store::Store;

use crate::restore::{Error, Result};

/// Selects the same restore point as no id.
pub(crate) const LATEST: &str = "latest";

/// Loads restore point `point` of cluster `source`; by default the latest. Without `source`, it
/// looks in the cluster that has `point`, else in `own_cluster`, else in the store's only one.
pub(crate) async fn find(
    store: &Store,
    source: Option<&str>,
    point: Option<&str>,
    own_cluster: Option<&str>,
) -> Result<Manifest> {
    let point = point.filter(|point| *point != LATEST);
    let (url, mut candidates) = (store.url(), Vec::new());
    // `source` only selects among the listed ids, so it cannot name another prefix.
    let clusters = crate::clusters(store).await?;
    for cluster in clusters.iter().filter(|cluster| source.is_none_or(|source| source == *cluster)) {
        let mut points = crate::list(store, cluster).await?.into_iter();
        let found = points.rfind(|id| point.is_none_or(|point| point == id.to_string()));
        candidates.extend(found.map(|id| (cluster.as_str(), id)));
    }
    if let Some(own) = candidates.iter().copied().find(|(cluster, _)| Some(*cluster) == own_cluster) {
        candidates = vec![own];
    }
    match (&candidates[..], source, point) {
        ([(cluster, id)], ..) => Ok(crate::load(store, cluster, *id).await?),
        ([], ..) if clusters.is_empty() => Err(Error::NotFound(format!(
            "{url} has no restore points; it must be the leat.remote.url of a cluster that has taken a backup, \
             without the cluster's id"
        ))),
        ([], Some(source), _) if !clusters.iter().any(|cluster| cluster == source) => Err(Error::NotFound(format!(
            "{url} has no restore points of cluster {source}, only of {}",
            clusters.join(", ")
        ))),
        ([], _, point) => Err(Error::NotFound(format!(
            "{url} has no restore point {}; `leat backup list` shows the existing ones",
            point.unwrap_or("any more")
        ))),
        (several, ..) => {
            let listed: Vec<_> = several.iter().map(|(cluster, id)| format!("{cluster} (point {id})")).collect();
            Err(Error::Invalid(format!(
                "{url} has restore points of several clusters; choose one with --source or --point: {}",
                listed.join(", ")
            )))
        }
    }
}
