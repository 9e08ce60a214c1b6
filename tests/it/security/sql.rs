//! SQL authorization: each statement needs permissions on its topics, and a pipeline needs its
//! creator to have them.

mod names;

use leat_client::sql::{Event, Sql};
use leat_client::{
    Acl, AclFilter, AclOperation, AclResource, Admin, AdminConfig, Login, ScramChange, ScramMechanism, SecurityProtocol,
};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::harness::{Broker, Registry, skip_unless_leat, start, wait_until_async};

/// A broker with an administrator and a user, `ann`, who has no permissions.
struct Fixture {
    broker: Broker,
    directory: TempDir,
    admin: Admin,
}

impl Fixture {
    async fn start() -> Fixture {
        let fixture = Fixture::start_in(tempfile::tempdir().expect("a directory")).await;
        let ann = ScramChange::set("ann", ScramMechanism::Sha512, "ann");
        fixture.admin.alter_scram_credentials(&[ann]).await.expect("a response")[0].as_ref().expect("a user");
        fixture
    }

    async fn start_in(directory: TempDir) -> Fixture {
        let audit = directory.path().join("audit.log");
        let sets = [
            ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
            ("leat.http.listen", "127.0.0.1:0"),
            ("leat.bootstrap.user", "admin:admin"),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:admin"),
            ("connection.failed.authentication.delay.ms", "0"),
            ("leat.audit.file", audit.to_str().expect("a UTF-8 path")),
        ];
        let broker = start(&directory.path().join("data"), &sets).expect("a broker");
        let admin = user_config("admin").bootstrap(broker.bootstrap()).build().await.expect("an administrator");
        Fixture { broker, directory, admin }
    }

    fn sql(&self, user: &str) -> Sql {
        let address = self.broker.http_addresses()[0].to_string();
        Sql::new(address).secured(&user_config(user)).expect("a session")
    }

    async fn allow(&self, acls: &[Acl]) {
        for added in self.admin.create_acls(acls).await.expect("a response") {
            added.expect("an ACL");
        }
    }

    async fn revoke(&self, acl: &Acl) {
        let deleted = self.admin.delete_acls(&[AclFilter::from(acl)]).await.expect("a response");
        assert_eq!(deleted[0].as_ref().expect("an ACL").len(), 1);
    }
}

/// The client configuration of a user whose password equals the user name.
fn user_config(user: &str) -> AdminConfig {
    Admin::builder().security_protocol(SecurityProtocol::SaslPlaintext).login(Login::scram_sha_512(user, user))
}

fn acl_for_ann(operation: AclOperation, topic: &str) -> Acl {
    Acl::allow("User:ann", operation, AclResource::Topic, topic)
}

async fn rows(sql: &mut Sql, text: &str) -> Vec<Vec<Json>> {
    let (mut rows, mut events) = (Vec::new(), sql.run(text).await.expect("a session"));
    while let Some(event) = events.next().await.expect("an event") {
        if let Event::Row(row) = event {
            rows.push(row);
        }
    }
    rows
}

async fn rejection(sql: &mut Sql, text: &str) -> String {
    sql.execute(text).await.expect_err(text).to_string()
}

/// Waits until a table has these rows.
async fn expect(sql: &mut Sql, table: &str, expected: &[&[Json]]) {
    wait_until_async(&format!("{table} is {expected:?}"), async || {
        let actual = rows(sql, &format!("SELECT * FROM {table}")).await;
        (actual == expected).then_some(()).ok_or(actual)
    })
    .await;
}

/// Waits until the state of the only pipeline contains `expected`, and returns it.
async fn state(sql: &mut Sql, expected: &str) -> String {
    wait_until_async(&format!("the pipeline's state is `{expected}`"), async || {
        let pipelines = rows(sql, "SHOW PIPELINES").await;
        let state = pipelines[0][1].as_str().expect("a state").to_owned();
        if state.contains(expected) { Ok(state) } else { Err(state) }
    })
    .await
}

const CLICKS: &str = "CREATE STREAM clicks (name VARCHAR KEY, page VARCHAR) WITH (kafka_topic='clicks', value_format='JSON', partitions=1)";
const PER_NAME: &str = "CREATE TABLE per_name AS SELECT name, COUNT(*) AS clicks FROM clicks GROUP BY name";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everyone_calls_a_function_and_only_its_owner_changes_it() {
    if skip_unless_leat("everyone_calls_a_function_and_only_its_owner_changes_it") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    let create = |name: &str| format!("CREATE OR REPLACE FUNCTION {name}() RETURNS INT RETURN 1;");
    fixture.allow(&[acl_for_ann(AclOperation::All, "team_").prefixed()]).await;
    admin.execute(&create("team_shared")).await.expect("a function");
    assert_eq!(rows(&mut user, "SELECT team_shared()").await, [[json!(1)]]);
    for text in [create("other"), create("TEAM_SHARED"), "DROP FUNCTION team_shared".to_owned()] {
        assert!(rejection(&mut user, &text).await.contains("ann is not authorized"), "{text}");
    }
    user.execute(&create("team_own")).await.expect("a function");
    admin.execute(&create("team_own")).await.expect("a replacement, which keeps the owner");
    user.execute(&format!("{} DROP FUNCTION team_own", create("team_own"))).await.expect("her own function");
    fixture.broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipeline_stops_while_its_creator_is_unauthorized_and_then_resumes() {
    if skip_unless_leat("pipeline_stops_while_its_creator_is_unauthorized_and_then_resumes") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    admin.execute(CLICKS).await.expect("a stream");
    let read = acl_for_ann(AclOperation::Read, "clicks");
    let output_acls = [AclOperation::Create, AclOperation::Write, AclOperation::Read]
        .map(|operation| acl_for_ann(operation, "per_").prefixed());
    fixture.allow(&output_acls).await;
    fixture.allow(std::slice::from_ref(&read)).await;
    user.execute(PER_NAME).await.expect("a table");
    admin.execute("INSERT INTO clicks VALUES ('a', 'x')").await.expect("a record");
    expect(&mut user, "per_name", &[&[json!("a"), json!(1)]]).await;

    fixture.revoke(&read).await;
    let stopped = state(&mut user, "stopped").await;
    assert!(stopped.contains("ann is not authorized to read topic clicks"), "{stopped}");
    assert!(stopped.contains("leat acl add 'ann' --allow read --topic clicks"), "{stopped}");
    admin.execute("INSERT INTO clicks VALUES ('a', 'y')").await.expect("a record");

    // The pipeline's creator is remembered across a restart.
    let Fixture { broker, directory, admin: old } = fixture;
    old.close().await;
    broker.stop();
    let fixture = Fixture::start_in(directory).await;
    let mut user = fixture.sql("ann");
    state(&mut user, "ann is not authorized to read topic clicks").await;
    fixture.allow(&[read]).await;
    state(&mut user, "runs").await;
    expect(&mut user, "per_name", &[&[json!("a"), json!(2)]]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statement_needs_permissions_on_its_topics() {
    if skip_unless_leat("statement_needs_permissions_on_its_topics") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    admin.execute(CLICKS).await.expect("a stream");
    admin
        .execute("CREATE STREAM secret (a INT) WITH (kafka_topic='hidden', value_format='JSON', partitions=1)")
        .await
        .expect("a stream");
    admin.execute("INSERT INTO clicks VALUES ('a', 'x')").await.expect("a record");
    let no_permissions_error = rejection(&mut user, "SHOW STREAMS").await;
    assert!(no_permissions_error.contains("leat acl add"), "{no_permissions_error}");

    fixture.allow(&[acl_for_ann(AclOperation::Describe, "clicks")]).await;
    let visible = rows(&mut user, "SHOW STREAMS; SHOW TOPICS").await;
    assert_eq!(visible.iter().map(|row| &row[0]).collect::<Vec<_>>(), ["clicks", "clicks"]);
    for text in ["SELECT * FROM secret EMIT CHANGES", "DESCRIBE secret", "DROP STREAM secret"] {
        let unknown = rejection(&mut user, text).await;
        assert!(unknown.contains("secret") && !unknown.contains("hidden"), "{unknown}");
    }
    for (text, operation) in [
        ("SELECT * FROM clicks EMIT CHANGES LIMIT 1", "read"),
        ("PRINT clicks FROM BEGINNING LIMIT 1", "read"),
        ("INSERT INTO clicks VALUES ('b', 'y')", "write"),
        ("ADVANCE clicks TO TIMESTAMP '2030-01-01'", "write"),
        ("DROP STREAM clicks", "alter"),
        (PER_NAME, "read"),
        ("CREATE OR REPLACE STREAM clicks (name VARCHAR) WITH (kafka_topic='clicks', value_format='JSON')", "alter"),
    ] {
        let rejected = rejection(&mut user, text).await;
        assert!(rejected.contains(&format!("ann is not authorized to {operation} topic clicks")), "{text}: {rejected}");
    }
    for text in ["PRINT hidden", "PRINT absent"] {
        assert!(
            rejection(&mut user, text).await.contains("ann is not authorized to read topic"),
            "the error does not reveal whether the topic exists"
        );
    }
    let duplicate = "CREATE STREAM Secret (a INT) WITH (kafka_topic='clicks', value_format='JSON')";
    assert!(rejection(&mut user, duplicate).await.contains("already in use"));
    let create_type_error = rejection(&mut user, "CREATE TYPE pair AS STRUCT<a INT>").await;
    assert!(create_type_error.contains("ann is not authorized to alter the cluster"), "{create_type_error}");

    // A running query fails when the read permission is revoked.
    let read = acl_for_ann(AclOperation::Read, "clicks");
    fixture.allow(std::slice::from_ref(&read)).await;
    assert_eq!(rows(&mut user, "PRINT clicks FROM BEGINNING LIMIT 1").await.len(), 1);
    let mut query = user.run("SELECT * FROM clicks START FROM EARLIEST EMIT CHANGES").await.expect("a query");
    while !matches!(query.next().await.expect("an event"), Some(Event::Row(_))) {}
    fixture.revoke(&read).await;
    assert!(
        query
            .next()
            .await
            .expect_err("no permission")
            .to_string()
            .contains("ann is not authorized to read topic clicks")
    );

    // The audit log records authentication attempts and statements, but no record contents.
    fixture.sql("stranger").execute("SHOW STREAMS").await.expect_err("no such user");
    let file = fixture.directory.path().join("audit.log");
    let events = super::fixture::audit_until(&file, |event| event["user"] == "stranger");
    let log = std::fs::read_to_string(&file).expect("an audit log");
    let attempt = events.iter().find(|event| event["user"] == "stranger").expect("the authentication attempt");
    assert_eq!((&attempt["principal"], &attempt["mechanism"]), (&json!("User:ANONYMOUS"), &json!("HTTP")));
    let inserted = events.iter().find(|event| event["statement"] == "INSERT VALUES").expect("the statement");
    assert_eq!((&inserted["principal"], &inserted["names"]), (&json!("User:admin"), &json!(["clicks"])));
    assert!(!log.contains("VARCHAR") && !log.contains("'x'"), "statement text was logged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_topic_that_a_graph_reads_needs_permission() {
    if skip_unless_leat("every_topic_that_a_graph_reads_needs_permission") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    let views = "CREATE VIEW inner_view AS SELECT name FROM staff; CREATE VIEW names AS SELECT name FROM inner_view";
    admin.execute(&format!("{CLICKS}; {}; {views}", CLICKS.replace("clicks", "staff"))).await.expect("views");
    let output_acls = [AclOperation::Create, AclOperation::Write, AclOperation::Read]
        .map(|operation| acl_for_ann(operation, "per_").prefixed());
    fixture.allow(&output_acls).await;
    fixture.allow(&[acl_for_ann(AclOperation::Read, "clicks"), acl_for_ann(AclOperation::Read, "names")]).await;
    assert_eq!(
        json!(rows(&mut user, "SHOW STREAMS; SHOW TABLES").await[..].iter().map(|row| &row[0]).collect::<Vec<_>>()),
        json!(["clicks"])
    );
    assert!(!rejection(&mut user, "SELECT * FROM names").await.contains("staff"));

    fixture.allow(&[acl_for_ann(AclOperation::Describe, "staff")]).await;
    let both = "SELECT name FROM clicks UNION ALL SELECT name FROM names";
    let per_name = format!("CREATE TABLE per_name AS SELECT name, COUNT(*) AS n FROM ({both}) t GROUP BY name");
    for text in [
        "SELECT * FROM names",
        "SELECT name FROM clicks WHERE name IN (SELECT name FROM staff) EMIT CHANGES",
        "CREATE VIEW per_view AS SELECT * FROM names",
        &per_name,
    ] {
        let rejected = rejection(&mut user, text).await;
        assert!(rejected.contains("ann is not authorized to read topic staff"), "{text}: {rejected}");
    }
    let read = acl_for_ann(AclOperation::Read, "staff");
    fixture.allow(std::slice::from_ref(&read)).await;
    user.execute(&per_name).await.expect("a graph");
    admin.execute("INSERT INTO clicks VALUES ('a', 'x'); INSERT INTO staff VALUES ('a', 'y')").await.expect("records");
    expect(&mut user, "per_name", &[&[json!("a"), json!(2)]]).await;
    fixture.revoke(&read).await;
    assert!(state(&mut user, "stopped").await.contains("read topic staff"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_gets_its_topic_only_with_the_permissions_of_its_creator() {
    if skip_unless_leat("a_view_gets_its_topic_only_with_the_permissions_of_its_creator") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    admin.execute(&format!("{CLICKS}; INSERT INTO clicks VALUES ('a', 'x')")).await.expect("a stream");
    fixture.allow(&[acl_for_ann(AclOperation::Read, "clicks")]).await;
    user.execute("CREATE VIEW pages AS SELECT page, COUNT(*) AS n FROM clicks GROUP BY page").await.expect("a view");
    let rejected = rejection(&mut admin, "PRINT pages FROM BEGINNING LIMIT 1").await;
    assert!(rejected.contains("ann is not authorized to write topic pages"), "{rejected}");
    fixture.admin.describe_topics(&["pages"]).await.expect("a response")[0].as_ref().expect_err("no topic");

    fixture.allow(&[AclOperation::Create, AclOperation::Write].map(|it| acl_for_ann(it, "pages").prefixed())).await;
    fixture.admin.describe_topics(&["pages"]).await.expect("a response")[0].as_ref().expect("the view's topic");
    assert_eq!(rows(&mut admin, "PRINT pages FROM BEGINNING LIMIT 1").await.len(), 1);
    // The creator may not read the topic, and needs not.
    expect(&mut user, "pages", &[&[json!("x"), json!(1)]]).await;

    // A fallback to rules version 2 needs the permissions of that plan, and changes no view of others.
    let view = "CREATE TABLE f (page STRING) WITH ('connector'='kafka', 'topic'='clicks', 'format'='json');
        CREATE VIEW pages2 AS SELECT page FROM f";
    admin.execute(view).await.expect("a view");
    let rejected = rejection(&mut user, "SELECT ROWOFFSET FROM pages2").await;
    assert!(rejected.contains("ann is not authorized to read topic pages2"), "{rejected}");
    let rejected = rejection(&mut user, "INSERT INTO pages2 (page) VALUES ('y')").await;
    assert!(rejected.contains("drop pages2, and create it again"), "{rejected}");
    // Nor does the permission for a side output start the pipeline of a hidden view.
    let hidden = "CREATE STREAM staff (name STRING) WITH (kafka_topic='staff', value_format='JSON', partitions=1);
        CREATE VIEW hidden AS SELECT name FROM staff";
    admin.execute(hidden).await.expect("a view");
    fixture.allow(&[acl_for_ann(AclOperation::Read, "hidden-rejected")]).await;
    user.execute("ASSERT TOPIC 'hidden-rejected'").await.expect_err("no topic");
    assert_eq!(rows(&mut admin, "SHOW PIPELINES").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_a_readable_view_names_the_missing_permission() {
    if skip_unless_leat("dropping_a_readable_view_names_the_missing_permission") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    let view = "CREATE MATERIALIZED VIEW pages AS SELECT page, COUNT(*) AS n FROM clicks GROUP BY page";
    admin.execute(&format!("{CLICKS}; {view}")).await.expect("a view");
    assert!(!rejection(&mut user, "DROP MATERIALIZED VIEW pages").await.contains("authorized"));
    for (operation, expected) in [
        (AclOperation::Read, "ann is not authorized to alter topic pages"),
        (AclOperation::Alter, "describe the topics that it reads"),
    ] {
        fixture.allow(&[acl_for_ann(operation, "pages")]).await;
        let rejected = rejection(&mut user, "DROP MATERIALIZED VIEW pages").await;
        assert!(rejected.contains(expected) && !rejected.contains("clicks"), "{rejected}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inference_reveals_nothing_without_permission_to_read() {
    if skip_unless_leat("inference_reveals_nothing_without_permission_to_read") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    let statements =
        [r#"SELECT * FROM "pay-roll""#, "SELECT * FROM pay-roll", "SELECT * FROM payroll", r#"DESCRIBE "pay-roll""#];
    let mut errors_without_topic = Vec::new();
    for statement in statements {
        errors_without_topic.push(rejection(&mut user, statement).await);
    }
    let topic = "CREATE STREAM s (salary INT) WITH (kafka_topic='pay-roll', partitions=1);
        INSERT INTO s VALUES (7); DROP STREAM s;";
    admin.execute(topic).await.expect("a topic");

    for (statement, expected) in statements.into_iter().zip(errors_without_topic) {
        assert_eq!(rejection(&mut user, statement).await, expected);
    }
    fixture.allow(&[acl_for_ann(AclOperation::Describe, "pay").prefixed()]).await;
    let missing_permission = "ann is not authorized to read topic pay-roll";
    for statement in [statements[0], statements[3]] {
        let error = rejection(&mut user, statement).await;
        assert!(error.contains(missing_permission), "{statement}: {error}");
    }
    let declarations = "CREATE STREAM a WITH (kafka_topic='pay-roll'); SHOW CREATE STREAM a;
        CREATE STREAM b (salery INT) WITH (kafka_topic='pay-roll');";
    let messages = user.execute(declarations).await.expect("streams").concat();
    assert!(messages.contains("a has no columns") && !messages.contains("sal"), "{messages}");
    assert!(messages.contains(missing_permission), "{messages}");

    fixture.allow(&[acl_for_ann(AclOperation::Read, "pay-roll")]).await;
    assert_eq!(rows(&mut user, statements[0]).await, [[json!(7)]]);
    // A statement that is denied stores no stream either.
    assert!(rejection(&mut user, r#"CREATE STREAM c AS SELECT * FROM "pay-roll""#).await.contains("not authorized"));
    assert_eq!(rows(&mut admin, "SHOW STREAMS").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_read_and_register_schemas_as_their_author() {
    if skip_unless_leat("statements_read_and_register_schemas_as_their_author") {
        return;
    }
    let fixture = Fixture::start().await;
    let registry = Registry::at(fixture.broker.http_addresses()[0]).with_user("admin", "admin");
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"salary","type":"int"}]}"#;
    let id = registry.register("secrets-value", "AVRO", schema);
    let target = "CREATE TABLE t (n INT) WITH ('connector'='kafka', 'topic'='t', 'partitions'='1',
        'format'='avro-confluent', 'avro-confluent.subject'='shared');";
    fixture.sql("admin").execute(target).await.expect("a table");
    fixture.allow(&[acl_for_ann(AclOperation::All, "t"), acl_for_ann(AclOperation::Describe, "shared")]).await;
    let mut ann = fixture.sql("ann");
    for text in [
        "CREATE STREAM s WITH (kafka_topic='secrets', value_format='AVRO');".to_owned(),
        format!("CREATE STREAM s WITH (kafka_topic='t', value_format='AVRO', value_schema_id={id});"),
        "INSERT INTO t VALUES (1);".to_owned(),
    ] {
        let error = ann.execute(&text).await.expect_err("a denial").to_string();
        assert!(error.contains("not authorized") && !error.contains("salary"), "{text}: {error}");
    }
    fixture.allow(&[acl_for_ann(AclOperation::Write, "shared")]).await;
    ann.execute("INSERT INTO t VALUES (1);").await.expect("a record");
    assert_eq!(registry.get("/subjects/shared/versions"), Ok(json!([1])));
    fixture.broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_types_are_inferred_only_from_readable_subjects() {
    if skip_unless_leat("record_types_are_inferred_only_from_readable_subjects") {
        return;
    }
    let fixture = Fixture::start().await;
    let script = "CREATE TABLE w (salary INT) WITH ('connector'='kafka', 'topic'='t', 'partitions'='1',
        'format'='avro-confluent', 'avro-confluent.subject'='hr.Pay'); INSERT INTO w VALUES (7);";
    fixture.sql("admin").execute(script).await.expect("a record");
    fixture.allow(&[acl_for_ann(AclOperation::Read, "t")]).await;
    let mut ann = fixture.sql("ann");
    let error = ann.execute("SELECT * FROM t;").await.expect_err("a denial").to_string();
    assert!(error.contains("not authorized") && !error.contains("salary"), "{error}");
    fixture.allow(&[acl_for_ann(AclOperation::Read, "hr.Pay")]).await;
    assert_eq!(rows(&mut ann, "SELECT salary FROM t").await, [[json!(7)]]);
    fixture.broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_whose_name_others_may_read_gets_a_warning() {
    if skip_unless_leat("a_view_whose_name_others_may_read_gets_a_warning") {
        return;
    }
    let fixture = Fixture::start().await;
    let mut admin = fixture.sql("admin");
    admin.execute(CLICKS).await.expect("a stream");
    let mut warns = async |name: &str| {
        let notices = admin.execute(&format!("CREATE VIEW {name} AS SELECT * FROM clicks")).await.expect("a view");
        notices.concat().contains("may not read the sources")
    };
    fixture.allow(&[acl_for_ann(AclOperation::Read, "public_").prefixed()]).await;
    assert!(warns("public_clicks").await);
    assert!(!warns("private_clicks").await);
    fixture.allow(&[acl_for_ann(AclOperation::Read, "clicks")]).await;
    assert!(!warns("public_pages").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_administrator_lists_and_ends_the_queries_of_others() {
    if skip_unless_leat("only_an_administrator_lists_and_ends_the_queries_of_others") {
        return;
    }
    let fixture = Fixture::start().await;
    let [mut admin, mut ann] = ["admin", "ann"].map(|user| fixture.sql(user));
    admin
        .execute("CREATE STREAM s (v INT) WITH (kafka_topic='s', value_format='JSON', partitions=1)")
        .await
        .expect("a stream");
    fixture.allow(&[acl_for_ann(AclOperation::Read, "s")]).await;
    let (mut sessions, mut queries) = ([admin.clone(), ann.clone(), ann.clone()], Vec::new());
    for session in &mut sessions {
        let mut events = session.run("PRINT s").await.expect("a query");
        assert!(matches!(events.next().await, Ok(Some(Event::Columns(_)))));
        queries.push(events);
    }
    let all = rows(&mut admin, "SHOW QUERIES").await;
    assert_eq!((all.len(), rows(&mut ann, "SHOW QUERIES").await.len()), (3, 2));
    let terminate = |index: usize| format!("TERMINATE {}", all[index][0].as_str().expect("an id"));
    assert!(rejection(&mut ann, &terminate(0)).await.contains("there is no query"));
    ann.execute(&terminate(1)).await.expect("her own query");
    admin.execute(&terminate(2)).await.expect("any query");
    assert_eq!(rows(&mut admin, "SHOW QUERIES").await.len(), 1);
    fixture.broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_table_needs_no_permission_for_its_intermediate_topic() {
    if skip_unless_leat("a_copy_of_a_table_needs_no_permission_for_its_intermediate_topic") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    let table = "CREATE TABLE stock (id STRING PRIMARY KEY, n INT) WITH (kafka_topic='stock', value_format='JSON', partitions=1);
                 INSERT INTO stock VALUES ('a', 1)";
    admin.execute(table).await.expect("a table");
    fixture.allow(&[acl_for_ann(AclOperation::Read, "stock")]).await;
    for topic in ["copied", "copied-rejected"] {
        fixture
            .allow(&[AclOperation::Create, AclOperation::Write, AclOperation::Read].map(|it| acl_for_ann(it, topic)))
            .await;
    }
    user.execute("CREATE TABLE copied AS SELECT * FROM stock").await.expect("a copy");
    expect(&mut user, "copied", &[&[json!("a"), json!(1)]]).await;
    user.execute("CREATE OR REPLACE TABLE copied AS SELECT id, n, n + 1 AS m FROM stock").await.expect("a new column");
    admin.execute("INSERT INTO stock VALUES ('a', 2)").await.expect("a record");
    expect(&mut user, "copied", &[&[json!("a"), json!(2), json!(3)]]).await;
    user.execute("DROP TABLE copied").await.expect("the copy is dropped");
    fixture.admin.close().await;
    fixture.broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_owner_of_a_pipeline_needs_its_internal_topic_for_as_long_as_it_runs() {
    if skip_unless_leat("the_owner_of_a_pipeline_needs_its_internal_topic_for_as_long_as_it_runs") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user) = (fixture.sql("admin"), fixture.sql("ann"));
    let stream = "CREATE STREAM s (k STRING) WITH (kafka_topic='s', value_format='JSON', partitions=1)";
    admin.execute(stream).await.expect("a stream");
    for topic in ["s", "t", "t-partials", "t-late", "t-rejected"] {
        let operations = [AclOperation::Create, AclOperation::Write, AclOperation::Read];
        fixture.allow(&operations.map(|it| acl_for_ann(it, topic))).await;
    }
    let create = "CREATE OR REPLACE TABLE t AS SELECT k, COUNT(*) AS n FROM s GROUP BY k";
    user.execute(create).await.expect("a pipeline");
    fixture.revoke(&acl_for_ann(AclOperation::Write, "t-partials")).await;
    wait_until_async("the pipeline stops", async || {
        let shown = format!("{:?}", rows(&mut admin, "SHOW PIPELINES").await);
        (shown.contains("not authorized") && shown.contains("t-partials")).then_some(()).ok_or(shown)
    })
    .await;
    let response = admin.execute(create).await.expect("a replacement").concat();
    assert!(response.contains("owner of t has changed from User:ann to User:admin"), "{response}");
    fixture.admin.close().await;
    fixture.broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_into_several_partitions_needs_only_the_permission_to_write() {
    if skip_unless_leat("an_insert_into_several_partitions_needs_only_the_permission_to_write") {
        return;
    }
    let fixture = Fixture::start().await;
    let (mut admin, mut user, insert) =
        (fixture.sql("admin"), fixture.sql("ann"), "INSERT INTO s VALUES (1), (2), (3)");
    admin
        .execute("CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=3)")
        .await
        .expect("a stream");
    let write = acl_for_ann(AclOperation::Write, "s");
    fixture.allow(std::slice::from_ref(&write)).await;
    user.execute(insert).await.expect("the rows are written");
    fixture.revoke(&write).await;
    fixture.allow(&[acl_for_ann(AclOperation::Read, "s")]).await;
    assert!(rejection(&mut user, insert).await.contains("not authorized"));
    assert_eq!(rows(&mut user, "SELECT SUM(n) FROM s").await, [[json!(6)]]);
    fixture.broker.stop();
}
