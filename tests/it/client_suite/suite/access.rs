//! ACLs, quotas and SCRAM credentials. A broker that lacks one of these must report that.

use std::collections::BTreeMap;

use leat_client::{
    Acl, AclFilter, AclOperation, AclPatternFilter, AclResource, Error, ErrorCode, QuotaChange, QuotaEntity,
    QuotaFilter, QuotaKind, QuotaMatch, ScramChange, ScramMechanism,
};
use leat_tests::wait::wait_until_async;

use super::{admin, unique};

/// `None` if the broker reports that the feature is unsupported or disabled.
pub(super) fn if_supported<T>(result: Result<T, Error>) -> Option<T> {
    let error = match result {
        Ok(result) => return Some(result),
        Err(error) => error,
    };
    let is_unsupported = ["does not serve", "Leat has no"].iter().any(|words| error.to_string().contains(words));
    assert!(is_unsupported || error.code() == Some(ErrorCode::SECURITY_DISABLED), "{error}");
    None
}

/// Polls until `query` returns the expected value: a broker may lag behind the controller.
async fn eventually_eq<T: PartialEq + std::fmt::Debug>(expected: T, query: impl AsyncFn() -> T) {
    wait_until_async(&format!("the result is {expected:?}"), async || {
        let result = query().await;
        if result == expected { Ok(()) } else { Err(result) }
    })
    .await;
}

pub(crate) async fn admin_manages_acls(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let (user, topic) = (format!("User:{}", unique("ann")), unique("flights"));
    let read = Acl::allow(&*user, AclOperation::Read, AclResource::Topic, &*topic);
    let write = Acl::deny(&*user, AclOperation::Write, AclResource::Topic, &topic[..7]).prefixed().host("10.0.0.7");
    let of_user = AclFilter { principal: Some(user.as_str().into()), ..AclFilter::default() };
    if if_supported(admin.describe_acls(&of_user).await).is_none() {
        let created = admin.create_acls(std::slice::from_ref(&read)).await.and_then(|mut results| results.remove(0));
        assert!(if_supported(created).is_none());
        let deleted = admin.delete_acls(&[of_user]).await.and_then(|mut results| results.remove(0));
        assert!(if_supported(deleted).is_none());
        return;
    }
    let nameless = Acl::allow(&*user, AclOperation::Read, AclResource::Topic, "");
    let created = admin.create_acls(&[read.clone(), nameless, write.clone()]).await.unwrap();
    assert_eq!((created[0].clone(), created[2].clone()), (Ok(()), Ok(())));
    assert_eq!(created[1].as_ref().unwrap_err().code(), Some(ErrorCode::INVALID_REQUEST));

    let mut both = vec![read.clone(), write.clone()];
    both.sort();
    eventually_eq(both.clone(), async || admin.describe_acls(&of_user).await.unwrap()).await;
    let of_topic =
        AclFilter { resource: Some(AclResource::Topic), name: Some(topic.as_str().into()), ..of_user.clone() };
    assert_eq!(admin.describe_acls(&of_topic).await.unwrap(), std::slice::from_ref(&read));
    let covering = AclFilter { pattern: AclPatternFilter::Covering, ..of_topic };
    assert_eq!(admin.describe_acls(&covering).await.unwrap(), both);

    let of_nobody = AclFilter { principal: Some("User:nobody".into()), ..AclFilter::default() };
    let deleted = admin.delete_acls(&[AclFilter::from(&read), of_nobody]).await.unwrap();
    let gone = &deleted[0].as_ref().unwrap()[0];
    assert_eq!((&gone.acl, &gone.result), (&read, &Ok(())));
    assert!(deleted[1].as_ref().unwrap().is_empty());
    eventually_eq(vec![write], async || admin.describe_acls(&of_user).await.unwrap()).await;
    admin.delete_acls(std::slice::from_ref(&of_user)).await.unwrap().remove(0).unwrap();
    eventually_eq(vec![], async || admin.describe_acls(&of_user).await.unwrap()).await;
}

pub(crate) async fn admin_manages_quotas(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let user = unique("ann");
    let (user_only, reports) =
        (QuotaEntity::user(&*user), QuotaEntity::user(&*user).and(QuotaEntity::client_id("reports")));
    let quotas = async |strict| {
        let parts = BTreeMap::from([(QuotaKind::User, QuotaMatch::Name(user.as_str().into()))]);
        let found = admin.describe_client_quotas(&QuotaFilter { parts, strict }).await?;
        Ok::<_, Error>(found.into_iter().map(|found| (found.entity, found.quotas)).collect::<BTreeMap<_, _>>())
    };
    let changes = [
        QuotaChange::of(user_only.clone()).set("producer_byte_rate", 1e6).set("consumer_byte_rate", 2e6),
        QuotaChange::of(QuotaEntity::user("odd")).set("no_such_rate", 1.0),
        QuotaChange::of(reports.clone()).set("request_percentage", 12.5),
    ];
    if_supported(quotas(false).await);
    let possible = admin.alter_client_quotas(&changes[..1], true).await.and_then(|mut results| results.remove(0));
    if if_supported(possible).is_none() {
        return;
    }
    for validate_only in [true, false] {
        let altered = admin.alter_client_quotas(&changes, validate_only).await.unwrap();
        assert_eq!((altered[0].clone(), altered[2].clone()), (Ok(()), Ok(())));
        assert_eq!(altered[1].as_ref().unwrap_err().code(), Some(ErrorCode::INVALID_REQUEST));
        if validate_only {
            assert!(quotas(false).await.unwrap().is_empty(), "validation must not change");
        }
    }
    let rates = BTreeMap::from([("producer_byte_rate".into(), 1e6), ("consumer_byte_rate".into(), 2e6)]);
    let share = BTreeMap::from([("request_percentage".into(), 12.5)]);
    let both = BTreeMap::from([(user_only.clone(), rates.clone()), (reports.clone(), share)]);
    eventually_eq(both, async || quotas(false).await.unwrap()).await;
    assert_eq!(quotas(true).await.unwrap(), BTreeMap::from([(user_only.clone(), rates)]));

    let removed = [
        QuotaChange::of(user_only.clone()).remove("consumer_byte_rate"),
        QuotaChange::of(reports).remove("request_percentage"),
    ];
    admin.alter_client_quotas(&removed, false).await.unwrap().into_iter().for_each(Result::unwrap);
    let remaining = BTreeMap::from([(user_only.clone(), BTreeMap::from([("producer_byte_rate".into(), 1e6)]))]);
    eventually_eq(remaining, async || quotas(false).await.unwrap()).await;
    let last = [QuotaChange::of(user_only).remove("producer_byte_rate")];
    admin.alter_client_quotas(&last, false).await.unwrap().remove(0).unwrap();
}

pub(crate) async fn admin_manages_scram_credentials(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let (ann, bob) = (unique("ann"), unique("bob"));
    let changes = [
        ScramChange::set(&*ann, ScramMechanism::Sha256, "correct horse"),
        ScramChange::set(&*bob, ScramMechanism::Sha512, "battery staple").iterations(10),
    ];
    assert!(!format!("{changes:?}").contains("horse"), "{changes:?}");
    if_supported(admin.describe_scram_credentials(&[]).await);
    let first = admin.alter_scram_credentials(&changes[..1]).await.and_then(|mut results| results.remove(0));
    if if_supported(first).is_none() {
        return;
    }
    let altered = admin.alter_scram_credentials(&changes).await.unwrap();
    altered[0].clone().unwrap();
    assert_eq!(altered[1].as_ref().unwrap_err().code(), Some(ErrorCode::UNACCEPTABLE_CREDENTIAL));
    let second = ScramChange::set(&*ann, ScramMechanism::Sha512, "correct horse").iterations(8192);
    let twice = admin.alter_scram_credentials(&[second.clone(), second.clone()]).await.unwrap().remove(1);
    assert_eq!(twice.unwrap_err().code(), Some(ErrorCode::DUPLICATE_RESOURCE));
    admin.alter_scram_credentials(&[second]).await.unwrap().remove(0).unwrap();

    let describe = async || {
        let mut found = admin.describe_scram_credentials(&[&ann]).await.unwrap();
        let (user, credentials) = found.remove(0);
        assert_eq!(user, *ann);
        let credentials = credentials.map_err(|error| error.code().unwrap())?;
        let mut shown: Vec<_> = credentials.iter().map(|found| (found.mechanism, found.iterations)).collect();
        shown.sort();
        Ok(shown)
    };
    eventually_eq(Ok(vec![(ScramMechanism::Sha256, 4096), (ScramMechanism::Sha512, 8192)]), describe).await;
    let all = admin.describe_scram_credentials(&[]).await.unwrap();
    assert!(all.iter().any(|(user, _)| *user == *ann) && !all.iter().any(|(user, _)| *user == *bob), "{all:?}");

    for mechanism in [ScramMechanism::Sha256, ScramMechanism::Sha512] {
        admin.alter_scram_credentials(&[ScramChange::delete(&*ann, mechanism)]).await.unwrap().remove(0).unwrap();
    }
    eventually_eq(Err(ErrorCode::RESOURCE_NOT_FOUND), describe).await;
}
