//! Creates and deletes topics in the same metadata entry as the records that use or release them, so
//! that no failure leaves a part of the change.

use std::sync::Arc;
use std::time::Duration;

use leat_authorizer::Caller;
use leat_metadata::record::StatementVersions;
use leat_metadata::topics::NewTopic;
use leat_metadata::{ATOMIC_REPLACEMENT_LEVEL, ApiError, Image, Kind, OUTDATED_PLAN, Record, RecordError};
use leat_protocol::{Str, Uuid};
use serde_json::Value;

use super::{TopicRef, create, delete};
use crate::audit::{self, Changes};
use crate::plan::Plan;
use crate::{Admin, Error, MutationOptions, Result};

/// How often a transaction is planned, if other brokers change what it depends on.
const ATTEMPTS_MAX: usize = 16;

/// Metadata records, each planned with the image that the earlier ones lead to.
#[derive(Debug)]
pub struct Transaction<'a> {
    admin: Admin<'a>,
    caller: &'a Caller,
    base: Arc<Image>,
    image: Arc<Image>,
    records: Vec<Record>,
    statements: Option<StatementVersions>,
    steps: Vec<Step>,
}

/// The creation or deletion of topics, for the audit log and the mutation quota.
#[derive(Debug)]
struct Step {
    operation: &'static str,
    names: Vec<Str>,
    partition_counts: Vec<Result<i32>>,
    /// One for each of its records, from the one with this index on.
    changes: Vec<Value>,
    first_record: usize,
}

impl<'a> Admin<'a> {
    /// Commits what `plan` adds to a transaction, unless it fails, and waits up to `leader_timeout` for the leaders
    /// of each new topic. Below feature level 6, a concurrent change can still reject some of the records.
    pub async fn transact<T, E: From<ApiError> + From<RecordError>>(
        self,
        caller: &'a Caller,
        leader_timeout: Duration,
        mut plan: impl FnMut(&mut Transaction<'_>) -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        let mut attempts = 1;
        loop {
            self.sync_image().await;
            let planned = self.server.commit_planned(|image| {
                let image = Arc::new(image.clone());
                let (base, records, steps) = (image.clone(), Vec::new(), Vec::new());
                let mut transaction =
                    Transaction { admin: self, caller, base, image, records, statements: None, steps };
                let result = plan(&mut transaction);
                let Transaction { base, mut records, statements, steps, image, .. } = transaction;
                let is_atomic = image.level() >= ATOMIC_REPLACEMENT_LEVEL;
                if let Some((first, statements)) = records.first_mut().zip(statements.filter(|_| is_atomic))
                    && let Some(kind) = first.kind.take()
                {
                    *first = base.conditional_on(kind, statements);
                }
                let records = records.into_iter().filter(|_| result.is_ok());
                (records.map(|record| Record { is_atomic, ..record }).collect(), (result, steps))
            });
            let (committed, (result, steps)) = planned.await;
            let rejection = committed.iter().flatten().find_map(|outcome| outcome.as_ref().err()).cloned();
            for step in steps {
                let mut outcomes =
                    committed.iter().flat_map(|all| all.iter().skip(step.first_record).take(step.changes.len()));
                if step.has_failed() || (result.is_ok() && outcomes.all(|outcome| outcome.is_ok())) {
                    self.complete(caller, step, committed.is_ok().then_some(leader_timeout)).await;
                }
            }
            let is_outdated = matches!(rejection, Some(RecordError::TopicExists(_) | RecordError::UnknownTopic(_)))
                || rejection == Some(OUTDATED_PLAN);
            if is_outdated && attempts < ATTEMPTS_MAX {
                attempts += 1;
                continue;
            }
            let result = result?;
            committed?;
            return rejection.map_or(Ok(result), |rejection| Err(rejection.into()));
        }
    }

    /// There is no `leader_timeout` if it is unknown whether the step was committed.
    async fn complete(self, caller: &Caller, mut step: Step, leader_timeout: Option<Duration>) {
        self.charge_mutations(caller, MutationOptions::PERMISSIVE, &mut step.partition_counts, |_, count| *count);
        if leader_timeout.is_none() {
            step.changes.iter_mut().for_each(|change| change["unconfirmed"] = true.into());
        }
        let errors = crate::service::errors(&step.partition_counts);
        self.audit(caller, step.operation, &step.names, errors, Changes(step.changes));
        for (name, timeout) in step.names.iter().filter_map(|name| Some((name, leader_timeout?))) {
            self.server.wait_for_leaders(name, timeout).await;
        }
    }
}

impl Step {
    fn has_failed(&self) -> bool {
        self.partition_counts.iter().any(Result::is_err)
    }
}

impl Transaction<'_> {
    /// The image after the records so far.
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// The image before its first record.
    pub fn base(&self) -> &Image {
        &self.base
    }

    /// Has the transaction planned again if one of these statements changes before its entry, or with `excludes_new`,
    /// if any is created. It replaces what an earlier call has set.
    pub fn depend_on<'a>(&mut self, statements: impl IntoIterator<Item = &'a str>, excludes_new: bool) {
        self.statements = Some(self.base.statement_versions(statements, excludes_new));
    }

    /// Adds a record that the caller has authorized.
    pub fn push(&mut self, record: Record) -> std::result::Result<(), RecordError> {
        let record = match record.kind {
            Some(drop @ Kind::StatementDropped(_)) if self.image.level() >= ATOMIC_REPLACEMENT_LEVEL => {
                self.image.conditional(drop)
            }
            _ => record,
        };
        Arc::make_mut(&mut self.image).apply(&record)?;
        self.records.push(record);
        Ok(())
    }

    /// Adds a topic, and returns its id. The mutation quota is charged, but not enforced.
    pub fn create_topic(&mut self, topic: &NewTopic<'_>) -> Result<Uuid> {
        let (server, id) = (self.admin.server, Uuid::new_v4());
        let (_, entries) =
            self.admin.with_authorizer(self.caller, |it| create::authorize(it, std::slice::from_ref(topic)));
        let plan = create::plan(&self.image, &server.peers.writable(), &server.config(), &entries, &mut || id);
        self.add("CreateTopics", vec![topic.name.into()], plan).map(|()| id).map_err(|(_, error)| error)
    }

    /// Deletes the topics of these names, or none of them if one cannot be deleted. The error comes with the name
    /// of that topic. The mutation quota is charged, but not enforced.
    pub fn delete_topics(&mut self, names: &[Str]) -> std::result::Result<(), (Str, Error)> {
        let (config, mut names) = (self.admin.server.config(), names.to_vec());
        names.sort();
        names.dedup();
        let topics = Vec::from_iter(names.iter().map(|name| TopicRef { name: Some(name.clone()), id: None }));
        let (_, entries) =
            self.admin.with_authorizer(self.caller, |it| delete::authorize(it, &self.image, &config, &topics));
        let plan = delete::plan(&self.image, &config, &entries);
        if names.is_empty() { Ok(()) } else { self.add("DeleteTopics", names, plan) }
    }

    /// Adds a plan that has one record for each name, unless it has failed for one.
    fn add<T>(
        &mut self,
        operation: &'static str,
        names: Vec<Str>,
        plan: Plan<T>,
    ) -> std::result::Result<(), (Str, Error)> {
        let mut step = Step {
            operation,
            names,
            partition_counts: Vec::new(),
            changes: Vec::new(),
            first_record: self.records.len(),
        };
        let mut failure = None;
        match plan.into_records() {
            Err((index, error)) => failure = Some((step.names[index].clone(), error)),
            Ok(records) => {
                for (name, record) in step.names.iter().zip(records) {
                    step.changes.push(audit::describe(&self.image, &record));
                    step.partition_counts.push(Ok(match &record.kind {
                        Some(Kind::TopicCreated(created)) => created.partitions.len() as i32,
                        _ => self.image.topic(name).map_or(0, |topic| topic.partition_count()),
                    }));
                    self.push(record).map_err(|rejection| (name.clone(), rejection.into()))?;
                }
            }
        }
        step.partition_counts.extend(failure.iter().map(|(_, error)| Err(error.clone())));
        self.steps.push(step);
        failure.map_or(Ok(()), Err)
    }
}
