//! The stored form of a physical graph: a version byte, then the graph as JSON.
//!
//! The names of the plan's fields and variants are part of this format. A new field needs a default
//! that keeps the old meaning, and a feature level.

use leat_plan::graph::Graph;

use super::Error;

const VERSION: u8 = 1;

/// The stored form of a physical graph.
///
/// # Errors
/// The graph could not be read back.
pub fn encode(graph: &Graph) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![VERSION];
    serde_json::to_writer(&mut bytes, graph).map_err(|error| Error(format!("the plan cannot be stored: {error}")))?;
    // Once stored, a plan that no broker can read would be a pipeline that never runs.
    decode(&bytes)?;
    Ok(bytes)
}

/// Reads the stored form of this or an earlier release.
///
/// # Errors
/// A later release has stored the graph.
pub fn decode(bytes: &[u8]) -> Result<Graph, Error> {
    match bytes.split_first() {
        Some((&VERSION, json)) => {
            serde_json::from_slice(json).map_err(|error| Error(format!("the stored plan cannot be read: {error}")))
        }
        Some((version, _)) => Err(Error(format!("the plan has version {version}, which needs a later release"))),
        None => Err(Error("the stored plan is empty".to_owned())),
    }
}
