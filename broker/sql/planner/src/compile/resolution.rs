//! What a statement defines and depends on, and its stored form: a version byte, then JSON. It never
//! has the options of a connector, which may be secret.
//!
//! The names of all fields and variants are part of this format. A new field needs a default that
//! keeps the old meaning, and a feature level.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Definition;
use crate::sql::Types;

const VERSION: u8 = 1;

/// What the text of a statement meant when it was compiled.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Resolution {
    /// Its stream, table or view.
    pub definition: Option<Definition>,
    /// See [`Catalog::put_precise`](super::Catalog::put_precise).
    pub precise: Option<Definition>,
    /// The single type that `CREATE TYPE` defines.
    pub types: Types,
    /// The exact names of the statements that it reads or inserts into.
    pub dependencies: BTreeSet<String>,
}

/// Why a stored resolution cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResolutionError {
    #[error("it has version {0}, which needs a later release")]
    NewerVersion(u8),
    #[error("{0}")]
    Malformed(String),
}

impl Resolution {
    /// The stored form; `None` if that would not be read back unchanged, as for a view, or for types
    /// that are nested more deeply than the JSON parser allows.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut bytes = vec![VERSION];
        serde_json::to_writer(&mut bytes, self).ok()?;
        (Resolution::decode(&bytes).ok()? == *self).then_some(bytes)
    }

    /// Reads the stored form of this or an earlier release.
    ///
    /// # Errors
    /// A later release has stored it, or it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Resolution, ResolutionError> {
        use ResolutionError::{Malformed, NewerVersion};
        let resolution: Resolution = match bytes.split_first() {
            Some((&VERSION, json)) => serde_json::from_slice(json).map_err(|error| Malformed(error.to_string()))?,
            Some((&version, _)) => return Err(NewerVersion(version)),
            None => return Err(Malformed("it is empty".to_owned())),
        };
        if !resolution.definition.iter().chain(&resolution.precise).all(has_valid_indexes) {
            return Err(Malformed("it refers to a column that it does not have".to_owned()));
        }
        Ok(resolution)
    }
}

fn has_valid_indexes(definition: &Definition) -> bool {
    let constrained = definition.constraints.iter().map(|constraint| &constraint.column);
    let mut indexes = constrained.chain(&definition.time_column).chain(&definition.proctime_columns);
    indexes.all(|&index| index < definition.columns.len())
}
