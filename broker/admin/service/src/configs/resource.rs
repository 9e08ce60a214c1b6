//! The resources that have a configuration.

use leat_authorizer::HasAclResource;
use leat_metadata::acl::{CLUSTER, Resource};

use crate::{Error, Result};

/// The type of a configuration resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceType {
    Topic,
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
    /// A type that this release does not know, with its id.
    Unknown(i8),
}

/// Kafka's wire value of each resource type.
const RESOURCE_TYPE_IDS: [(ResourceType, i8); 5] = [
    (ResourceType::Topic, 2),
    (ResourceType::Broker, 4),
    (ResourceType::BrokerLogger, 8),
    (ResourceType::ClientMetrics, 16),
    (ResourceType::Group, 32),
];

impl ResourceType {
    pub fn from_id(id: i8) -> Self {
        RESOURCE_TYPE_IDS
            .iter()
            .find(|(_, type_id)| *type_id == id)
            .map_or(ResourceType::Unknown(id), |(kind, _)| *kind)
    }

    pub fn id(self) -> i8 {
        match self {
            ResourceType::Unknown(id) => id,
            resource_type => RESOURCE_TYPE_IDS.iter().find(|(kind, _)| *kind == resource_type).map_or(0, |(_, id)| *id),
        }
    }
}

/// A resource with a configuration. A broker with an empty name is the cluster-wide default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource<'a> {
    pub kind: ResourceType,
    pub name: &'a str,
}

impl ConfigResource<'_> {
    /// An unknown type is invalid for every caller, so this check comes before authorization.
    pub(super) fn check_type(&self) -> Result<()> {
        if let ResourceType::Unknown(id) = self.kind { Err(unknown_type_error(id)) } else { Ok(()) }
    }
}

pub(super) fn unknown_type_error(id: i8) -> Error {
    Error::invalid(format!("Resource type {id} has no configuration; use a topic (2) or a broker (4)."))
}

impl HasAclResource for ConfigResource<'_> {
    fn resource(&self) -> (Resource, &str) {
        match self.kind {
            ResourceType::Topic => (Resource::Topic, self.name),
            ResourceType::Group => (Resource::Group, self.name),
            ResourceType::Broker | ResourceType::BrokerLogger | ResourceType::ClientMetrics => {
                (Resource::Cluster, CLUSTER)
            }
            ResourceType::Unknown(_) => (Resource::Cluster, CLUSTER),
        }
    }
}
