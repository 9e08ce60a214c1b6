//! Users and access control, for the program that runs the broker and therefore needs no authorization.

use leat_admin::{Admin, access_control};
use leat_config::Config;
use leat_node::error::Error;
use leat_node::shard::Command;

use super::{Broker, block_on};

impl Broker {
    pub(super) fn check_access_control(&self) -> Result<(), Error> {
        access_control::check(&self.server).map_err(|error| Error::Failed(error.to_string()))
    }

    pub(super) fn set_up_access_control(&self, config: &Config) -> Result<(), Error> {
        let server = self.server.clone();
        self.until_committed(|| Admin::new(&self.server).create_bootstrap_user(config))?;
        if !block_on(access_control::store(&server))? {
            self.server.shards()[0].send(Command::Run(Box::new(move || {
                tokio::task::spawn_local(access_control::store_eventually(server));
            })));
        }
        // The next start checks the checkpoint before it learns which later entries are committed.
        if config.leat_security_downgrade {
            block_on(self.server.shard(&self.server.metadata).save_checkpoint(&self.server.metadata))?;
        }
        Ok(())
    }

    /// Whether the cluster has a password for `user`.
    pub fn has_user(&self, user: &str) -> bool {
        self.server.image().credentials_of(user).next().is_some()
    }

    /// Whether `password` is the password of `user`, for `PLAIN`, `SCRAM-SHA-256` or
    /// `SCRAM-SHA-512` as `mechanism`.
    pub fn has_password(&self, user: &str, mechanism: &str, password: &str) -> bool {
        Admin::new(&self.server).has_password(user, mechanism, password)
    }

    /// Creates a user. If it exists, it keeps its password.
    ///
    /// # Errors
    /// Fails if the cluster cannot commit the change.
    pub fn create_user(&self, user: &str, password: &str) -> Result<(), Error> {
        let created = block_on(Admin::new(&self.server).create_user(user, password))?;
        created.map_err(|error| Error::Failed(error.to_string()))
    }
}
