//! The names of a restore point's objects. An object with any other name is never deleted.

use leat_object_store::layout::backups;

use crate::PointId;

const MANIFEST_SUFFIX: &str = ".manifest";
const PIECE_SUFFIX: &str = ".piece";

pub(crate) fn manifests(cluster_id: &str) -> String {
    format!("{}/points", backups(cluster_id))
}

pub(crate) fn manifest(cluster_id: &str, id: PointId) -> String {
    format!("{}/{id}{MANIFEST_SUFFIX}", manifests(cluster_id))
}

/// The restore point, if `name` is that of a manifest.
pub(crate) fn point_of_manifest(cluster_id: &str, name: &str) -> Option<PointId> {
    name.strip_prefix(&manifests(cluster_id))?.strip_prefix('/')?.strip_suffix(MANIFEST_SUFFIX)?.parse().ok()
}

pub(crate) fn pieces(cluster_id: &str) -> String {
    format!("{}/pieces", backups(cluster_id))
}

/// A piece's name includes the backup that uploaded it, so a deleted name is never written again
/// and a delayed deletion cannot remove a later upload of the same content.
pub(crate) fn piece(cluster_id: &str, origin: PointId, sha256: &[u8]) -> String {
    let hash: String = sha256.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}/{origin}/{hash}{PIECE_SUFFIX}", pieces(cluster_id))
}
