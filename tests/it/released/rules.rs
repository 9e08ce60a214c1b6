//! Pipelines created by an earlier release keep that release's semantics until they are upgraded,
//! even at the current feature level.

use leat_client::sql::Sql;
use leat_tests::wait::wait_until_async;
use serde_json::json;

use super::archive::{self, Transcript};
use super::contents::{self, Endpoints};
use super::{expect, start, stop};
use crate::features::{levels, update_feature_level};

/// The rules version of the pipeline `name`.
async fn rules(endpoints: &Endpoints, name: &str) -> String {
    let pipelines = contents::rows(endpoints, "SHOW PIPELINES;").await;
    let row = pipelines.into_iter().find(|row| row[0] == json!(name)).expect("a pipeline");
    row[5].as_str().expect("text").to_owned()
}

pub(super) async fn check(release: &str) {
    let (transcript, directory) = (Transcript::of(release, "alone"), archive::unpack(release, "alone"));
    let (data, endpoints) = (directory.path().join("data"), Endpoints::allocate());
    let broker = start(&data, &endpoints, &["log.cleaner.backoff.ms=50"]);
    let mut sql = Sql::new(endpoints.http.as_str());
    let (_, newest, level) = levels(&mut broker.target.connect());
    assert_eq!(level, 5);
    let (stored_rules, upgraded_rules) = match release {
        "b63ded3" => ("1", "2"),
        "b81221a" => ("2", "2"),
        _ => ("3", "3"),
    };
    let quoted = r#"SET 'dialect'='postgresql'; SELECT "current_database"(); UNSET 'dialect';"#;
    sql.execute(quoted).await.expect(quoted);
    // Release 0.4.0 can still take over, and could not compile these.
    for call in ["RANDOM()", r#""upper"(item)"#] {
        let error = sql.execute(&format!("CREATE VIEW newer AS SELECT {call} AS x FROM sales;")).await.expect_err(call);
        assert!(error.to_string().contains("feature level 6"), "{error}");
    }
    assert_eq!(update_feature_level(&mut broker.target.connect(), newest, false).error_message, None);

    sql.execute(&transcript.statements).await.expect("statements");
    let results = async || contents::results(&endpoints).await;
    expect("results", &transcript.results, results).await;
    stop(broker, &data);
    let _broker = start(&data, &endpoints, &["log.cleaner.backoff.ms=50"]);
    expect("results after a stop", &transcript.results, results).await;

    // A replacement keeps the pipeline's state and therefore its rules. A new pipeline uses the
    // current rules.
    const TOTALS: &str = "TABLE totals AS SELECT item, SUM(price) AS total FROM sales GROUP BY item EMIT CHANGES";
    sql.execute(&format!("CREATE OR REPLACE {TOTALS};")).await.expect("the same again");
    assert_eq!(rules(&endpoints, "totals").await, stored_rules);
    let vase =
        async || contents::rows(&endpoints, "SELECT total FROM totals WHERE item = 'vase';").await[0][0].as_i64();
    let (before, response) = (vase().await, sql.execute("UPGRADE totals;").await.expect("an upgrade").concat());
    if release == "b78a4722" {
        assert!(response.contains("whole cuts"), "{response}");
        sql.execute("INSERT INTO sales (item, price, at) VALUES ('vase', 1000, 0);").await.expect("a row");
        wait_until_async("the total continues", async || vase().await == before.map(|total| total + 1_000)).await;
    }
    assert_eq!(rules(&endpoints, "totals").await, upgraded_rules);
    let other = TOTALS.replace("totals", "others");
    sql.execute(&format!("CREATE {other};")).await.expect("another pipeline");
    assert_eq!(rules(&endpoints, "others").await, "3");
}
