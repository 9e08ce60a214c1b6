//! A broker with users, an authorizer, HTTP and an audit log.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_client::sql::Sql;
use leat_client::{
    Acl, AclOperation, AclResource, Admin, AdminConfig, Error, Login, QuotaChange, QuotaEntity, ScramChange,
    ScramMechanism, SecurityProtocol,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Broker, start, wait_until};
use crate::http::send_request;

/// The users are the super user `admin`, and `ann`, who has no permissions. The password of each is
/// the user's name.
pub(super) struct Fixture {
    pub(super) admin: Admin,
    pub(super) broker: Broker,
    pub(super) directory: TempDir,
}

impl Fixture {
    pub(super) async fn start(settings: &[(&str, &str)]) -> Fixture {
        let fixture = Fixture::start_in(tempfile::tempdir().expect("a directory"), settings).await;
        fixture.alter_user(ScramChange::set("ann", ScramMechanism::Sha512, "ann")).await;
        fixture
    }

    async fn start_in(directory: TempDir, settings: &[(&str, &str)]) -> Fixture {
        let audit = directory.path().join("audit.log");
        let defaults = [
            ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
            ("leat.http.listen", "127.0.0.1:0"),
            ("leat.bootstrap.user", "admin:admin"),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:admin"),
            ("delegation.token.secret.key", "only for tests"),
            ("connection.failed.authentication.delay.ms", "0"),
            ("leat.audit.file", audit.to_str().expect("a UTF-8 path")),
        ];
        let broker = start(&directory.path().join("data"), &[&defaults, settings].concat()).expect("a broker");
        let admin = config(login("admin")).bootstrap(broker.bootstrap()).build().await.expect("an administrator");
        Fixture { admin, broker, directory }
    }

    pub(super) async fn restart(self) -> Fixture {
        self.admin.close().await;
        self.broker.stop();
        Fixture::start_in(self.directory, &[]).await
    }

    pub(super) async fn connect(&self, login: Login) -> Result<Admin, Error> {
        config(login).bootstrap(self.broker.bootstrap()).build().await
    }

    pub(super) fn http(&self) -> SocketAddr {
        self.broker.http_addresses()[0]
    }

    pub(super) fn sql(&self, login: Login) -> Sql {
        Sql::new(self.http().to_string()).secured(&config(login)).expect("a session")
    }

    /// Requests `/metrics` with Basic authentication, and returns the status and the response.
    pub(super) fn metrics(&self, user: &str, password: &str) -> (u16, String) {
        let credentials = BASE64.encode(format!("{user}:{password}"));
        send_request(self.http(), &format!("GET /metrics HTTP/1.1\r\nAuthorization: Basic {credentials}\r\n\r\n"))
    }

    pub(super) async fn alter_user(&self, change: ScramChange) {
        self.admin.alter_scram_credentials(&[change]).await.expect("a response").remove(0).expect("a change");
    }

    pub(super) async fn add_acl(&self, acl: Acl) {
        self.admin.create_acls(&[acl]).await.expect("a response").remove(0).expect("an ACL");
    }

    pub(super) async fn allow_ann_all_topics(&self) {
        self.add_acl(Acl::allow("User:ann", AclOperation::All, AclResource::Topic, "*")).await;
    }

    pub(super) async fn set_quota(&self, entity: QuotaEntity, quota: &str, value: f64) {
        let change = QuotaChange::of(entity).set(quota, value);
        self.admin.alter_client_quotas(&[change], false).await.expect("a response").remove(0).expect("a quota");
    }

    /// Waits for an audit event that `matches` accepts, and returns all events.
    pub(super) fn audit_until(&self, matches: impl Fn(&Value) -> bool) -> Vec<Value> {
        audit_until(&self.directory.path().join("audit.log"), matches)
    }
}

pub(super) fn audit_until(file: &Path, matches: impl Fn(&Value) -> bool) -> Vec<Value> {
    let events = || -> Vec<Value> {
        let log = fs::read_to_string(file).unwrap_or_default();
        // The last line may be incomplete.
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).expect("one object a line")).collect()
    };
    wait_until("the event is in the audit log", || events().iter().any(&matches));
    events()
}

/// The credentials of a user whose password is the user's name.
pub(super) fn login(user: &str) -> Login {
    Login::scram_sha_512(user, user)
}

pub(super) fn config(login: Login) -> AdminConfig {
    Admin::builder().security_protocol(SecurityProtocol::SaslPlaintext).login(login)
}
