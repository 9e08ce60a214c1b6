//! Administration of users, ACLs and quotas, and the permissions that topics need.

use serde_json::{Value, json};

use super::Api;
use crate::harness::skip_unless_leat;
use crate::http::start_with_http;

pub(super) const SECURED: [(&str, &str); 5] = [
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
    ("leat.bootstrap.user", "admin:admin"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin"),
    ("connection.failed.authentication.delay.ms", "0"),
];

pub(super) fn acl(operation: &str, prefix: &str) -> Value {
    json!({
        "principal": "User:ann", "host": "*", "resource_type": "topic", "resource_name": prefix,
        "pattern_type": "prefixed", "operation": operation, "permission": "allow",
    })
}

#[test]
fn users_acls_and_quotas_take_effect_and_need_permissions() {
    if skip_unless_leat("users_acls_and_quotas_take_effect_and_need_permissions") {
        return;
    }
    let (_broker, address, _directory) = start_with_http(&SECURED);
    let login = |user, password| Api::at(address).with_user(user, password);
    let (admin, ann) = (login("admin", "admin"), login("ann", "new"));
    let set_password = |body| admin.call("PUT", "/v1/users/ann", &body);
    assert_eq!(set_password(json!({ "password": "" })), Err(400));
    assert_eq!(set_password(json!({ "password": "old", "iterations": u32::MAX })), Err(400));
    set_password(json!({ "password": "old" })).expect("a user");
    login("ann", "old").get("/v1/topics").expect("a list");
    set_password(json!({ "password": "new", "iterations": 4097 })).expect("a password");
    assert_eq!(login("ann", "old").get("/v1/topics"), Err(401));
    let credentials = ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|name| json!({ "mechanism": name, "iterations": 4097 }));
    let users = json!({ "users": [{ "name": "ann", "credentials": credentials }], "total": 1 });
    assert_eq!(admin.get("/v1/users?search=AN"), Ok(users));

    let acls = json!({ "acls": [acl("read", "open"), acl("write", "other")] });
    admin.post("/v1/acls", &acls).expect("ACLs");
    let applying = admin.get("/v1/acls?resource_type=topic&resource_name=open-1");
    assert_eq!(applying, Ok(json!({ "acls": [acl("read", "open")], "total": 1 })));
    for name in ["open-1", "secret"] {
        admin.post("/v1/topics", &json!({ "name": name })).expect("a topic");
    }
    let (_, consumed) = admin.send("GET", "/v1/topics/secret/records", "");
    let end: Value = serde_json::from_str(consumed.lines().last().expect("an event")).expect("JSON");
    let (status, refusal) = ann.send("POST", "/v1/groups/g/commit", &json!({ "cursor": end["cursor"] }).to_string());
    assert!(status == 403 && !refusal.contains("secret"), "{refusal}");
    let list = ann.get("/v1/topics").expect("a list");
    assert_eq!((&list["total"], &list["topics"][0]["cleanup_policy"]), (&json!(1), &Value::Null));
    assert_eq!(ann.get("/v1/topics/open-1").expect("a topic")["operations"], json!(["describe", "read"]));

    let quota =
        |values| json!({ "entity": { "user": { "name": "bob" }, "client_id": { "name": null } }, "values": values });
    let rates = json!({ "producer_byte_rate": 1000.0, "consumer_byte_rate": 2000.0 });
    for (method, path, body) in [
        ("GET", "users", Value::Null),
        ("PUT", "users/admin", json!({ "password": "ann" })),
        ("DELETE", "users/absent", Value::Null),
        ("GET", "acls", Value::Null),
        ("POST", "acls", acls.clone()),
        ("POST", "acls/delete", acls),
        ("GET", "quotas", Value::Null),
        ("PATCH", "quotas", quota(rates.clone())),
        ("POST", "topics", json!({ "name": "open-2" })),
        ("GET", "topics/secret", Value::Null),
        ("GET", "topics/absent", Value::Null),
        ("DELETE", "topics/open-1", Value::Null),
        ("GET", "topics/open-1/configs", Value::Null),
        ("PATCH", "topics/open-1/configs", json!({ "configs": { "retention.ms": "1" } })),
        ("POST", "topics/open-1/partitions", json!({ "partition_count": 9 })),
        ("POST", "topics/open-1/delete-records", json!({ "partitions": [{ "partition": 0, "before_offset": -1 }] })),
    ] {
        assert_eq!(ann.call(method, &format!("/v1/{path}"), &body), Err(403), "{method} {path}");
    }

    for incomplete in [json!({}), json!({ "acls": [] }), json!({ "acls": [{ "principal": "User:ann" }] })] {
        assert_eq!(admin.post("/v1/acls/delete", &incomplete), Err(400));
    }
    let delete = |acl| admin.post("/v1/acls/delete", &json!({ "acls": [acl] }));
    assert_eq!(delete(acl("all", "*")), Ok(json!({ "deleted": 0 })));
    assert_eq!(delete(acl("read", "open")), Ok(json!({ "deleted": 1 })));
    assert_eq!(admin.get("/v1/acls"), Ok(json!({ "acls": [acl("write", "other")], "total": 1 })));

    let alter = |change| admin.call("PATCH", "/v1/quotas", &change);
    assert_eq!(alter(json!({ "entity": { "user": {} }, "values": rates })), Err(400));
    assert_eq!(alter(quota(json!({ "speed": 1 }))), Err(400));
    alter(quota(rates)).expect("quotas");
    alter(quota(json!({ "consumer_byte_rate": null }))).expect("a removal");
    let quotas = json!({ "quotas": [quota(json!({ "producer_byte_rate": 1000.0 }))], "total": 1 });
    assert_eq!(admin.get("/v1/quotas"), Ok(quotas));

    admin.delete("/v1/users/ann").expect("a deletion");
    assert_eq!(admin.delete("/v1/users/ann"), Err(404));
    assert_eq!(ann.get("/v1/topics"), Err(401));
}
