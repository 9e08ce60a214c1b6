//! The demo's window query: departures per airport and hour, computed by the broker and by a
//! reference implementation.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_client::sql::Sql;
use leat_client::{Consumer, ConsumerRecord, Start, partition_for_key};
use serde::{Deserialize, Serialize};

use super::ScheduledFlight;
use crate::terminal::error::{Error, Result};

/// The window size.
const HOUR_MS: i64 = 3_600_000;

/// The grace period: how long a window stays open for out-of-order flights.
const GRACE_MS: i64 = 18 * HOUR_MS;

/// How long to wait for results.
const WINDOW_RESULTS_TIMEOUT: Duration = Duration::from_secs(60);

/// `idle='never'`: the flights are from 2013, so wall-clock time must not close their windows.
const CREATE_FLIGHTS_STREAM_SQL: &str = "CREATE STREAM flights (carrier VARCHAR, origin VARCHAR, dep_delay INT)
  WITH (kafka_topic='flights', value_format='JSON', idle='never');";

/// The statement that creates the result table `name`.
fn create_table_sql(name: &str) -> String {
    format!(
        "CREATE TABLE {name} AS
  SELECT origin, COUNT(*) AS flights, AVG(dep_delay) AS mean_delay, MAX(dep_delay) AS worst_delay
  FROM flights
  WINDOW TUMBLING (SIZE 1 HOUR, GRACE PERIOD 18 HOURS)
  GROUP BY origin
  EMIT FINAL;"
    )
}

/// Identifies a window: the airport and the start of the hour, in milliseconds.
pub(crate) type WindowKey = (String, i64);

/// A window's result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct HourlyDepartures {
    pub flights: i64,
    pub mean_delay: Option<f64>,
    pub worst_delay: Option<i64>,
}

/// All windows, and the number of late flights.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Departures {
    pub hours: BTreeMap<WindowKey, HourlyDepartures>,
    pub late: u64,
}

/// The results and their latencies.
#[derive(Debug, Clone)]
pub(crate) struct WindowQueryReport {
    pub departures: Departures,
    /// From the `ADVANCE` statement that closed the last window until every result was read.
    pub close_latency: Duration,
    /// From repeating the statement until its results were read.
    pub recompute_time: Duration,
}

/// Computes the expected result without the broker: assigns each flight to its hourly window, or
/// counts it as late if its partition's watermark has passed the grace period.
pub(crate) fn reference_result(flights: &[ScheduledFlight], partition_count: usize) -> Departures {
    #[derive(Default)]
    struct WindowAccumulator {
        flights: i64,
        delay_count: i64,
        delay_sum: i64,
        max_delay: Option<i64>,
    }
    let mut watermarks = vec![i64::MIN; partition_count];
    let mut sums: BTreeMap<WindowKey, WindowAccumulator> = BTreeMap::new();
    let mut late = 0;
    for ScheduledFlight { flight, .. } in flights {
        let departed = flight.departed_ms();
        let watermark = &mut watermarks[partition_for_key(flight.carrier.as_bytes(), partition_count)];
        let window_start = departed.div_euclid(HOUR_MS) * HOUR_MS;
        if window_start + HOUR_MS + GRACE_MS <= *watermark {
            late += 1;
        } else {
            let sum = sums.entry((flight.origin.clone(), window_start)).or_default();
            sum.flights += 1;
            if let Some(delay) = flight.dep_delay.map(i64::from) {
                sum.delay_count += 1;
                sum.delay_sum += delay;
                sum.max_delay = sum.max_delay.max(Some(delay));
            }
        }
        *watermark = departed.max(*watermark);
    }
    let hours = sums.into_iter().map(|(window_key, sum)| {
        let mean_delay = (sum.delay_count > 0).then(|| sum.delay_sum as f64 / sum.delay_count as f64);
        (window_key, HourlyDepartures { flights: sum.flights, mean_delay, worst_delay: sum.max_delay })
    });
    Departures { hours: hours.collect(), late }
}

/// Starts the pipeline before any flight is produced.
pub(crate) async fn start_pipeline(sql: &mut Sql) -> Result<()> {
    sql.execute(&format!("{CREATE_FLIGHTS_STREAM_SQL}\n{}", create_table_sql("departures"))).await?;
    Ok(())
}

/// Closes the last windows, reads the results, and recomputes them from the same start.
pub(crate) async fn finish(sql: &mut Sql, bootstrap: &str, expected: &Departures) -> Result<WindowQueryReport> {
    let started = Instant::now();
    // Ends the backfill: no older record will arrive.
    sql.execute("ADVANCE flights TO TIMESTAMP '2013-03-01 00:00:00';").await?;
    let departures = results(bootstrap, "departures", expected).await?;
    let close_latency = started.elapsed();
    let started = Instant::now();
    sql.execute(&create_table_sql("departures_again")).await?;
    let again = results(bootstrap, "departures_again", expected).await?;
    if again != departures {
        return Err(Error::Failed("repeating the statement from the same start gave different results".to_owned()));
    }
    Ok(WindowQueryReport { departures, close_latency, recompute_time: started.elapsed() })
}

/// Waits for all results of a table and compares them with the reference.
pub(crate) async fn results(bootstrap: &str, table: &str, expected: &Departures) -> Result<Departures> {
    let records = read(bootstrap, table, expected.hours.len()).await?;
    let late = read(bootstrap, &format!("{table}-late"), usize::try_from(expected.late).unwrap_or(0)).await?;
    let mut hours = BTreeMap::new();
    for record in &records {
        let (window_key, hour) =
            decode_window_result(record).map_err(|error| Error::Failed(format!("a result of {table}: {error}")))?;
        if hours.insert(window_key.clone(), hour).is_some() {
            return Err(Error::Failed(format!("{table} has the window {window_key:?} twice")));
        }
    }
    let departures = Departures { hours, late: late.len() as u64 };
    if departures != *expected {
        return Err(Error::Failed(format!("{table} does not match the expected totals")));
    }
    Ok(departures)
}

fn decode_window_result(record: &ConsumerRecord) -> serde_json::Result<(WindowKey, HourlyDepartures)> {
    #[derive(Deserialize)]
    struct Key {
        origin: String,
        #[serde(alias = "WINDOWSTART")]
        window_start: i64,
    }

    let key: Key = serde_json::from_slice(record.key.as_deref().unwrap_or_default())?;
    let hour: HourlyDepartures = serde_json::from_slice(record.value.as_deref().unwrap_or_default())?;
    Ok(((key.origin, key.window_start), hour))
}

/// Reads `count` records from the start of a topic, then polls briefly for unexpected extra ones.
async fn read(bootstrap: &str, topic: &str, count: usize) -> Result<Vec<ConsumerRecord>> {
    let consumer = Consumer::builder().bootstrap(bootstrap).client_id("leat-demo").build().await?;
    consumer.assign(&consumer.partitions(topic).await?).await?;
    consumer.seek_all(Start::Earliest).await?;
    let (started, mut records) = (Instant::now(), Vec::new());
    loop {
        let poll_timeout = if records.len() < count { Duration::from_millis(500) } else { Duration::from_millis(20) };
        let polled = consumer.poll(poll_timeout).await?;
        if polled.is_empty() && records.len() >= count {
            break;
        }
        records.extend(polled);
        if started.elapsed() > WINDOW_RESULTS_TIMEOUT {
            return Err(Error::Failed(format!("{topic} has {} records, not {count}", records.len())));
        }
    }
    consumer.close().await;
    Ok(records)
}
