//! Pipelines that an earlier release made keep its answers, also once the cluster has today's level, until somebody upgrades them.

use leat_client::sql::Sql;
use serde_json::json;

use super::archive::{self, Transcript};
use super::contents::{self, Served};
use super::expect;
use crate::features::{levels, raise};
use crate::harness::skip_unless_leat;
use crate::pipelines::mortal::Mortal;

/// The version of the rules of each pipeline.
async fn rules(served: &Served, name: &str) -> String {
    let pipelines = contents::rows(served, "SHOW PIPELINES;").await;
    let row = pipelines.into_iter().find(|row| row[0] == json!(name)).expect("a pipeline");
    row[5].as_str().expect("text").to_owned()
}

async fn refusal(sql: &mut Sql, text: &str) -> String {
    sql.execute(text).await.expect_err("it is refused").to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_of_an_earlier_release_keeps_its_answers_until_it_is_upgraded() {
    if skip_unless_leat("a_pipeline_of_an_earlier_release_keeps_its_answers_until_it_is_upgraded") {
        return;
    }
    for release in archive::releases() {
        let known = Transcript::of(&release, "alone");
        let mut broker = Mortal::over(archive::unpack(&release, "alone"), &["log.cleaner.backoff.ms=50"]).await;
        let served = Served { bootstrap: broker.bootstrap.clone(), http: broker.http.clone() };
        let (_, newest, level) = levels(&mut broker.connect());
        // The rules of version 2 came with level 3.
        let stored_rules = if level < 3 { "1" } else { "2" };
        if level < 3 {
            for text in ["SET 'rules' = '2';", "UPGRADE totals;"] {
                let refused = refusal(&mut broker.sql, text).await;
                assert!(refused.contains("upgrade --feature leat.version=3"), "{refused}");
            }
        }
        assert_eq!(raise(&mut broker.connect(), newest, false).error_message, None);

        broker.sql.execute(&known.statements).await.expect("statements");
        let results = async || contents::results(&served).await;
        expect(&format!("{release}, results"), &known.results, results).await;
        broker.restart(|_| {});
        expect(&format!("{release}, results after a stop"), &known.results, results).await;

        // What replaces it goes on with its state, hence by its rules. What begins anew follows today's.
        const TOTALS: &str = "TABLE totals AS SELECT item, SUM(price) AS total FROM sales GROUP BY item EMIT CHANGES";
        broker.sql.execute(&format!("CREATE OR REPLACE {TOTALS};")).await.expect("the same again");
        assert_eq!(rules(&served, "totals").await, stored_rules);
        broker.sql.execute("UPGRADE totals;").await.expect("today's rules");
        assert_eq!(rules(&served, "totals").await, "2");
        let other = TOTALS.replace("totals", "others");
        broker.sql.execute(&format!("CREATE {other};")).await.expect("another pipeline");
        assert_eq!(rules(&served, "others").await, "2");
        broker.stop().await;
    }
}
