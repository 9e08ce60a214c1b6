//! `leat cluster wait-safe`.

use std::time::Duration;

use super::goal::restart_is_safe;
use super::target::TargetOptions;
use super::watch::{Deadline, Observation, Pending, watch};
use super::{non_negative, plan};
use crate::operation_error::convert;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::report;
use leat_client::cluster_api::{BrokerMode, Change, RestartCheck};
use leat_client::{Admin, ErrorCode};

const DEFAULT_WAIT: Duration = Duration::from_secs(600);

/// Wait until a broker can stop without making anything unavailable
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it before each step of a rolling restart. It waits until the other replicas
are in sync. It then fails if the stop would cause an outage that no waiting
prevents, as with one or two replicas, unless you add --allow-outage.

If others may restart brokers too, all should add --reserve. It puts the broker
in maintenance, which only one broker can enter at a time. End the maintenance
after the restart.

Exit codes: 0 safe, 1 not safe or the request was rejected, 3 no broker is
reachable.

Examples:
  leat cluster wait-safe 2 --bootstrap-server host-a:9092
  leat cluster wait-safe 2 --reserve
  leat cluster wait-safe 2 --wait 0 --json")]
pub(crate) struct Args {
    /// The broker's node id
    #[arg(value_parser = non_negative())]
    broker: i32,

    /// Fail after this long; 0 checks once [default: --timeout, or 600]
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u32>,

    /// Only warn of outages that no waiting prevents
    #[arg(long)]
    allow_outage: bool,

    /// Also wait until no other broker is in maintenance, and put this one in maintenance
    #[arg(long)]
    reserve: bool,

    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: TargetOptions,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let target = args.target.resolve()?;
    let wait = args.wait.map(|seconds| Duration::from_secs(seconds.into()));
    let wait = wait.or(args.target.connection.timeout).unwrap_or(DEFAULT_WAIT);
    let (mut admin, mut latest) = (None, None);
    let result = watch(Deadline::After(wait), async || {
        latest = None;
        let admin = match &admin {
            Some(admin) => admin,
            None => &*admin.insert(target.admin().await?),
        };
        let (mut check, mut observation) = restart_is_safe(admin, args.broker).await?;
        let can_stop = check.blockers.is_empty() && (check.outages.is_empty() || args.allow_outage);
        if args.reserve
            && can_stop
            && let Some(blocker) = reserve(admin, args.broker).await?
        {
            observation = Observation::Pending(Pending { text: blocker.clone(), ..Pending::default() });
            (check.is_safe, check.blockers) = (false, vec![blocker]);
        }
        latest = Some(check);
        Ok(observation)
    })
    .await;
    let Some(check) = latest else { return result };
    match print(&check, &args) {
        // A closed pipe must not turn an unsafe restart into exit code 0.
        Ok(()) | Err(Error::OutputClosed) => {}
        Err(error) => return Err(error),
    }
    if args.allow_outage {
        plan::report_warnings(&check.outages);
    }
    plan::report_warnings(&check.warnings);
    let refusal = format!("it is not safe to restart broker {}", args.broker);
    match result {
        Err(_) => Err(Error::Failed(refusal)),
        Ok(()) if check.outages.is_empty() || args.allow_outage => {
            if args.reserve {
                let command = format!("leat cluster maintenance end {} --execute", args.broker);
                report!("After the restart, run: {}", target.command(&command));
            }
            Ok(())
        }
        Ok(()) => Err(Error::Failed(format!(
            "{refusal}, and waiting does not help: add replicas, or accept the outage with --allow-outage"
        ))),
    }
}

/// Puts a broker in maintenance, or returns what to wait for. The cluster repeats the check, and
/// commits only one of several concurrent requests.
async fn reserve(admin: &Admin, broker: i32) -> Result<Option<String>> {
    let Err(error) = admin.execute_change(&Change::StartMaintenance { broker, force: false }).await else {
        return Ok(None);
    };
    if !matches!(error.code(), Some(ErrorCode::POLICY_VIOLATION | ErrorCode::INVALID_REQUEST)) {
        return Err(convert(error));
    }
    // This plan fails only for reasons that waiting does not remove.
    admin.plan_change(&Change::StartMaintenance { broker, force: true }).await.map_err(convert)?;
    let brokers = admin.cluster_status(None).await.map_err(convert)?.brokers;
    Ok(Some(match brokers.iter().find(|other| other.mode == BrokerMode::Maintenance) {
        Some(other) => format!("Broker {} is in maintenance.", other.id),
        None => "The cluster has changed since the check.".to_owned(),
    }))
}

fn print(check: &RestartCheck, args: &Args) -> Result<()> {
    let mut out = Out::stdout();
    if args.json {
        out.json(check)?;
    } else if check.is_safe {
        out.line(format_args!("It is safe to restart broker {}.", check.broker))?;
    } else if check.blockers.is_empty() && args.allow_outage {
        out.line(format_args!("Broker {} can be restarted, with an outage.", check.broker))?;
    } else {
        let outages = check.outages.iter().filter(|_| !args.allow_outage);
        check.blockers.iter().chain(outages).try_for_each(|reason| out.line(reason))?;
    }
    out.flush()
}
