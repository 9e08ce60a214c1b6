//! The `quarantine` file: the pipelines that endanger this broker, until the metadata has their
//! pause (docs/internals/disk.md).

pub mod abort;

use std::collections::BTreeMap;
use std::path::Path;

use crate::env::Env;
use crate::error::Result;
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;

const FILE_NAME: &str = "quarantine";

/// The reason for each pause, by the number of the pipeline.
pub type Reasons = BTreeMap<u64, String>;

pub fn load(env: &Env, directory: &Path) -> Result<Reasons> {
    let path = directory.join(FILE_NAME);
    let body = frame::load(&*env.fs, &path, Kind::QUARANTINE)?.unwrap_or_default();
    let (mut fields, mut reasons) = (FieldReader::new(&path, &body), Reasons::new());
    while !fields.is_at_end() {
        reasons.insert(fields.u64()?, String::from_utf8_lossy(fields.bytes()?).into_owned());
    }
    Ok(reasons)
}

/// Replaces the file, or removes it if there are no reasons.
pub fn save(env: &Env, directory: &Path, reasons: &Reasons) -> Result<()> {
    let (path, mut body) = (directory.join(FILE_NAME), Vec::new());
    for (pipeline, reason) in reasons {
        body.extend(pipeline.to_be_bytes());
        body.extend((reason.len() as u32).to_be_bytes());
        body.extend(reason.as_bytes());
    }
    if !body.is_empty() {
        return ownership::replace(&*env.fs, &path, &frame::encode(Kind::QUARANTINE, &body));
    }
    match frame::kind_of(&*env.fs, &path)? {
        Some(Kind::QUARANTINE) => ownership::remove(&*env.fs, &path),
        _ => Ok(()),
    }
}
