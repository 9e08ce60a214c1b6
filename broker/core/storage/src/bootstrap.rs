//! How a node joined its cluster (docs/internals/disk.md, "`cluster`"): its directory id, its replica id in
//! the metadata group, and that group's initial voters, which the metadata log does not contain.

use std::path::Path;

use uuid::Uuid;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;

const CLUSTER: Kind = Kind::CLUSTER;

/// A file with more initial voters is rejected.
const INITIAL_VOTERS_MAX: u32 = 1024;

/// An initial voter of the metadata group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialVoter {
    pub node_id: i32,
    /// The voter's replica id in the metadata group; at least 1.
    pub replica_id: u64,
    /// Inter-broker `host:port`; empty for a standalone node.
    pub address: String,
}

/// Contents of a data directory's `cluster` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapInfo {
    /// Generated randomly when the directory is created, so a replacement disk in the same node has
    /// a different id.
    pub directory_id: Uuid,
    /// Id of this node's replica of the metadata log; 0 while its request to join the cluster is
    /// pending.
    pub replica_id: u64,
    pub initial_voters: Vec<InitialVoter>,
}

impl BootstrapInfo {
    /// Loads the file; `None` if it does not exist.
    pub fn load(env: &Env, directory: &Path) -> Result<Option<BootstrapInfo>> {
        let path = directory.join("cluster");
        let Some(body) = frame::load(&*env.fs, &path, CLUSTER).map_err(Error::of_identity_file)? else {
            return Ok(None);
        };
        let mut fields = FieldReader::new(&path, &body);
        let directory_id = Uuid::from_bytes(fields.array()?);
        let replica_id = fields.u64()?;
        let count = fields.u32()?;
        if count > INITIAL_VOTERS_MAX {
            return Err(Error::corrupt(&path, 0, format!("it lists too many initial voters ({count})")));
        }
        let mut initial_voters = Vec::new();
        for _ in 0..count {
            initial_voters.push(InitialVoter {
                node_id: fields.i32()?,
                replica_id: fields.u64()?,
                address: fields.string()?,
            });
        }
        fields.finish()?;
        Ok(Some(BootstrapInfo { directory_id, replica_id, initial_voters }))
    }

    pub fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        env.fs.create_private_dir(directory).map_err(|e| Error::io("create", directory, e))?;
        let mut body = self.directory_id.as_bytes().to_vec();
        body.extend_from_slice(&self.replica_id.to_be_bytes());
        body.extend_from_slice(&u32::try_from(self.initial_voters.len()).unwrap_or(u32::MAX).to_be_bytes());
        for voter in &self.initial_voters {
            body.extend_from_slice(&voter.node_id.to_be_bytes());
            body.extend_from_slice(&voter.replica_id.to_be_bytes());
            frame::put_string(&mut body, &voter.address);
        }
        ownership::replace(&*env.fs, &directory.join("cluster"), &frame::encode(CLUSTER, &body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let temp = tempfile::tempdir().unwrap();
        let bootstrap = BootstrapInfo {
            directory_id: Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
            replica_id: 2,
            initial_voters: vec![InitialVoter { node_id: 1, replica_id: 1, address: "a:1".into() }],
        };
        bootstrap.save(&Env::default(), temp.path()).unwrap();
        let bytes = std::fs::read(temp.path().join("cluster")).unwrap();
        assert!(bytes.starts_with(b"LEATCLUS"));
        let body: Vec<u8> = [
            &bootstrap.directory_id.as_bytes()[..],
            &[0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 1],
            &[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1],
            &[0, 3],
            b"a:1",
        ]
        .concat();
        assert_eq!(&bytes[frame::HEADER_LEN..], body);
        assert_eq!(BootstrapInfo::load(&Env::default(), temp.path()).unwrap(), Some(bootstrap));
    }

    #[test]
    fn a_missing_file_is_none_and_a_corrupt_file_is_an_error() {
        let temp = tempfile::tempdir().unwrap();
        assert_eq!(BootstrapInfo::load(&Env::default(), temp.path()).unwrap(), None);
        std::fs::write(temp.path().join("cluster"), b"LEATCLUSx").unwrap();
        assert!(BootstrapInfo::load(&Env::default(), temp.path()).is_err());
    }
}
