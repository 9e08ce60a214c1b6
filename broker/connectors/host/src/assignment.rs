//! The part of the metadata that a task depends on. A task restarts only when it changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_config::TopicConfig;
use leat_metadata::{Connector, ConnectorState, Image};
use leat_protocol::Uuid;
use leat_sql_catalog::{AuthContext, MissingPermission};
use leat_sql_runtime::Pipelines;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// Without their holds, which the task itself changes.
    pub(crate) connectors: Vec<Connector>,
    /// The running connectors whose creators lack a permission, with the reason.
    pub(crate) denials: Vec<(Connector, String)>,
    pub(crate) is_sql_enabled: bool,
    connection_version: u64,
    /// The partition count and `max.message.bytes` of each topic of the running connectors.
    topics: Vec<(i32, usize)>,
}

/// The assignments of a partition of the state topic, by task id.
pub(crate) fn assignments(pipelines: &Pipelines, image: &Arc<Image>, partition: i32) -> BTreeMap<Uuid, Assignment> {
    let mut tasks = BTreeMap::<Uuid, Assignment>::new();
    for connector in image.connectors().filter(|it| it.state_partition() == partition) {
        let connector = Connector { hold_offsets: Vec::new(), ..Connector::clone(connector) };
        let task = tasks.entry(connector.task_id()).or_default();
        task.is_sql_enabled = pipelines.server.config().leat_sql_enable;
        task.connection_version = image.connection_of(&connector).map_or(0, |it| it.version);
        if connector.state() == ConnectorState::Running {
            for id in [connector.topic_id(), connector.rejected_topic_id()] {
                task.topics.extend(image.topic_by_id(id).map(|topic| {
                    let config = TopicConfig::resolve(&topic.configs, &pipelines.server.config());
                    (topic.partition_count(), config.max_message_bytes as usize)
                }));
            }
            if let Some(missing) = missing_permission(pipelines, image, &connector) {
                task.denials.push((connector.clone(), format!("{missing}. Then RESUME the connector")));
            }
        }
        task.connectors.push(connector);
    }
    tasks
}

fn missing_permission(pipelines: &Pipelines, image: &Arc<Image>, connector: &Connector) -> Option<MissingPermission> {
    let (creator, config, catalog) = (connector.creator()?, pipelines.server.config(), pipelines.catalog(image));
    let table = catalog.by_number(image.statement(&connector.name)?.number)?.definition()?;
    AuthContext { config: &config, image, client: creator.client() }.require_connector(table).err()
}

impl Assignment {
    /// Whether it has the connectors of `old`, unchanged, and further ones.
    pub(crate) fn only_adds_to(&self, old: &Assignment) -> bool {
        self.connectors.len() > old.connectors.len()
            && old.connectors.iter().all(|it| self.connectors.contains(it))
            && (self.is_sql_enabled, self.connection_version) == (old.is_sql_enabled, old.connection_version)
            && self.denials.is_empty()
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = &Connector> {
        self.connectors.iter().filter(|it| !it.is_dropped())
    }

    pub(crate) fn in_state(&self, state: ConnectorState) -> impl Iterator<Item = &Connector> {
        self.connectors.iter().filter(move |it| it.state() == state)
    }

    pub(crate) fn has(&self, state: ConnectorState) -> bool {
        self.in_state(state).next().is_some()
    }
}
