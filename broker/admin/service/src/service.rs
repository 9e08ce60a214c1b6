//! [`Admin`], and the steps that all its operations share: authorization, quota and commit.

use std::time::Duration;

use leat_authorizer::operation::Operation;
use leat_authorizer::{Authorized, Authorizer, Caller, Cluster, DenialLog};
use leat_metadata::Image;
use leat_metadata::acl::{self, Client, Resource};
use leat_node::server::Server;

use crate::audit::{self, Changes};
use crate::plan::{Change, Plan};
use crate::{Error, Result};

/// How long a change waits for the newest metadata before it is planned. Enough for an election.
const PLANNING_SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// The most partitions that one request may name, if its response has an entry for each.
pub const NAMED_PARTITIONS_MAX: usize = 100_000;

/// The admin service of one broker.
#[derive(Debug, Clone, Copy)]
pub struct Admin<'a> {
    pub(crate) server: &'a Server,
}

/// Options of the operations that count against `controller_mutation_rate` (KIP-599).
#[derive(Debug, Clone, Copy, Default)]
pub struct MutationOptions {
    pub validate_only: bool,
    /// Accepts entries over the quota and only throttles the client. For old clients that do not
    /// understand [`Error::Throttled`].
    pub permissive_quota: bool,
}

impl MutationOptions {
    /// For a step of a larger operation, which must not fail halfway because of the quota.
    pub(crate) const PERMISSIVE: MutationOptions = MutationOptions { validate_only: false, permissive_quota: true };
}

/// The results of an operation that counts against the mutation quota.
#[derive(Debug)]
pub struct MutationResults<T> {
    /// One result for each distinct entry, in request order.
    pub results: Vec<T>,
    /// How long the caller has to wait before its next request.
    pub throttle_time: Duration,
}

impl<'a> Admin<'a> {
    #[inline]
    pub fn new(server: &'a Server) -> Self {
        Admin { server }
    }

    /// Runs `check` with the caller's permissions in the current image.
    pub fn with_authorizer<R>(&self, caller: &Caller, check: impl FnOnce(&Authorizer<'_>) -> R) -> R {
        let (config, image) = (self.server.config(), self.server.image());
        check(&Authorizer::new(&config, &image, caller, self))
    }

    /// Whether the caller has a permission on some topic, which SQL requires.
    pub fn can_use_sql(&self, caller: &Caller) -> bool {
        leat_authorizer::can_use_sql(&self.server.config(), &self.server.image(), caller.client())
    }

    pub(crate) fn authorize_cluster<O: Operation>(&self, caller: &Caller) -> Result<Authorized<O, Cluster>> {
        Ok(self.with_authorizer(caller, |authorizer| authorizer.authorize(Cluster))?)
    }

    /// Charges the partitions of each entry that has not failed yet to the caller's mutation quota,
    /// and fails the entries that exceed it. Returns the throttle time.
    pub(crate) fn charge_mutations<E>(
        &self,
        caller: &Caller,
        options: MutationOptions,
        entries: &mut [Result<E>],
        partition_count: impl Fn(&Image, &E) -> i32,
    ) -> Duration {
        let mut throttle_time = Duration::ZERO;
        if options.validate_only || caller.is_internal() || !self.server.quotas.is_enabled() {
            return throttle_time;
        }
        let (image, client) = (self.server.image(), (caller.user(), caller.client_id()));
        for entry in entries {
            let Ok(accepted) = entry else { continue };
            let partition_count = f64::from(partition_count(&image, accepted).max(1));
            let charged =
                self.server.quotas.record_mutations(&image, client, partition_count, !options.permissive_quota);
            throttle_time = throttle_time.max(charged.unwrap_or_else(|wait| wait));
            if charged.is_err() {
                *entry = Err(Error::Throttled);
            }
        }
        throttle_time
    }

    /// Waits for the changes that other brokers have acknowledged, on which a request may depend.
    /// Without a quorum, the request is still validated against the local image.
    pub(crate) async fn sync_image(&self) {
        let _ = self.server.sync_image(PLANNING_SYNC_TIMEOUT).await;
    }

    /// Plans a change with the newest image and commits its records. Adds those that apply to
    /// `changes`, if there is an audit log.
    pub(crate) async fn commit<T>(
        &self,
        changes: &mut Changes,
        plan: impl FnOnce(&Image) -> Plan<T>,
    ) -> Vec<Result<T>> {
        self.sync_image().await;
        let planned = self.server.commit_planned(|image| {
            let mut plan = plan(image);
            let audited = plan.records.iter().filter(|_| self.server.audit.is_enabled());
            let described: Vec<_> = audited.map(|record| audit::describe(image, record)).collect();
            (std::mem::take(&mut plan.records), (plan, described))
        });
        let (committed, (plan, mut described)) = planned.await;
        match &committed {
            Ok(outcomes) => {
                let mut outcomes = outcomes.iter();
                described.retain(|_| outcomes.next().is_some_and(|outcome| outcome.is_ok()));
            }
            Err(reason) => {
                tracing::warn!(%reason, "could not commit a metadata change");
                // After a timeout, the records may still be committed.
                described.iter_mut().for_each(|change| change["unconfirmed"] = true.into());
            }
        }
        changes.0.extend(described);
        plan.finish(committed)
    }

    /// Like [`Self::commit`], for an operation with a single result.
    pub(crate) async fn commit_one<T>(
        &self,
        changes: &mut Changes,
        plan: impl FnOnce(&Image) -> Result<Change<T>>,
    ) -> Result<T> {
        self.commit(changes, |image| Plan::from_changes([plan(image)])).await.remove(0)
    }
}

impl DenialLog for Admin<'_> {
    fn denied(&self, client: Client<'_>, operation: acl::Operation, resource: Resource, name: &str) {
        self.server.audit.denied(client, operation, resource, name);
    }
}

/// The errors among the results of a batch.
pub(crate) fn errors<T>(results: &[Result<T>]) -> impl Iterator<Item = &Error> {
    results.iter().filter_map(|result| result.as_ref().err())
}

/// The same error for each of `count` entries.
pub(crate) fn fail_all<T>(count: usize, error: &Error) -> Vec<Result<T>> {
    (0..count).map(|_| Err(error.clone())).collect()
}

pub(crate) fn check_partition_count(count: usize) -> Result<()> {
    match count > NAMED_PARTITIONS_MAX {
        true => Err(Error::invalid(format!("A request can name at most {NAMED_PARTITIONS_MAX} partitions."))),
        false => Ok(()),
    }
}
