//! Notices have codes, and neither they nor the remedies of errors depend on the wording of a message.

use leat_client::sql::{Event, Notice, Severity, Sql};

use super::Fixture;
use crate::harness::skip_unless_leat;

pub(super) async fn notices_of(sql: &mut Sql, script: &str) -> Vec<Notice> {
    let (mut events, mut notices) = (sql.run(script).await.expect(script), Vec::new());
    while let Some(event) = events.next().await.expect(script) {
        if let Event::Notice(text) = event {
            let notice = events.last_notice().expect("a notice");
            assert_eq!(notice.text, text);
            notices.push(notice.clone());
        }
    }
    notices
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_statement_that_needs_attention_has_a_notice() {
    if skip_unless_leat("only_a_statement_that_needs_attention_has_a_notice") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("sales", &[r#"{"item":"tea","n":1}"#, r#"{"item":"the value: x; use y","n":2}"#]).await;
    let ordinary = "SELECT item, AVG(n) FROM sales GROUP BY item;
        CREATE TABLE totals AS SELECT item, SUM(n) AS n FROM sales GROUP BY item;
        CREATE MATERIALIZED VIEW shares AS SELECT item, RANK() OVER (ORDER BY n) AS place, SUM(n) OVER () AS total FROM totals;
        CREATE STREAM numbers (item INT) WITH (kafka_topic='sales', value_format='JSON');";
    assert_eq!(notices_of(&mut fixture.sql, ordinary).await, []);
    for (statement, code, severity, text) in [
        ("CREATE INDEX i ON totals (n)", "no_effect", Severity::Info, "CREATE INDEX has no effect"),
        ("SELECT LOG(n) FROM sales", "semantics", Severity::Warning, "natural logarithm"),
        ("SELECT item FROM numbers", "rejected_rows", Severity::Warning, "does not fit 'item'"),
    ] {
        let notices = notices_of(&mut fixture.sql, statement).await;
        let [notice] = &notices[..] else { panic!("{statement}: {notices:?}") };
        assert_eq!((notice.code.as_deref(), notice.severity), (Some(code), severity), "{statement}");
        assert!(notice.text.contains(text), "{notice:?}");
    }
    // The value looks like the reason for an unreadable record.
    let error = fixture.sql.execute("SELECT CAST(item AS INT) FROM sales WHERE n = 2").await.expect_err("no number");
    assert!(error.to_string().contains("Use TRY_CAST or NULLIF"), "{error}");
    fixture.stop();
}
