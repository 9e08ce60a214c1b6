//! Pipelines created by an earlier release keep that release's semantics until they are upgraded,
//! even at the current feature level.

use leat_client::sql::Sql;
use serde_json::json;

use super::archive::{self, Transcript};
use super::contents::{self, Endpoints};
use super::expect;
use crate::features::{levels, update_feature_level};
use crate::harness::skip_unless_leat;
use crate::pipelines::killable::KillableBroker;

/// The rules version of the pipeline `name`.
async fn rules(endpoints: &Endpoints, name: &str) -> String {
    let pipelines = contents::rows(endpoints, "SHOW PIPELINES;").await;
    let row = pipelines.into_iter().find(|row| row[0] == json!(name)).expect("a pipeline");
    row[5].as_str().expect("text").to_owned()
}

async fn rejection(sql: &mut Sql, text: &str) -> String {
    sql.execute(text).await.expect_err("the statement is rejected").to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipeline_of_an_earlier_release_keeps_its_results_until_it_is_upgraded() {
    if skip_unless_leat("pipeline_of_an_earlier_release_keeps_its_results_until_it_is_upgraded") {
        return;
    }
    for release in archive::releases() {
        let transcript = Transcript::of(&release, "alone");
        let mut broker =
            KillableBroker::start_in(archive::unpack(&release, "alone"), &["log.cleaner.backoff.ms=50"]).await;
        let endpoints = Endpoints { bootstrap: broker.bootstrap.clone(), http: broker.http.clone() };
        let (_, newest, level) = levels(&mut broker.connect());
        // Rules version 2 was introduced with feature level 3.
        let stored_rules = if level < 3 { "1" } else { "2" };
        if level < 3 {
            for text in ["SET 'rules' = '2';", "UPGRADE totals;"] {
                let rejected = rejection(&mut broker.sql, text).await;
                assert!(
                    rejected.contains("needs leat.version 3") && rejected.contains("leat cluster upgrade"),
                    "{rejected}"
                );
            }
        }
        if level == 3 {
            let distinct = "CREATE TABLE items AS SELECT DISTINCT item FROM sales;";
            for text in ["SET 'rules' = '3';", distinct] {
                let rejected = rejection(&mut broker.sql, text).await;
                assert!(
                    rejected.contains("needs leat.version 4") && rejected.contains("leat cluster upgrade"),
                    "{rejected}"
                );
            }
        }
        assert_eq!(update_feature_level(&mut broker.connect(), newest, false).error_message, None);

        broker.sql.execute(&transcript.statements).await.expect("statements");
        let results = async || contents::results(&endpoints).await;
        expect(&format!("{release}, results"), &transcript.results, results).await;
        broker.restart(|_| {});
        expect(&format!("{release}, results after a stop"), &transcript.results, results).await;

        // A replacement keeps the pipeline's state and therefore its rules. A new pipeline uses the
        // current rules.
        const TOTALS: &str = "TABLE totals AS SELECT item, SUM(price) AS total FROM sales GROUP BY item EMIT CHANGES";
        broker.sql.execute(&format!("CREATE OR REPLACE {TOTALS};")).await.expect("the same again");
        assert_eq!(rules(&endpoints, "totals").await, stored_rules);
        broker.sql.execute("UPGRADE totals;").await.expect("an upgrade");
        assert_eq!(rules(&endpoints, "totals").await, "2");
        let other = TOTALS.replace("totals", "others");
        broker.sql.execute(&format!("CREATE {other};")).await.expect("another pipeline");
        assert_eq!(rules(&endpoints, "others").await, "3");
        broker.stop().await;
    }
}
