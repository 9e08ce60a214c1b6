//! `leat doctor`: what the brokers of a running cluster leave open.
//!
//! Each broker assesses itself, so this command needs no knowledge of the checks.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use leat_client::{Admin, ConfigResource, ErrorCode};
use serde::{Deserialize, Serialize};

use crate::session::{self, Connection};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::table::escape_controls;

/// List what a running cluster exposes, and the security settings that it ignores
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Every broker reports its open ports, unencrypted traffic, gaps in authorization
and ignored security keys, each with the key and the remedy. Brokers log the
same list at startup. The command also lists the SQL definitions that shadow a
topic. With an authorizer, it needs describe and describe-configs on the
cluster.

The exit code is 0 if nothing is exposed, even if settings are ignored; 1 if
something is; and 3 if nothing is, but a broker did not respond.

Examples:
  leat doctor
  leat doctor --json | jq -r .key")]
pub(crate) struct Args {
    /// Write one JSON object for each exposure of each broker
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// An exposure, as a broker reports it.
#[derive(Debug, Deserialize, Serialize, PartialEq, Eq)]
struct Exposure {
    /// False if a setting merely has no effect.
    exposed: bool,
    kind: String,
    key: String,
    problem: String,
    remedy: String,
}

#[derive(Debug, Default)]
struct Report {
    /// The registered brokers, including those that are down.
    brokers: Vec<i32>,
    exposures: Vec<Exposure>,
}

#[derive(Serialize)]
struct Row<'a> {
    broker: i32,
    #[serde(flatten)]
    exposure: &'a Exposure,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    session::block_on(async {
        let (reports, mut failures) = describe_all(&args.connection.admin().await?).await?;
        let rows = reports
            .iter()
            .flat_map(|(broker, report)| report.exposures.iter().map(|exposure| Row { broker: *broker, exposure }));
        let rows: Vec<Row<'_>> = rows.collect();
        let exposed: BTreeSet<i32> = rows.iter().filter(|row| row.exposure.exposed).map(|row| row.broker).collect();
        let mut out = Out::stdout();
        if args.json {
            rows.iter().try_for_each(|row| out.json(row))?;
        } else {
            write_text(&mut out, &rows)?;
            if exposed.is_empty() && failures.is_empty() {
                out.line(format_args!("Nothing is exposed on {}.", format_count(reports.len() as u64, "broker")))?;
            }
        }
        out.flush()?;
        if !exposed.is_empty() {
            failures.insert(0, Error::Failed(format!("something is exposed on {}", broker_list(exposed))));
        }
        Error::all(failures)
    })
}

/// Returns the reports by broker id, and an error for each broker that has none.
async fn describe_all(admin: &Admin) -> Result<(Vec<(i32, Report)>, Vec<Error>)> {
    let listed: Vec<i32> = admin.describe_cluster().await?.brokers.iter().map(|broker| broker.id).collect();
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for (broker, report) in listed.iter().zip(join_all(listed.iter().map(|broker| describe(admin, *broker))).await) {
        match report {
            Ok(report) => reports.push((*broker, report)),
            Err(error) => failures.push(error.context(format_args!("broker {broker} was not checked"))),
        }
    }
    let registered: BTreeSet<i32> = reports.iter().flat_map(|(_, report)| &report.brokers).copied().collect();
    failures.extend(registered.into_iter().filter(|broker| !listed.contains(broker)).map(|broker| {
        Error::Unavailable(format!("broker {broker} was not checked: it is down, or does not have this listener"))
    }));
    Ok((reports, failures))
}

async fn describe(admin: &Admin, broker: i32) -> Result<Report> {
    let described = admin.describe_configs(&[ConfigResource::broker_exposures(broker)]).await;
    let entries = described.and_then(|mut described| described.pop().unwrap_or(Ok(Vec::new())));
    let entries = entries.map_err(|error| match error.code() {
        Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => Error::Failed(
            "permission denied. Grant it with `leat acl add NAME --allow describe,describe-configs --cluster`".into(),
        ),
        Some(ErrorCode::INVALID_REQUEST) => Error::Failed("it does not run Leat 0.3.0 or later".into()),
        _ => error.into(),
    })?;
    let malformed = |error| Error::Failed(format!("its report is malformed: {error}"));
    let mut report = Report::default();
    for entry in entries {
        let value = entry.value.as_deref().unwrap_or_default();
        match &*entry.name {
            "brokers" => report.brokers = serde_json::from_str(value).map_err(malformed)?,
            name if name.starts_with("exposure.") => {
                report.exposures.push(serde_json::from_str(value).map_err(malformed)?)
            }
            _ => {}
        }
    }
    Ok(report)
}

/// Writes each distinct exposure once, with the brokers that have it. A table would cut off the
/// remedies.
fn write_text(out: &mut Out, rows: &[Row<'_>]) -> Result<()> {
    let mut distinct: Vec<&Exposure> = Vec::new();
    for row in rows {
        if !distinct.contains(&row.exposure) {
            distinct.push(row.exposure);
        }
    }
    distinct.sort_by_key(|exposure| !exposure.exposed);
    for exposure in distinct {
        let brokers = broker_list(rows.iter().filter(|row| row.exposure == exposure).map(|row| row.broker).collect());
        let label = if exposure.exposed { "EXPOSED" } else { "IGNORED" };
        out.line(format_args!("{label} {} ({brokers})", escape_controls(&exposure.key)))?;
        out.line(format_args!("  problem: {}", escape_controls(&exposure.problem)))?;
        out.line(format_args!("  remedy:  {}", escape_controls(&exposure.remedy)))?;
    }
    Ok(())
}

/// `broker 1`, or `brokers 1, 2`.
fn broker_list(brokers: BTreeSet<i32>) -> String {
    let noun = if brokers.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", brokers.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", "))
}
