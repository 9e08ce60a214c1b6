//! `leat doctor`, and the warnings that a broker logs at startup.

use serde_json::Value;
use tempfile::TempDir;

use super::leat::{command, leat};
use crate::harness::{CommandOutput, Process, free_port, wait_until};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A directory with a broker's data and credentials.
struct Site(TempDir);

impl Site {
    fn new() -> Site {
        Site(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    /// Runs `leat broker` on loopback, with a log in JSON.
    fn start(&self, flags: &[&str], settings: &[&str]) -> Process {
        let mut broker = command(&["broker", "--data-dir", &self.path("data"), "--log-format", "json"]);
        broker.env("LEAT_LISTENERS", "127.0.0.1:0").env("LEAT_HTTP_LISTEN", format!("127.0.0.1:{}", free_port()));
        broker.args(flags).args(settings.iter().flat_map(|setting| ["--set", setting]));
        Process::serve(&mut broker)
    }

    /// Runs a command with the credentials in a file.
    fn run_as(&self, file: &str, args: &[&str]) -> CommandOutput {
        leat(&[args, &["--command-config", &self.path(file)]].concat())
    }
}

/// The fields of each warning in the log.
fn warnings(broker: &Process) -> Vec<Value> {
    let log = broker.log();
    let complete = &log[..log.rfind('\n').unwrap_or(0)];
    let lines = json_lines(complete).into_iter().filter(|line| line["level"] == "WARN");
    lines.map(|line| line["fields"].clone()).collect()
}

const ADMIN: &str = "data-secure/client.properties";

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// `KIND KEY` of each exposure, sorted.
fn names(exposures: &[Value]) -> Vec<String> {
    let name = |exposure: &Value| Some(format!("{} {}", exposure["kind"].as_str()?, exposure["key"].as_str()?));
    let mut names: Vec<String> = exposures.iter().filter_map(name).collect();
    names.sort();
    names
}

#[test]
fn a_default_broker_and_a_secured_one_are_quiet() {
    let site = Site::new();
    let broker = site.start(&[], &[]);
    assert_eq!(leat(&["doctor", "-b", &broker.bootstrap]).ok(), "Nothing is exposed on 1 broker.\n");
    assert_eq!(leat(&["doctor", "--json", "-b", &broker.bootstrap]).ok(), "");
    assert_eq!(warnings(&broker), [] as [Value; 0]);

    let site = Site::new();
    let broker = site.start(&["--secure"], &[]);
    assert_eq!(site.run_as(ADMIN, &["doctor"]).ok(), "Nothing is exposed on 1 broker.\n");
    assert_eq!(warnings(&broker), [] as [Value; 0]);
}

#[test]
fn the_log_and_the_doctor_list_the_same_exposures() {
    let site = Site::new();
    let settings = [
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN",
        "leat.peer.listen=127.0.0.1:0",
        "leat.http.metrics.open=true",
        "super.users=admin",
        "ssl.allow.dn.changes=true",
    ];
    let broker = site.start(&[], &settings);
    let output = leat(&["doctor", "--json", "-b", &broker.bootstrap]);
    let (reported, logged) = (json_lines(&output.out), warnings(&broker));
    assert_eq!(output.failed(1), "leat: something is exposed on broker 0\n");
    let expected = [
        "ignored-key ssl.allow.dn.changes",
        "ignored-key super.users",
        "ignored-principal super.users",
        "no-authorizer authorizer.class.name",
        "open-listener listeners",
        "open-metrics leat.http.metrics.open",
        "open-peer-port security.inter.broker.protocol",
        "unencrypted-credentials sasl.enabled.mechanisms",
    ];
    assert_eq!(names(&reported), expected);
    assert_eq!(logged.len(), expected.len(), "{logged:#?}");
    let text = leat(&["doctor", "-b", &broker.bootstrap]).out;
    for (exposure, warning) in reported.iter().zip(&logged) {
        let [kind, key, problem, remedy] =
            ["kind", "key", "problem", "remedy"].map(|at| exposure[at].as_str().unwrap());
        assert_eq!((&warning["kind"], &warning["key"]), (&exposure["kind"], &exposure["key"]));
        assert_eq!(warning["message"], format!("{problem}; {remedy}"));
        assert_eq!(exposure["broker"], 0);
        assert_eq!(exposure["exposed"], !kind.starts_with("ignored"));
        let label = if exposure["exposed"] == true { "EXPOSED" } else { "IGNORED" };
        assert!(
            text.contains(&format!("{label} {key} (broker 0)\n  problem: {problem}\n  remedy:  {remedy}\n")),
            "{text}"
        );
    }
}

#[test]
fn an_ignored_setting_is_listed_but_is_no_failure() {
    let site = Site::new();
    let broker = site.start(&[], &["ssl.client.auth=required"]);
    let text = leat(&["doctor", "-b", &broker.bootstrap]).ok();
    assert!(
        text.starts_with("IGNORED ssl.client.auth") && text.ends_with("Nothing is exposed on 1 broker.\n"),
        "{text}"
    );
}

#[test]
fn users_acls_and_pipelines_are_checked_too() {
    let site = Site::new();
    let check = |broker: &Process, expected: &[&str]| {
        let reported = json_lines(&leat(&["doctor", "--json", "-b", &broker.bootstrap]).out);
        assert_eq!(names(&reported), expected);
        assert_eq!(names(&warnings(broker)), expected);
    };
    let broker = site.start(&["--secure"], &[]);
    site.run_as(ADMIN, &["acl", "add", "*", "--allow", "describe,describe-configs", "--cluster"]).ok();
    site.run_as(ADMIN, &["acl", "add", "eve", "--deny", "all", "--topic", "*", "--host", "host.example"]).ok();
    drop(broker);

    let broker = site.start(&[], &["leat.security.downgrade=true"]);
    check(&broker, &["no-authentication listeners", "no-authorizer authorizer.class.name"]);
    let statements = "CREATE STREAM a (n INT) WITH (kafka_topic='a', value_format='JSON', partitions=1); \
                      CREATE STREAM b AS SELECT n FROM a";
    leat(&["sql", "-b", &broker.bootstrap, "-e", statements]).ok();
    drop(broker);

    let broker = site.start(&[], &[AUTHORIZER, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"]);
    let expected = [
        "anonymous-access listeners",
        "ignored-acl authorizer.class.name",
        "open-listener listeners",
        "unrestricted-pipeline authorizer.class.name",
    ];
    check(&broker, &expected);
}

#[test]
fn the_doctor_needs_both_permissions_on_the_cluster() {
    let site = Site::new();
    let _broker = site.start(&["--secure"], &["leat.http.metrics.open=true"]);
    site.run_as(ADMIN, &["user", "add", "ann", "--write", &site.path("ann.properties")]).ok();
    for granted in ["alter-configs", "describe", "describe,describe-configs"] {
        site.run_as(ADMIN, &["acl", "add", "ann", "--allow", granted, "--cluster"]).ok();
        let output = site.run_as("ann.properties", &["doctor"]);
        let is_permitted = granted.contains(',');
        assert_eq!(output.out.contains("leat.http.metrics.open"), is_permitted, "{output:?}");
        assert_eq!(output.failed(1).contains("--allow describe,describe-configs --cluster"), !is_permitted);
        site.run_as(ADMIN, &["acl", "remove", "ann"]).ok();
    }
}

#[test]
fn every_broker_is_checked_and_one_that_is_down_is_named() {
    let cluster = crate::cluster_command::ClusterDir::new();
    let up = cluster.ok(&["up", "--set", "2:super.users=User:admin", "--set", "3:super.users=User:admin"]);
    let bootstrap = up.lines().next().unwrap().strip_prefix("bootstrap=").unwrap();
    let doctor = || leat(&["doctor", "-b", bootstrap, "--timeout", "3"]);
    // A broker learns of the others' registrations with a delay.
    let is_complete = |output: &CommandOutput| output.out.ends_with("Nothing is exposed on 3 brokers.\n");
    let text = wait_until("all brokers are checked", || Some(doctor()).filter(is_complete)).ok();
    assert!(text.starts_with("IGNORED super.users (brokers 2, 3)\n") && text.lines().count() == 4, "{text}");

    cluster.ok(&["kill", "3"]);
    let has_others = |output: &CommandOutput| output.out.contains("(broker 2)");
    let output = wait_until("the other brokers are checked", || Some(doctor()).filter(has_others));
    assert!(!output.out.contains("Nothing is exposed"), "{output:?}");
    let error = output.failed(3);
    assert!(error.contains("broker 3 was not checked"), "{error}");
}

#[test]
fn a_setting_that_would_skip_a_check_is_an_error() {
    let site = Site::new();
    let unsecured_jwt = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.\
                         OAuthBearerUnsecuredValidatorCallbackHandler";
    for (key, value) in [
        ("sasl.server.callback.handler.class", unsecured_jwt),
        ("sasl.oauthbearer.allow.unverified.issuer", "true"),
        ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ("sasl.jaas.config", "OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"admin\";"),
        ("listener.name.plaintext.oauthbearer.sasl.jaas.config", "OAuthBearerLoginModule required;"),
        ("authorizer.class.name", "com.example.Authorizer"),
        ("principal.builder.class", "com.example.Builder"),
        ("listener.name.outside.ssl.client.auth", "required"),
    ] {
        let error = leat(&["config", "--data-dir", &site.path("data"), "--set", &format!("{key}={value}")]).failed(2);
        assert!(error.contains(key.strip_suffix(".ssl.client.auth").unwrap_or(key)), "{error}");
    }
}
