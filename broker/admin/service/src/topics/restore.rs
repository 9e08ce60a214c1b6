//! Restores a topic from a restore point. That can copy any topic, so it needs Alter on the cluster.

use leat_authorizer::operation::Alter;
use leat_backup::restore::topic::Plan;
use leat_cluster_api::{Details, RestoreProgress, RestoreTopic, TopicRestore};
use leat_metadata::Kind;
use leat_metadata::record::{ConfigEntry, TopicCreated, TopicRestoreStarted};
use leat_metadata::topics::{NewTopic, TopicPlanner};
use leat_protocol::{ErrorCode, Uuid};

use crate::audit::Changes;
use crate::{Admin, Caller, Error, Result};

impl<'a> Admin<'a> {
    /// Creates the topic, unless an earlier request has. [`Admin::poll_restore`] then fills it.
    pub async fn restore_topic(self, caller: &'a Caller, request: &'a RestoreTopic) -> Result<TopicRestore> {
        let mut changes = Changes::default();
        let result = self.start_restore(caller, request, &mut changes).await;
        let name = request.name.as_ref().unwrap_or(&request.topic);
        self.audit(caller, "RestoreTopic", [name], result.as_ref().err(), changes);
        result
    }

    /// Continues the restore of a topic, and returns its progress.
    pub async fn poll_restore(
        self,
        caller: &'a Caller,
        topic_id: &'a str,
        skips_lost: bool,
    ) -> Result<Details<RestoreProgress>> {
        self.authorize_cluster::<Alter>(caller)?;
        let topic_id = Uuid::parse_str(topic_id).map_err(|_| Error::invalid("The topic id is not a UUID."))?;
        let progress = leat_backup::restore::topic::poll(self.server, topic_id, skips_lost).await;
        progress.map_err(|error| Error::rejected(error.code, error.message))
    }

    async fn start_restore(
        self,
        caller: &Caller,
        request: &RestoreTopic,
        changes: &mut Changes,
    ) -> Result<TopicRestore> {
        self.authorize_cluster::<Alter>(caller)?;
        self.server.refresh_image().await?;
        let plan = leat_backup::restore::topic::plan(self.server, request).await.map_err(rejection)?;
        let Plan { source, replication_factor, configs, description } = plan;
        if !description.topic_id.is_empty() {
            return Ok(description);
        }
        let topic = NewTopic {
            name: &description.topic,
            partitions: description.partitions,
            replication_factor,
            assignments: Vec::new(),
            configs: configs.iter().map(|(key, value)| (key.as_str(), Some(value.as_str()))).collect(),
            ..Default::default()
        };
        let (config, writable_brokers, id) = (self.server.config(), self.server.peers.writable(), Uuid::new_v4());
        let committing = self.commit_one(changes, |image| {
            let is_writable = |node| writable_brokers.contains_key(&node);
            let planned =
                TopicPlanner::new(image, &config, is_writable, std::slice::from_ref(&topic)).create(&topic)?;
            let created = TopicCreated {
                name: topic.name.to_owned(),
                id: id.as_bytes().to_vec(),
                partitions: planned.partitions,
                configs: planned.configs.iter().map(|(key, value)| ConfigEntry::set(key, value)).collect(),
                ..Default::default()
            };
            Ok(((), vec![Kind::TopicRestoreStarted(Box::new(TopicRestoreStarted { created, source })).into()]))
        });
        committing.await?;
        Ok(TopicRestore { topic_id: id.to_string(), ..description })
    }
}

fn rejection(error: leat_backup::restore::Error) -> Error {
    let code = match error {
        leat_backup::restore::Error::Invalid(_) => ErrorCode::INVALID_REQUEST,
        leat_backup::restore::Error::NotFound(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        leat_backup::restore::Error::InUse(_) => ErrorCode::TOPIC_ALREADY_EXISTS,
        leat_backup::restore::Error::Outage { .. } => ErrorCode::OPERATION_NOT_ATTEMPTED,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    };
    Error::rejected(code, error.to_string())
}
