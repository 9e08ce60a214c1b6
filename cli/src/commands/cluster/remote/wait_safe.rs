//! `leat cluster wait-safe`.

use std::time::Duration;

use super::goal::restart_is_safe;
use super::target::TargetOptions;
use super::watch::{Deadline, watch};
use super::{non_negative, plan};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use leat_client::cluster_api::RestartCheck;

const DEFAULT_WAIT: Duration = Duration::from_secs(600);

/// Wait until a broker can stop without making anything unavailable
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it before each step of a rolling restart. It waits until the other replicas
are in sync. It then fails if the stop would cause an outage that no waiting
prevents, as with one or two replicas, unless you add --allow-outage.

Exit codes: 0 safe, 1 not safe or the request was rejected, 3 no broker is
reachable.

Examples:
  leat cluster wait-safe 2 --bootstrap-server host-a:9092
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
        let (check, observation) = restart_is_safe(admin, args.broker).await?;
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
        Ok(()) if check.outages.is_empty() || args.allow_outage => Ok(()),
        Ok(()) => Err(Error::Failed(format!(
            "{refusal}, and waiting does not help: add replicas, or accept the outage with --allow-outage"
        ))),
    }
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
