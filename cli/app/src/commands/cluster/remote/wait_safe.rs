//! `leat cluster wait-safe`.

use std::time::Duration;

use super::goal::restart_is_safe;
use super::target::TargetOptions;
use super::watch::{Deadline, watch};
use super::{non_negative, plan};
use leat_client::cluster_api::RestartCheck;
use leat_terminal::error::{Error, Result};
use leat_terminal::output::Out;

const DEFAULT_WAIT: Duration = Duration::from_secs(600);

/// Wait until a broker can stop without making anything unavailable
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it before each step of a rolling restart. Outages that no waiting prevents,
such as those of partitions with one or two replicas, are only warnings.

Exit codes: 0 safe, 1 still not safe or the request was rejected, 3 no broker is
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
    match print(&check, args.json) {
        // A closed pipe must not turn an unsafe restart into exit code 0.
        Ok(()) | Err(Error::OutputClosed) => {}
        Err(error) => return Err(error),
    }
    plan::report_warnings(&check.warnings);
    result.map_err(|_| Error::Failed(format!("it is not safe to restart broker {}", args.broker)))
}

fn print(check: &RestartCheck, as_json: bool) -> Result<()> {
    let mut out = Out::stdout();
    if as_json {
        out.json(check)?;
    } else if check.is_safe {
        out.line(format_args!("It is safe to restart broker {}.", check.broker))?;
    } else {
        check.blockers.iter().try_for_each(|blocker| out.line(blocker))?;
    }
    out.flush()
}
