//! Futures of an admin client: a change is applied fully or not at all, and the next call works.

use std::time::Duration;

use leat_client::cluster_api::{Change, MirrorRequest};
use leat_client::{
    Acl, AclFilter, AclOperation, AclResource, Admin, CommittedOffset, ConfigOperation, ConfigResource,
    DelegationToken, Election, Error, ErrorCode, FeatureUpdate, IsolationLevel, MemberName, NewDelegationToken,
    NewPartitions, NewTopic, OffsetSpec, QuotaChange, QuotaEntity, QuotaFilter, ResourceKind, ScramChange,
    ScramMechanism, TopicPartition, TransactionFilter, Uuid, raw,
};
use leat_tests::wait::wait_until_async;

use super::super::access::if_supported;
use super::super::{admin, fill, first, topic, unique};
use super::{at_every_point, cases, drop_at};

cases! {
    AdminConfig::build => build,
    Admin::close => close,
    Admin::create_topic => create_topic,
    Admin::create_topics => create_topics,
    Admin::delete_topics => delete_topics,
    Admin::create_partitions => create_partitions,
    Admin::list_topics => list_topics,
    Admin::describe_topics => describe_topics,
    Admin::describe_configs => describe_configs,
    Admin::alter_configs => alter_configs,
    Admin::incremental_alter_configs => incremental_alter_configs,
    Admin::list_config_resources => list_config_resources,
    Admin::describe_cluster => describe_cluster,
    Admin::describe_log_dirs => describe_log_dirs,
    Admin::alter_replica_log_dirs => alter_replica_log_dirs,
    Admin::replica_ends => replica_ends,
    Admin::list_offsets => list_offsets,
    Admin::delete_records => delete_records,
    Admin::describe_producers => describe_producers,
    Admin::list_groups => list_groups,
    Admin::describe_groups => describe_groups,
    Admin::list_group_offsets => list_group_offsets,
    Admin::reset_group => reset_group,
    Admin::alter_group_offsets => alter_group_offsets,
    Admin::delete_group_offsets => delete_group_offsets,
    Admin::delete_groups => delete_groups,
    Admin::remove_group_members => remove_group_members,
    Admin::elect_leaders => elect_leaders,
    Admin::recover_partitions => recover_partitions,
    Admin::reassign_partitions => reassign_partitions,
    Admin::list_partition_reassignments => list_partition_reassignments,
    Admin::unregister_broker => unregister_broker,
    Admin::cluster_health => cluster_health,
    Admin::cluster_status => cluster_status,
    Admin::check_restart => check_restart,
    Admin::plan_change => plan_change,
    Admin::execute_change => execute_change,
    Admin::mirror => mirror,
    Fetcher::fetch => raw_fetch,
    Fetcher::epoch_ends => epoch_ends,
    Admin::start_backup => start_backup,
    Admin::start_partial_backup => start_partial_backup,
    Admin::start_backup_verification => start_backup_verification,
    Admin::backup_job => backup_job,
    Admin::list_backups => list_backups,
    Admin::describe_backup => describe_backup,
    Admin::backup_job_details => backup_job_details,
    Admin::list_backup_details => list_backup_details,
    Admin::describe_backup_details => describe_backup_details,
    Admin::delete_backup => delete_backup,
    Admin::restore_topic => restore_topic,
    Admin::poll_restore => poll_restore,
    Admin::poll_restore_details => poll_restore_details,
    Admin::list_transactions => list_transactions,
    Admin::describe_transactions => describe_transactions,
    Admin::abort_transaction => abort_transaction,
    Admin::fence_producers => fence_producers,
    Admin::describe_metadata_quorum => describe_metadata_quorum,
    Admin::add_raft_voter => add_raft_voter,
    Admin::remove_raft_voter => remove_raft_voter,
    Admin::describe_features => describe_features,
    Admin::update_features => update_features,
    Admin::describe_acls => describe_acls,
    Admin::create_acls => create_acls,
    Admin::delete_acls => delete_acls,
    Admin::describe_client_quotas => describe_client_quotas,
    Admin::alter_client_quotas => alter_client_quotas,
    Admin::describe_scram_credentials => describe_scram_credentials,
    Admin::alter_scram_credentials => alter_scram_credentials,
    Admin::create_delegation_token => create_delegation_token,
    Admin::renew_delegation_token => renew_delegation_token,
    Admin::expire_delegation_token => expire_delegation_token,
    Admin::describe_delegation_tokens => describe_delegation_tokens,
}

/// Drops `query` at every point, each time with a new client that is not connected yet.
pub(super) async fn check_query<T>(bootstrap: &str, query: impl AsyncFn(&Admin) -> T) -> T {
    at_every_point(async |point| {
        let admin = admin(bootstrap).await;
        let result = drop_at(point, query(&admin)).await;
        admin.close().await;
        result
    })
    .await
}

/// A topic with two partitions, of which the first has 100 records.
async fn filled_topic(bootstrap: &str) -> String {
    let topic = topic(bootstrap, "dropped-admin", 2).await;
    fill(bootstrap, &topic, 100).await;
    topic
}

/// Drops `change` at every point, then repeats it. The error `already_done` means that the first
/// call took effect.
async fn check_change<T>(
    bootstrap: &str,
    already_done: ErrorCode,
    change: impl AsyncFn(&Admin, &str) -> Result<T, Error>,
) {
    let admin = admin(bootstrap).await;
    at_every_point(async |point| {
        let topic = filled_topic(bootstrap).await;
        let changed = drop_at(point, change(&admin, &topic)).await;
        if let Err(error) = change(&admin, &topic).await {
            assert_eq!((error.code(), point > 0), (Some(already_done), true));
        }
        changed
    })
    .await
    .unwrap();
}

async fn build(bootstrap: String) {
    let build = async |point| drop_at(point, Admin::builder().bootstrap(&bootstrap).build()).await;
    drop(at_every_point(build).await.unwrap());
}

async fn close(bootstrap: String) {
    check_query(&bootstrap, async |admin| admin.close().await).await;
}

async fn create_topic(bootstrap: String) {
    let create = async |admin: &Admin, topic: &str| admin.create_topic(NewTopic::new(format!("{topic}-new"))).await;
    check_change(&bootstrap, ErrorCode::TOPIC_ALREADY_EXISTS, create).await;
}

async fn create_topics(bootstrap: String) {
    let create = async |admin: &Admin, topic: &str| {
        let new = NewTopic::new(format!("{topic}-new")).partitions(1);
        admin.create_topics(&[new], false).await.unwrap().remove(0)
    };
    check_change(&bootstrap, ErrorCode::TOPIC_ALREADY_EXISTS, create).await;
}

async fn delete_topics(bootstrap: String) {
    let delete = async |admin: &Admin, topic: &str| admin.delete_topics(&[topic]).await.unwrap().remove(0);
    check_change(&bootstrap, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, delete).await;
}

async fn create_partitions(bootstrap: String) {
    let grow = async |admin: &Admin, topic: &str| {
        admin.create_partitions(&[NewPartitions::increase_to(topic, 3)], false).await.unwrap().remove(0)
    };
    check_change(&bootstrap, ErrorCode::INVALID_PARTITIONS, grow).await;
}

async fn list_topics(bootstrap: String) {
    let topic = filled_topic(&bootstrap).await;
    let topics = check_query(&bootstrap, async |admin| admin.list_topics().await.unwrap()).await;
    assert!(topics.iter().any(|listed| listed.name == *topic));
}

async fn describe_topics(bootstrap: String) {
    let topic = filled_topic(&bootstrap).await;
    let described =
        check_query(&bootstrap, async |admin| admin.describe_topics(&[&topic]).await.unwrap().remove(0)).await;
    assert_eq!(described.unwrap().partitions.len(), 2);
}

async fn describe_configs(bootstrap: String) {
    let resource = [ConfigResource::topic(filled_topic(&bootstrap).await)];
    let entries =
        check_query(&bootstrap, async |admin| admin.describe_configs(&resource).await.unwrap().remove(0)).await;
    assert!(entries.unwrap().iter().any(|entry| entry.name == "retention.ms"));
}

async fn alter_configs(bootstrap: String) {
    let resource = ConfigResource::topic(filled_topic(&bootstrap).await);
    let configs = [("retention.ms".into(), Some("-1".into()))];
    check_query(&bootstrap, async |admin| admin.alter_configs(&resource, &configs, false).await).await.unwrap();
}

async fn incremental_alter_configs(bootstrap: String) {
    let resource = ConfigResource::topic(filled_topic(&bootstrap).await);
    let changes = [("retention.ms".into(), ConfigOperation::Set("-1".into()))];
    check_query(&bootstrap, async |admin| admin.incremental_alter_configs(&resource, &changes, false).await)
        .await
        .unwrap();
}

async fn list_config_resources(bootstrap: String) {
    let resource = ConfigResource::topic(filled_topic(&bootstrap).await);
    let kinds = [ResourceKind::Topic];
    let listed = check_query(&bootstrap, async |admin| admin.list_config_resources(&kinds).await.unwrap()).await;
    assert!(listed.contains(&resource));
}

async fn describe_cluster(bootstrap: String) {
    assert!(!check_query(&bootstrap, async |admin| admin.describe_cluster().await.unwrap()).await.brokers.is_empty());
}

async fn describe_log_dirs(bootstrap: String) {
    assert!(!check_query(&bootstrap, async |admin| admin.describe_log_dirs(&[]).await.unwrap()).await.is_empty());
}

async fn alter_replica_log_dirs(bootstrap: String) {
    let moves = [(first(&filled_topic(&bootstrap).await), "/no/such/folder".into())];
    let node = admin(&bootstrap).await.describe_cluster().await.unwrap().brokers[0].id;
    let moved =
        check_query(&bootstrap, async |admin| admin.alter_replica_log_dirs(node, &moves).await.unwrap().remove(0));
    assert_eq!(moved.await.unwrap_err().code(), Some(ErrorCode::LOG_DIR_NOT_FOUND));
}

async fn replica_ends(bootstrap: String) {
    let partition = [first(&filled_topic(&bootstrap).await)];
    let ends = check_query(&bootstrap, async |admin| {
        let described = admin.describe_topics(&[&partition[0].topic]).await.unwrap().remove(0).unwrap();
        admin.replica_ends(described.partitions[0].leader.unwrap(), &partition).await.unwrap()
    });
    assert_eq!(ends.await[&partition[0]], 100);
}

async fn list_offsets(bootstrap: String) {
    let specs = [(first(&filled_topic(&bootstrap).await), OffsetSpec::Latest)];
    let level = IsolationLevel::ReadUncommitted;
    let found = check_query(&bootstrap, async |admin| admin.list_offsets(&specs, level).await.unwrap()).await;
    assert_eq!(found[0].offset, Some(100));
}

async fn describe_producers(bootstrap: String) {
    let partition = [first(&filled_topic(&bootstrap).await)];
    let found = check_query(&bootstrap, async |admin| admin.describe_producers(&partition).await.remove(0)).await;
    assert_eq!(found.unwrap().len(), 1);
}

async fn reassign_partitions(bootstrap: String) {
    let moves = [(first(&filled_topic(&bootstrap).await), None)];
    let cancelled =
        check_query(&bootstrap, async |admin| admin.reassign_partitions(&moves).await.unwrap().remove(0)).await;
    assert_eq!(cancelled.unwrap_err().code(), Some(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS));
}

async fn unregister_broker(bootstrap: String) {
    let rejected = check_query(&bootstrap, async |admin| admin.unregister_broker(987_654).await).await;
    assert_eq!(rejected.unwrap_err().code(), Some(ErrorCode::BROKER_ID_NOT_REGISTERED));
}

async fn cluster_health(bootstrap: String) {
    let health = if_supported(check_query(&bootstrap, async |admin| admin.cluster_health().await).await);
    assert!(health.is_none_or(|health| health.now > 0));
}

async fn cluster_status(bootstrap: String) {
    let status = if_supported(check_query(&bootstrap, async |admin| admin.cluster_status(None).await).await);
    assert!(status.is_none_or(|status| !status.brokers.is_empty()));
}

/// The broker has no object store, and Apache Kafka does not have the request.
async fn restore_topic(bootstrap: String) {
    let request = leat_client::cluster_api::RestoreTopic { topic: "absent".to_owned(), ..Default::default() };
    let error = check_query(&bootstrap, async |admin| admin.restore_topic(&request).await).await.unwrap_err();
    assert!(matches!(error, Error::Unsupported(_)) || error.to_string().contains("leat.remote.url"), "{error}");
}

async fn poll_restore(bootstrap: String) {
    let topic_id = leat_client::Uuid::max().to_string();
    let restore = leat_client::cluster_api::TopicRestore { topic_id, ..Default::default() };
    let error = check_query(&bootstrap, async |admin| admin.poll_restore(&restore).await).await.unwrap_err();
    assert!(matches!(error, Error::Unsupported(_)) || error.to_string().contains("was deleted"), "{error}");
}

async fn poll_restore_details(bootstrap: String) {
    let topic_id = leat_client::Uuid::max().to_string();
    let restore = leat_client::cluster_api::TopicRestore { topic_id, ..Default::default() };
    let error =
        check_query(&bootstrap, async |admin| admin.poll_restore_details(&restore, true).await).await.unwrap_err();
    assert!(matches!(error, Error::Unsupported(_)) || error.to_string().contains("was deleted"), "{error}");
}

async fn check_restart(bootstrap: String) {
    let broker = admin(&bootstrap).await.describe_cluster().await.unwrap().brokers[0].id;
    let check = if_supported(check_query(&bootstrap, async |admin| admin.check_restart(broker).await).await);
    assert!(check.is_none_or(|check| check.broker == broker));
}

async fn mirror(bootstrap: String) {
    let request = MirrorRequest::Describe { name: None };
    let mirrors = if_supported(check_query(&bootstrap, async |admin| admin.mirror(&request).await).await);
    assert!(mirrors.is_none_or(|mirrors| mirrors.is_empty()));
}

/// A partition with 100 records, and its leader.
async fn raw_partition(bootstrap: &str, admin: &Admin) -> (TopicPartition, raw::Leader) {
    let partition = first(&filled_topic(bootstrap).await);
    raw::track(admin, [partition.topic.clone()].into());
    wait_until_async("the leader is known", async || raw::leader(admin, &partition).is_some()).await;
    let leader = raw::leader(admin, &partition).unwrap();
    (partition, leader)
}

async fn raw_fetch(bootstrap: String) {
    let admin = admin(&bootstrap).await;
    let (partition, leader) = raw_partition(&bootstrap, &admin).await;
    let wanted = [raw::PartitionFetch {
        partition: partition.clone(),
        topic_id: leader.topic_id,
        offset: 0,
        leader_epoch: leader.epoch,
        max_bytes: 1 << 20,
    }];
    at_every_point(async |point| {
        let mut fetcher = raw::Fetcher::new(&admin, leader.node);
        let result = drop_at(point, fetcher.fetch(&wanted, 1 << 20, Duration::ZERO)).await;
        assert_eq!(fetcher.fetch(&wanted, 1 << 20, Duration::ZERO).await.unwrap()[&partition].high_watermark, 100);
        result
    })
    .await
    .unwrap();
}

async fn epoch_ends(bootstrap: String) {
    let (partition, leader) = raw_partition(&bootstrap, &admin(&bootstrap).await).await;
    let asked = [(partition.clone(), leader.epoch, leader.epoch)];
    let ends = async |admin: &Admin| {
        // A new client knows no broker yet.
        admin.describe_cluster().await.unwrap();
        raw::Fetcher::new(admin, leader.node).epoch_ends(&asked).await.unwrap()
    };
    assert_eq!(check_query(&bootstrap, ends).await[&partition].end_offset, 100);
}

/// The suite's brokers have no object store, so every request about backups is rejected.
fn assert_no_store<T: std::fmt::Debug>(result: Result<T, leat_client::Error>) {
    if !result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::INVALID_CONFIG)) {
        assert!(if_supported(result).is_none());
    }
}

async fn start_backup(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.start_backup(false).await).await);
}

async fn start_partial_backup(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.start_partial_backup(false).await).await);
}

async fn start_backup_verification(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.start_backup_verification(None).await).await);
}

async fn backup_job(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.backup_job("job").await).await);
}

async fn list_backups(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.list_backups().await).await);
}

async fn describe_backup(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.describe_backup(None).await).await);
}

async fn backup_job_details(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.backup_job_details("job").await).await);
}

async fn list_backup_details(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.list_backup_details().await).await);
}

async fn describe_backup_details(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.describe_backup_details(None).await).await);
}

async fn delete_backup(bootstrap: String) {
    assert_no_store(check_query(&bootstrap, async |admin| admin.delete_backup("id").await).await);
}

async fn plan_change(bootstrap: String) {
    let pin = Change::Pin { topic: Some(filled_topic(&bootstrap).await), partitions: Vec::new(), pinned: true };
    let plan = if_supported(check_query(&bootstrap, async |admin| admin.plan_change(&pin).await).await);
    assert!(plan.is_none_or(|plan| plan.has_effect && !plan.executed));
}

async fn execute_change(bootstrap: String) {
    let pin = Change::Pin { topic: Some(filled_topic(&bootstrap).await), partitions: Vec::new(), pinned: true };
    if if_supported(check_query(&bootstrap, async |admin| admin.execute_change(&pin).await).await).is_some() {
        assert!(!admin(&bootstrap).await.plan_change(&pin).await.unwrap().has_effect);
    }
}

/// Takes several requests: all are sent, even if the future is dropped.
async fn delete_records(bootstrap: String) {
    let admin = admin(&bootstrap).await;
    at_every_point(async |point| {
        let topics = [filled_topic(&bootstrap).await, filled_topic(&bootstrap).await];
        let partitions = topics.each_ref().map(|topic| first(topic));
        let before = partitions.clone().map(|partition| (partition, 60));
        let deleted = drop_at(point, admin.delete_records(&before)).await;
        let specs = partitions.map(|partition| (partition, OffsetSpec::Earliest));
        let start_offsets = async || admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await.unwrap();
        let expected = Some(if point == 0 { 0 } else { 60 });
        wait_until_async("the call has taken effect", async || {
            start_offsets().await.iter().all(|found| found.offset == expected)
        })
        .await;
        deleted
    })
    .await;
}

/// Two groups that have committed an offset.
async fn groups(admin: &Admin, partition: &TopicPartition) -> [String; 2] {
    let groups = [unique("dropped-a"), unique("dropped-b")];
    for group in &groups {
        admin.alter_group_offsets(group, &[(partition.clone(), 5.into())]).await.unwrap().remove(0).unwrap();
    }
    groups
}

async fn list_groups(bootstrap: String) {
    let [group, _] = groups(&admin(&bootstrap).await, &first(&filled_topic(&bootstrap).await)).await;
    let listed = check_query(&bootstrap, async |admin| admin.list_groups().await.unwrap()).await;
    assert!(listed.iter().any(|listed| listed.group == *group));
}

async fn describe_groups(bootstrap: String) {
    let [group, _] = groups(&admin(&bootstrap).await, &first(&filled_topic(&bootstrap).await)).await;
    let described =
        check_query(&bootstrap, async |admin| admin.describe_groups(&[&group]).await.remove(0).unwrap()).await;
    assert_eq!(&*described.state, "Empty");
}

async fn list_group_offsets(bootstrap: String) {
    let partition = first(&filled_topic(&bootstrap).await);
    let [group, _] = groups(&admin(&bootstrap).await, &partition).await;
    let listed = check_query(&bootstrap, async |admin| admin.list_group_offsets(&group).await.unwrap()).await;
    assert_eq!(listed[&partition].offset, 5);
}

async fn alter_group_offsets(bootstrap: String) {
    let partition = first(&filled_topic(&bootstrap).await);
    let [group, _] = groups(&admin(&bootstrap).await, &partition).await;
    let offsets: [(_, CommittedOffset); 1] = [(partition.clone(), 7.into())];
    let altered =
        check_query(&bootstrap, async |admin| admin.alter_group_offsets(&group, &offsets).await.unwrap().remove(0));
    altered.await.unwrap();
    assert_eq!(admin(&bootstrap).await.list_group_offsets(&group).await.unwrap()[&partition].offset, 7);
}

async fn reset_group(bootstrap: String) {
    let partition = first(&filled_topic(&bootstrap).await);
    let [group, _] = groups(&admin(&bootstrap).await, &partition).await;
    check_query(&bootstrap, async |admin| admin.reset_group(&group, leat_client::Start::Earliest).await.unwrap()[0].to)
        .await;
    assert_eq!(admin(&bootstrap).await.list_group_offsets(&group).await.unwrap()[&partition].offset, 0);
}

async fn delete_group_offsets(bootstrap: String) {
    let partition = [first(&filled_topic(&bootstrap).await)];
    let [group, _] = groups(&admin(&bootstrap).await, &partition[0]).await;
    // A group without offsets ceases to exist.
    check_query(&bootstrap, async |admin| _ = admin.delete_group_offsets(&group, &partition).await).await;
    assert!(admin(&bootstrap).await.list_group_offsets(&group).await.unwrap().is_empty());
}

/// Takes several requests: all are sent, even if the future is dropped.
async fn delete_groups(bootstrap: String) {
    let admin = admin(&bootstrap).await;
    let partition = first(&filled_topic(&bootstrap).await);
    at_every_point(async |point| {
        let both = groups(&admin, &partition).await;
        let deleted = drop_at(point, admin.delete_groups(&both.each_ref().map(String::as_str))).await;
        let expected = if point == 0 { "Empty" } else { "Dead" };
        let described = async || admin.describe_groups(&both.each_ref().map(String::as_str)).await;
        wait_until_async("the call has taken effect", async || {
            described().await.iter().all(|group| &*group.as_ref().unwrap().state == expected)
        })
        .await;
        deleted
    })
    .await;
}

async fn remove_group_members(bootstrap: String) {
    let [group, _] = groups(&admin(&bootstrap).await, &first(&filled_topic(&bootstrap).await)).await;
    let nobody = [MemberName::Id("nobody".into())];
    let removed =
        check_query(&bootstrap, async |admin| admin.remove_group_members(&group, &nobody, "").await.unwrap().remove(0));
    assert_eq!(removed.await.unwrap_err().code(), Some(ErrorCode::UNKNOWN_MEMBER_ID));
}

async fn elect_leaders(bootstrap: String) {
    let partition = [first(&filled_topic(&bootstrap).await)];
    let elect =
        async |admin: &Admin| admin.elect_leaders(Election::Preferred, Some(&partition)).await.unwrap().remove(0).1;
    assert_eq!(check_query(&bootstrap, elect).await.unwrap_err().code(), Some(ErrorCode::ELECTION_NOT_NEEDED));
}

async fn recover_partitions(bootstrap: String) {
    let (partition, recovery) = ([first(&filled_topic(&bootstrap).await)], leat_client::PartitionRecovery::default());
    let recover = async |admin: &Admin| admin.recover_partitions(recovery, Some(&partition)).await.unwrap().remove(0).1;
    assert_eq!(check_query(&bootstrap, recover).await.unwrap_err().code(), Some(ErrorCode::ELECTION_NOT_NEEDED));
}

async fn list_partition_reassignments(bootstrap: String) {
    let partition = [first(&filled_topic(&bootstrap).await)];
    let list = async |admin: &Admin| admin.list_partition_reassignments(Some(&partition)).await.unwrap();
    assert!(check_query(&bootstrap, list).await.is_empty());
}

async fn list_transactions(bootstrap: String) {
    let filter = TransactionFilter { producer_ids: vec![i64::MAX], ..TransactionFilter::default() };
    assert!(check_query(&bootstrap, async |admin| admin.list_transactions(&filter).await.unwrap()).await.is_empty());
}

async fn describe_transactions(bootstrap: String) {
    let id = unique("dropped");
    let described = check_query(&bootstrap, async |admin| admin.describe_transactions(&[&id]).await.remove(0)).await;
    assert_eq!(described.unwrap_err().code(), Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));
}

/// The result does not matter: the producer has no transaction.
async fn abort_transaction(bootstrap: String) {
    let partition = first(&filled_topic(&bootstrap).await);
    let partitions = [partition.clone()];
    let producer = admin(&bootstrap).await.describe_producers(&partitions).await.remove(0).unwrap().remove(0);
    _ = check_query(&bootstrap, async |admin| admin.abort_transaction(&partition, &producer).await).await;
}

/// Takes several requests: all are sent, even if the future is dropped.
async fn fence_producers(bootstrap: String) {
    let admin = admin(&bootstrap).await;
    at_every_point(async |point| {
        let both = [unique("dropped-a"), unique("dropped-b")];
        let both = both.each_ref().map(String::as_str);
        let fenced = drop_at(point, admin.fence_producers(&both)).await;
        // Fencing creates the transactional id.
        wait_until_async("the call has taken effect", async || {
            admin.describe_transactions(&both).await.iter().all(|found| found.is_ok() == (point > 0))
        })
        .await;
        fenced
    })
    .await;
}

async fn describe_metadata_quorum(bootstrap: String) {
    assert!(
        !check_query(&bootstrap, async |admin| admin.describe_metadata_quorum().await.unwrap()).await.voters.is_empty()
    );
}

async fn add_raft_voter(bootstrap: String) {
    assert!(
        check_query(&bootstrap, async |admin| admin.add_raft_voter(987, Uuid::from_u128(7), &[]).await).await.is_err()
    );
}

async fn remove_raft_voter(bootstrap: String) {
    assert!(
        check_query(&bootstrap, async |admin| admin.remove_raft_voter(987, Uuid::from_u128(7)).await).await.is_err()
    );
}

async fn describe_features(bootstrap: String) {
    assert!(!check_query(&bootstrap, async |admin| admin.describe_features().await.unwrap()).await.is_empty());
}

async fn update_features(bootstrap: String) {
    let odd = [FeatureUpdate::upgrade("no.such.feature", 1)];
    let update =
        async |admin: &Admin| admin.update_features(&odd, false).await.and_then(|mut results| results.remove(0));
    assert!(check_query(&bootstrap, update).await.unwrap_err().code().is_some());
}

async fn describe_acls(bootstrap: String) {
    if_supported(check_query(&bootstrap, async |admin| admin.describe_acls(&AclFilter::default()).await).await);
}

async fn create_acls(bootstrap: String) {
    let user = format!("User:{}", unique("dropped"));
    let acls = [Acl::allow(&*user, AclOperation::Read, AclResource::Topic, "dropped")];
    let create = async |admin: &Admin| admin.create_acls(&acls).await.and_then(|mut results| results.remove(0));
    if_supported(check_query(&bootstrap, create).await);
    _ = admin(&bootstrap).await.delete_acls(&[AclFilter::from(&acls[0])]).await;
}

async fn delete_acls(bootstrap: String) {
    let of_nobody = [AclFilter { principal: Some("User:nobody".into()), ..AclFilter::default() }];
    let delete = async |admin: &Admin| admin.delete_acls(&of_nobody).await.and_then(|mut results| results.remove(0));
    if_supported(check_query(&bootstrap, delete).await);
}

async fn describe_client_quotas(bootstrap: String) {
    if_supported(
        check_query(&bootstrap, async |admin| admin.describe_client_quotas(&QuotaFilter::default()).await).await,
    );
}

async fn alter_client_quotas(bootstrap: String) {
    let entity = QuotaEntity::user(unique("dropped"));
    for change in [
        QuotaChange::of(entity.clone()).set("producer_byte_rate", 1e9),
        QuotaChange::of(entity).remove("producer_byte_rate"),
    ] {
        let changes = [change];
        let alter = async |admin: &Admin| {
            admin.alter_client_quotas(&changes, false).await.and_then(|mut results| results.remove(0))
        };
        if_supported(check_query(&bootstrap, alter).await);
    }
}

async fn describe_scram_credentials(bootstrap: String) {
    if_supported(check_query(&bootstrap, async |admin| admin.describe_scram_credentials(&[]).await).await);
}

async fn alter_scram_credentials(bootstrap: String) {
    let user = unique("dropped");
    let changes = [ScramChange::set(&*user, ScramMechanism::Sha256, "correct horse")];
    let alter =
        async |admin: &Admin| admin.alter_scram_credentials(&changes).await.and_then(|mut results| results.remove(0));
    if_supported(check_query(&bootstrap, alter).await);
    _ = admin(&bootstrap).await.alter_scram_credentials(&[ScramChange::delete(&*user, ScramMechanism::Sha256)]).await;
}

/// Asserts the error for token requests from an unauthenticated client.
fn assert_not_allowed<T: std::fmt::Debug>(result: Result<T, Error>) {
    let rejected = result.expect_err("a rejection");
    assert_eq!(rejected.code(), Some(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED), "{rejected}");
}

async fn create_delegation_token(bootstrap: String) {
    let new = NewDelegationToken::default();
    assert_not_allowed(check_query(&bootstrap, async |admin| admin.create_delegation_token(&new).await).await);
}

async fn renew_delegation_token(bootstrap: String) {
    let token = DelegationToken::known("nobody's", "c2VjcmV0").unwrap();
    assert_not_allowed(check_query(&bootstrap, async |admin| admin.renew_delegation_token(&token, None).await).await);
}

async fn expire_delegation_token(bootstrap: String) {
    let token = DelegationToken::known("nobody's", "c2VjcmV0").unwrap();
    assert_not_allowed(check_query(&bootstrap, async |admin| admin.expire_delegation_token(&token).await).await);
}

async fn describe_delegation_tokens(bootstrap: String) {
    assert_not_allowed(check_query(&bootstrap, async |admin| admin.describe_delegation_tokens(&["ann"]).await).await);
}
