//! The `scrub` file: how far an unfinished pass over a broker's logs has come (docs/internals/disk.md).

use std::path::Path;

use uuid::Uuid;

use crate::env::Env;
use crate::error::Result;
use crate::frame::{self, FieldReader, Kind};
use crate::hard_state::GroupId;
use crate::ownership;

const FILE_NAME: &str = "scrub";

/// A pass has verified the logs of all lower groups, and that of `group` below `offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    pub group: GroupId,
    pub offset: i64,
    /// When the pass started, in Unix milliseconds.
    pub started_ms: i64,
}

impl Cursor {
    pub fn load(env: &Env, directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(FILE_NAME);
        let Some(body) = frame::load(&*env.fs, &path, Kind::SCRUB)? else { return Ok(None) };
        let mut fields = FieldReader::new(&path, &body);
        let group = GroupId { topic_id: Uuid::from_bytes(fields.array()?), partition: fields.i32()? };
        let cursor = Self { group, offset: fields.i64()?, started_ms: fields.i64()? };
        fields.finish().map(|()| Some(cursor))
    }

    pub fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        let mut body = self.group.topic_id.as_bytes().to_vec();
        body.extend(self.group.partition.to_be_bytes());
        body.extend(self.offset.to_be_bytes());
        body.extend(self.started_ms.to_be_bytes());
        ownership::replace(&*env.fs, &directory.join(FILE_NAME), &frame::encode(Kind::SCRUB, &body))
    }

    pub fn remove(env: &Env, directory: &Path) -> Result<()> {
        let path = directory.join(FILE_NAME);
        match frame::kind_of(&*env.fs, &path)? {
            Some(Kind::SCRUB) => ownership::remove(&*env.fs, &path),
            _ => Ok(()),
        }
    }
}
