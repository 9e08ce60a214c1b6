//! The quota entity, as specified on the command line.

use std::collections::BTreeMap;

use leat_client::{QuotaEntity, QuotaKind};

use crate::terminal::error::{Error, Result};

/// An option without a value selects the default, which applies to all without a specific quota.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Clients")]
pub(super) struct EntityArgs {
    /// A user principal. Without NAME: the default for all users
    #[arg(long, value_name = "NAME", num_args = 0..=1)]
    user: Option<Option<String>>,

    /// A client.id. Without ID: the default for all client ids
    #[arg(long, value_name = "ID", num_args = 0..=1)]
    client_id: Option<Option<String>>,

    /// An IP address. Without ADDRESS: the default for all addresses
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, conflicts_with_all = ["user", "client_id"])]
    ip: Option<Option<String>>,
}

impl EntityArgs {
    /// The entity that the options select; `None` if no option was given.
    pub(super) fn entity(&self) -> Option<QuotaEntity> {
        let given = [(QuotaKind::User, &self.user), (QuotaKind::ClientId, &self.client_id), (QuotaKind::Ip, &self.ip)];
        let parts: BTreeMap<_, _> = given
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name.as_ref()?.as_deref().map(Into::into))))
            .collect();
        (!parts.is_empty()).then_some(QuotaEntity { parts })
    }

    pub(super) fn required_entity(&self) -> Result<QuotaEntity> {
        let missing = || Error::Usage("specify the quota entity: --user, --client-id or --ip".to_owned());
        self.entity().ok_or_else(missing)
    }
}
