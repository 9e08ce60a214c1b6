//! Creates topics: checks name, counts and configuration, and places the replicas.

use std::collections::BTreeMap;

use leat_config::{Config, Overrides, topic};
use leat_protocol::{ErrorCode, Uuid};

use super::placement::{self, assign_new_topic};
use super::{CREATED_PARTITIONS_MAX, name};
use crate::record::{ConfigEntry, Kind, Placement, TopicCreated, TopicRole};
use crate::{ApiError, Image, Placer};

/// A topic that does not exist yet.
#[derive(Clone, Debug, Default)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    /// Number of partitions; -1 takes the broker's default.
    pub partitions: i32,
    /// Replicas of each partition; -1 takes the broker's default.
    pub replication_factor: i16,
    /// A manual assignment: the brokers of each partition, by its index. If it is not empty,
    /// `partitions` and `replication_factor` must be -1.
    pub assignments: Vec<(i32, &'a [i32])>,
    pub configs: Vec<(&'a str, Option<&'a str>)>,
    pub role: TopicRole,
    pub created_by: Option<&'a str>,
}

/// The placement and configuration of a validated new topic.
#[derive(Debug, Default)]
pub struct TopicPlan {
    pub partitions: Vec<Placement>,
    pub configs: Overrides,
    pub role: TopicRole,
    pub created_by: Option<String>,
}

/// Plans the topics of one request. Each placement takes the earlier ones into account.
#[derive(Debug)]
pub struct TopicPlanner<'a> {
    image: &'a Image,
    config: &'a Config,
    placer: Placer<'a>,
    /// Partitions in the whole request.
    requested_partitions: i64,
    planned_partitions: u64,
}

impl<'a> TopicPlanner<'a> {
    /// `is_alive` tells which brokers are up; they are preferred for replicas.
    pub fn new(image: &'a Image, config: &'a Config, is_alive: impl Fn(i32) -> bool, topics: &[NewTopic<'_>]) -> Self {
        let requested_partitions = topics.iter().map(|topic| topic.requested_partitions(config)).sum();
        TopicPlanner {
            image,
            config,
            placer: Placer::new(image, is_alive),
            requested_partitions,
            planned_partitions: 0,
        }
    }

    /// Checks one topic and places its replicas.
    pub fn create(&mut self, new_topic: &NewTopic<'_>) -> Result<TopicPlan, ApiError> {
        name::check(new_topic.name)?;
        if new_topic.name == name::METADATA_TOPIC_NAME {
            let message = format!("Creation of internal topic {} is prohibited.", name::METADATA_TOPIC_NAME);
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message));
        }
        if self.image.topic(new_topic.name).is_some() {
            return Err(ApiError::new(
                ErrorCode::TOPIC_ALREADY_EXISTS,
                format!("Topic '{}' already exists.", new_topic.name),
            ));
        }
        if self.requested_partitions > CREATED_PARTITIONS_MAX {
            return Err(ApiError::new(
                ErrorCode::POLICY_VIOLATION,
                "Excessively large number of partitions per request.",
            ));
        }
        let configs = new_topic.overrides()?;
        check_configs(new_topic.name, &Overrides::new(), &configs, self.config)?;
        let role = new_topic.role;
        self.placer.set_role(role);
        let partitions = if new_topic.assignments.is_empty() {
            assign_new_topic(&mut self.placer, self.config, new_topic.partitions, new_topic.replication_factor)?
        } else {
            new_topic.manual_placements(self.image)?
        };
        placement::check_capacity(
            self.image,
            self.planned_partitions,
            partitions.len(),
            self.config.leat_max_partitions,
        )?;
        self.planned_partitions += partitions.len() as u64;
        let created_by = new_topic.created_by.filter(|_| self.image.level() >= crate::OWNERSHIP_LEVEL);
        Ok(TopicPlan { partitions, configs, role, created_by: created_by.map(str::to_owned) })
    }
}

/// Checks the values of a topic whose overrides change from `old` to `new`.
pub fn check_configs(name: &str, old: &Overrides, new: &Overrides, config: &Config) -> Result<(), ApiError> {
    topic::check_together(new, config)?;
    if crate::is_internal(name) && new.get("remote.storage.enable").is_some_and(|value| value == "true") {
        let message = format!("{name} is an internal topic, which cannot have remote.storage.enable=true.");
        return Err(ApiError::new(ErrorCode::INVALID_CONFIG, message));
    }
    Ok(leat_config::remote::check_tiering(old, new, config)?)
}

impl<'a> NewTopic<'a> {
    /// A topic with the broker's defaults.
    pub fn with_defaults(name: &'a str) -> Self {
        NewTopic { name, partitions: -1, replication_factor: -1, ..NewTopic::default() }
    }

    fn requested_partitions(&self, config: &Config) -> i64 {
        let requested = match (self.assignments.len(), self.partitions) {
            (0, -1) => config.num_partitions,
            (0, count) => count.max(0),
            (assigned, _) => i32::try_from(assigned).unwrap_or(i32::MAX),
        };
        i64::from(requested)
    }

    fn overrides(&self) -> Result<Overrides, ApiError> {
        let mut overrides = Overrides::new();
        for &(key, value) in &self.configs {
            let Some(value) = value else {
                return Err(ApiError::new(
                    ErrorCode::INVALID_CONFIG,
                    format!("Null value not supported for topic configs: {key}"),
                ));
            };
            let value = topic::check(key, value)?;
            overrides.insert(key.to_owned(), value);
        }
        Ok(overrides)
    }

    /// Validates and returns the client's manual assignment.
    fn manual_placements(&self, image: &Image) -> Result<Vec<Placement>, ApiError> {
        let conflict = |what| format!("A manual partition assignment was specified, but {what} was not set to -1.");
        if self.partitions != -1 {
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, conflict("numPartitions")));
        }
        if self.replication_factor != -1 {
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, conflict("replication factor")));
        }
        let mut placements = BTreeMap::new();
        for &(index, nodes) in &self.assignments {
            if placements.insert(index, placement::validate_assignment(image, nodes)?).is_some() {
                let message = format!("Found multiple manual partition assignments for partition {index}");
                return Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
            }
        }
        if !placements.keys().copied().eq((0..).take(placements.len())) {
            let message = "partitions should be a consecutive 0-based integer sequence";
            return Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
        }
        let placements: Vec<Placement> = placements.into_values().collect();
        placement::validate_replication_factor(&placements, placements.first().map_or(0, |first| first.nodes.len()))?;
        Ok(placements)
    }
}

/// The record that creates a topic.
pub fn record(name: &str, id: Uuid, plan: TopicPlan) -> Kind {
    Kind::TopicCreated(TopicCreated {
        name: name.to_owned(),
        id: id.as_bytes().to_vec(),
        partitions: plan.partitions,
        configs: plan.configs.iter().map(|(key, value)| ConfigEntry::set(key, value)).collect(),
        role: plan.role as i32,
        created_by: plan.created_by,
    })
}
