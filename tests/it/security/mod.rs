//! Encrypted listeners and authentication, as clients see them. Vulnerabilities of other brokers
//! have a test that cites their number.
//!
//! ```text
//! brokers     TLS between brokers
//! client      a connection with or without TLS, and its authentication
//! encryption  certificates of both sides, their renewal, records over TLS
//! authentication   users and passwords
//! acls        ACLs; api_permissions: the permissions that each API needs; random_acls: random ACLs
//! entries     duplicate and malformed request entries of unauthorized clients
//! batches     admin batches with mixed entries, which also run against Apache Kafka
//! quotas      throttling of clients that exceed a quota
//! tokens      delegation tokens
//! issuers     tokens from external issuers
//! sql         statements and pipelines of users with limited permissions
//! sql_quotas  quotas and internal topics in SQL
//! http_access credentials, expiry and permissions on the HTTP port
//! cluster_operations  permissions for health, status and changes, and their audit
//! registry    permissions on subjects
//! users       password changes and removed users
//! fixture     a broker with users, an authorizer, HTTP and an audit log
//! audit       who was denied, and who changed what
//! ```

mod acls;
mod api_permissions;
mod audit;
mod authentication;
mod backups;
mod batches;
mod brokers;
mod client;
mod cluster_operations;
mod connectors;
mod encryption;
mod entries;
mod fixture;
mod http_access;
mod issuers;
mod postgres;
mod postgres_client;
mod quotas;
mod random_acls;
mod registry;
mod sql;
mod sql_quotas;
mod tokens;
mod users;

use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leat_protocol::messages::{AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest};
use leat_protocol::{ErrorCode, Str};
use leat_security::authority::{CertificateAuthority, IssuedCertificate, Validity};
use tempfile::TempDir;

use self::client::Client;
use crate::harness::{Broker, Connection, Target, start};

/// A one-hour validity period that includes the current time.
fn current_validity() -> Validity {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock");
    Validity { from: now - Duration::from_secs(600), lifetime: Duration::from_secs(3600) }
}

/// A broker whose only listener has a certificate from a test CA. Its data and key files are in the
/// directory.
pub(crate) struct SecuredBroker {
    pub(crate) broker: Broker,
    ca: CertificateAuthority,
    directory: TempDir,
}

impl SecuredBroker {
    pub(crate) fn start(protocol: &str, sets: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let ca = CertificateAuthority::new("an authority", current_validity()).expect("a CA");
        let node = ca.issue("node", &["localhost", "127.0.0.1"], current_validity()).expect("a certificate");
        let path = |name: &str| directory.path().join(name).to_str().expect("a UTF-8 path").to_owned();
        let (keystore, truststore) = (path("node.pem"), path("ca.pem"));
        write(&keystore, &node);
        std::fs::write(&truststore, ca.certificate()).expect("a file");
        let listeners = format!("{protocol}://127.0.0.1:0");
        let mut all = vec![
            ("listeners", listeners.as_str()),
            ("ssl.keystore.location", &keystore),
            ("ssl.truststore.location", &truststore),
            ("leat.bootstrap.user", "admin:admin-secret"),
            ("connection.failed.authentication.delay.ms", "0"),
        ];
        all.extend(sets);
        let broker = start(&directory.path().join("data"), &all).expect("a broker");
        Self { broker, ca, directory }
    }

    /// Connects with TLS, without a certificate.
    fn connect(&self) -> Client {
        self.connect_as(None, &[]).expect("a connection")
    }

    fn connect_as(
        &self,
        identity: Option<&IssuedCertificate>,
        extra_settings: &[(&str, &str)],
    ) -> Result<Client, String> {
        let mut settings = vec![("ssl.truststore.certificates", self.ca.certificate())];
        if let Some(identity) = identity {
            settings.extend([
                ("ssl.keystore.key", identity.key.as_str()),
                ("ssl.keystore.certificate.chain", &identity.certificate),
            ]);
        }
        settings.extend(extra_settings);
        Client::encrypted(self.broker.address(), &settings)
    }
}

/// Writes a key and its certificate to one PEM file, as Kafka expects.
fn write(path: &str, issued: &IssuedCertificate) {
    // Write atomically, so that a reader never sees a partial file.
    let temporary_path = format!("{path}.part");
    std::fs::write(&temporary_path, format!("{}{}", *issued.key, issued.certificate)).expect("a file");
    std::fs::rename(temporary_path, path).expect("a rename");
}

/// Unauthenticated clients are all `User:ANONYMOUS`, so ACLs distinguish them by loopback address.
/// Tests may always change ACLs from this address.
const ADMIN_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// The broker settings for these tests. A resource without an ACL is open to everyone.
const WITH_AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

/// Kafka's codes for resource types, operations, pattern types and permissions.
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Allows everyone an operation on one resource.
fn allow(resource_type: i8, name: &str, operation: i8) -> AclCreation {
    AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: LITERAL,
        principal: "User:*".into(),
        host: Str::from_static("*"),
        operation,
        permission_type: ALLOW,
    }
}

fn create(admin: &mut Connection, creations: Vec<AclCreation>) {
    let created = admin.call(3, &CreateAclsRequest { creations });
    for (at, result) in created.results.iter().enumerate() {
        assert_eq!(result.error_code, ErrorCode::NONE, "ACL {at}: {:?}", result.error_message);
    }
}

/// A filter that matches every ACL.
fn all_acls() -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..DeleteAclsFilter::default()
    }
}

fn delete(admin: &mut Connection, filters: Vec<DeleteAclsFilter>) -> usize {
    let deleted = admin.call(3, &DeleteAclsRequest { filters });
    deleted
        .filter_results
        .iter()
        .map(|result| {
            assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
            result.matching_acls.len()
        })
        .sum()
}

/// A connection that is always authorized to change ACLs.
fn admin(target: &Target) -> Connection {
    let mut admin = target.connect_from(ADMIN_HOST);
    create(&mut admin, admin_acls());
    admin
}

/// The ACLs for the administrator, and for Apache Kafka's own broker, which connects from
/// 127.0.0.1.
fn admin_acls() -> Vec<AclCreation> {
    let acl = |host: Ipv4Addr| AclCreation { host: host.to_string().into(), ..allow(CLUSTER, "kafka-cluster", ALL) };
    vec![acl(ADMIN_HOST), acl(Ipv4Addr::LOCALHOST)]
}
