//! Moves the offsets of a group that is not running, for a replay or to skip records.

use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::offsets::{PartitionOffsets, Reset};
use leat_protocol::{ErrorCode, Str};

use super::Admin;
use crate::offsets::{Query, list_all};
use crate::{Error, IsolationLevel, Start, TopicPartition};

/// Where [`Admin::reset_group`] moves a group. By default, it applies to all partitions of the
/// topics in which the group has committed.
#[derive(Debug, Clone)]
#[must_use]
pub struct GroupReset {
    target: Target,
    topics: BTreeSet<Str>,
    partitions: Option<BTreeSet<TopicPartition>>,
    isolation: IsolationLevel,
    is_dry_run: bool,
}

#[derive(Debug, Clone)]
enum Target {
    All(Reset),
    Each(BTreeMap<TopicPartition, i64>),
}

/// What [`Admin::reset_group`] did in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetChange {
    pub partition: TopicPartition,
    /// The committed offset before the reset, if there was one.
    pub from: Option<i64>,
    pub to: i64,
}

impl GroupReset {
    fn new(target: Target) -> Self {
        Self {
            target,
            topics: BTreeSet::new(),
            partitions: None,
            isolation: IsolationLevel::ReadUncommitted,
            is_dry_run: false,
        }
    }

    /// Moves each partition to `start`.
    pub fn to(start: Start) -> Self {
        Self::new(Target::All(match start {
            Start::Earliest => Reset::Earliest,
            Start::Latest => Reset::Latest,
            Start::Offset(offset) => Reset::Offset(offset),
            Start::Timestamp(timestamp) => Reset::Timestamp(timestamp),
            Start::Last(count) => Reset::Last(count),
        }))
    }

    /// Moves only these partitions, each to its own offset.
    pub fn to_offsets(offsets: impl IntoIterator<Item = (TopicPartition, i64)>) -> Self {
        let offsets = BTreeMap::from_iter(offsets);
        Self::new(Target::Each(offsets.clone())).partitions(offsets.into_keys())
    }

    /// Adds `count`, which can be negative, to each offset that the group has committed.
    pub fn shift(count: i64) -> Self {
        Self::new(Target::All(Reset::Shift(count)))
    }

    /// Selects all partitions of a topic; call it once for each topic. The group need not exist.
    pub fn topic(mut self, name: impl AsRef<str>) -> Self {
        self.topics.insert(name.as_ref().into());
        self
    }

    /// Selects these partitions. The group need not exist.
    pub fn partitions(mut self, partitions: impl IntoIterator<Item = TopicPartition>) -> Self {
        self.partitions.get_or_insert_default().extend(partitions);
        self
    }

    /// With `read_committed`, a log ends before its first open transaction.
    pub fn isolation_level(mut self, isolation: IsolationLevel) -> Self {
        self.isolation = isolation;
        self
    }

    /// Whether to only return the changes. A dry run works on a running group too.
    pub fn dry_run(mut self, is_dry_run: bool) -> Self {
        self.is_dry_run = is_dry_run;
        self
    }
}

impl From<Start> for GroupReset {
    fn from(start: Start) -> Self {
        Self::to(start)
    }
}

impl Admin {
    /// Sets the offsets from which a consumer group or share group resumes, and returns the changes.
    /// An offset outside the log is clamped to its nearest end.
    ///
    /// ```no_run
    /// # use leat_client::{Admin, Error, GroupReset, Start, TopicPartition};
    /// # async fn guide(admin: Admin) -> Result<(), Error> {
    /// admin.reset_group("billing", Start::Earliest).await?;
    /// admin.reset_group("audit", GroupReset::to(Start::Timestamp(1_767_225_600_000)).topic("orders")).await?;
    /// admin.reset_group("audit", GroupReset::to_offsets([(TopicPartition::new("orders", 0), 1200)])).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - The code `NON_EMPTY_GROUP` if the group has members. Nothing has changed.
    /// - [`Error::Invalid`] if no topic is selected and the group has no committed offset.
    /// - [`Error::UnknownTopic`] if a selected topic or partition does not exist.
    /// - The first partition's error, if the coordinator rejects some. The others have moved.
    pub async fn reset_group(&self, group: &str, reset: impl Into<GroupReset>) -> Result<Vec<OffsetChange>, Error> {
        let reset = reset.into();
        let description = self.describe_group(group).await?;
        if !description.members.is_empty() && !reset.is_dry_run {
            return Err(running_error(group));
        }
        let is_share_group = &*description.protocol_type == "share";
        let committed: BTreeMap<_, _> = if is_share_group {
            self.list_share_group_offsets(group).await?.into_iter().map(|(key, it)| (key, it.start)).collect()
        } else {
            self.list_group_offsets(group).await?.into_iter().map(|(key, it)| (key, it.offset)).collect()
        };
        let partitions = self.select_partitions(group, &reset, &committed).await?;
        let changes = self.plan_reset(&reset, partitions, &committed).await?;
        if reset.is_dry_run || changes.is_empty() {
            return Ok(changes);
        }
        let offsets = Vec::from_iter(changes.iter().map(|change| (change.partition.clone(), change.to)));
        let results = if is_share_group {
            self.alter_share_group_offsets(group, &offsets).await?
        } else {
            let offsets = Vec::from_iter(offsets.into_iter().map(|(partition, to)| (partition, to.into())));
            self.alter_group_offsets(group, &offsets).await?
        };
        match results.into_iter().find_map(Result::err) {
            // A member has joined meanwhile.
            Some(error) if error.kind() == crate::ErrorKind::Rebalanced => Err(running_error(group)),
            Some(error) => Err(error),
            None => Ok(changes),
        }
    }

    async fn select_partitions(
        &self,
        group: &str,
        reset: &GroupReset,
        committed: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeSet<TopicPartition>, Error> {
        let is_default = reset.topics.is_empty() && reset.partitions.is_none();
        let mut selected = reset.partitions.clone().unwrap_or_default();
        let partitions = selected.iter().chain(committed.keys().filter(|_| is_default));
        let names = BTreeSet::from_iter(partitions.map(|partition| &partition.topic).chain(&reset.topics));
        let names = Vec::from_iter(names.into_iter().map(|name| &**name));
        let mut existing = BTreeSet::new();
        for topic in if names.is_empty() { Vec::new() } else { self.describe_topics(&names).await? } {
            match topic {
                Ok(topic) => existing
                    .extend(topic.partitions.iter().map(|it| TopicPartition::new(topic.name.clone(), it.partition))),
                Err(Error::UnknownTopic(_)) if is_default => {}
                Err(error) => return Err(error),
            }
        }
        if let Some(missing) = selected.difference(&existing).next() {
            return Err(Error::UnknownTopic(missing.to_string()));
        }
        selected.extend(existing.into_iter().filter(|partition| is_default || reset.topics.contains(&partition.topic)));
        if is_default && selected.is_empty() {
            return Err(Error::Invalid(format!(
                "group {group} has no committed offset: check its name, or select a topic with GroupReset::topic"
            )));
        }
        Ok(selected)
    }

    async fn plan_reset(
        &self,
        reset: &GroupReset,
        partitions: BTreeSet<TopicPartition>,
        committed: &BTreeMap<TopicPartition, i64>,
    ) -> Result<Vec<OffsetChange>, Error> {
        let list = |query: Query| {
            let queries = partitions.iter().map(|partition| (partition.clone(), query)).collect();
            list_all(&self.cluster, queries, reset.isolation, self.timeouts().0)
        };
        // The ends come before the lookup by time, so that a record appended between them is not skipped.
        let (starts, ends) = (list(Query::EARLIEST).await?, list(Query::LATEST).await?);
        let by_time = match reset.target {
            Target::All(Reset::Timestamp(timestamp)) => list(Query::at(timestamp)).await?,
            _ => Default::default(),
        };
        let change = |partition: TopicPartition| {
            let offsets = PartitionOffsets {
                start: starts.get(&partition)?.offset,
                end: ends.get(&partition)?.offset,
                committed: committed.get(&partition).copied(),
                at_timestamp: by_time.get(&partition).map(|listed| listed.offset).filter(|offset| *offset >= 0),
            };
            let target = match &reset.target {
                Target::All(target) => *target,
                Target::Each(offsets) => Reset::Offset(*offsets.get(&partition)?),
            };
            Some(OffsetChange { from: offsets.committed, to: target.resolve(offsets)?, partition })
        };
        Ok(partitions.into_iter().filter_map(change).collect())
    }
}

fn running_error(group: &str) -> Error {
    let message = "the group has members: stop them before resetting it. A static or killed member remains until \
        its session expires, or until Admin::remove_group_members";
    Error::broker(ErrorCode::NON_EMPTY_GROUP, Some(message), format!("reset of group {group}"))
}
