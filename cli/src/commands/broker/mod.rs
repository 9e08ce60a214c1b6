//! `leat broker`: runs a broker until it is signalled to stop.

mod port_file;
mod probe;
mod recover;
mod secured;

use std::path::{Path, PathBuf};
use std::time::Duration;

use leat_broker::Broker;

use super::config::BrokerConfigSources;
use crate::console_url::console_url;
use crate::logging;
use crate::session;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::signals::Signals;

/// A shutdown may make no progress for this long, plus `leat.stop.timeout.ms`. Then the process
/// exits, and the next start recovers as after a crash.
const DISK_CLOSE_TIMEOUT: Duration = Duration::from_secs(6);
const PROGRESS_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the broker is checked for a fatal error.
const FAILURE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Run a broker
#[derive(Debug, clap::Args)]
#[command(
    after_help = "\
The broker writes its addresses to standard output once it accepts clients:
bootstrap=HOST:PORT for Kafka clients, http=HOST:PORT for the HTTP API, metrics
and health (/metrics, /healthz, /readyz), console=URL for a browser, and with
--postgres-listen, postgres=HOST:PORT for psql and dashboards. Its log
goes to standard error. LEAT_LOG filters the log (LEAT_LOG=warn,
LEAT_LOG=info,leat=debug). Ctrl-C and SIGTERM stop the broker cleanly, usually
within a second. `leat config` lists all broker configs.

Examples:
  leat broker --data-dir data
  leat broker --data-dir data --secure
  leat broker --data-dir data --listen 127.0.0.1:0 --port-file port
  leat broker --config leat.toml --set num.partitions=4",
    args_conflicts_with_subcommands = true
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,

    #[command(flatten)]
    sources: BrokerConfigSources,

    /// Require TLS and password authentication. Creates certificates and an admin user in a
    /// directory named like the data directory plus `-secure`. Pass it at every start
    #[arg(long)]
    secure: bool,

    /// Write the client port to this file once the broker accepts connections
    #[arg(long, value_name = "FILE")]
    port_file: Option<PathBuf>,

    /// The format of the broker's log messages
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    log_format: logging::Format,
}

/// Operations that do not run a broker.
#[derive(Debug, clap::Subcommand)]
enum Command {
    Probe(probe::Args),
    Recover(recover::Args),
}

pub(crate) fn run(args: Args) -> Result<()> {
    match &args.command {
        Some(Command::Probe(args)) => return probe::run(args),
        Some(Command::Recover(args)) => return recover::run(args),
        None => {}
    }
    logging::start("info", args.log_format)?;
    session::block_on_this_thread(async move {
        // First, because PID 1 loses a signal for which it has no handler.
        let mut signals = Signals::catch()?;
        let (config, secure) = match args.secure {
            true => secured::load(&args.sources).map(|(config, secure)| (config.clone(), Some((config, secure))))?,
            false => (args.sources.load()?, None),
        };
        let stop_timeout = Duration::from_millis(config.leat_stop_timeout_ms).saturating_add(DISK_CLOSE_TIMEOUT);
        let broker = tokio::select! {
            broker = session::blocking(move || Broker::start(config)) => broker?,
            name = signals.next() => {
                tracing::info!(signal = name, "stopped before joining the cluster");
                // The startup thread is waiting for other machines and cannot be cancelled. Its
                // files are left as after a crash.
                std::process::exit(0);
            }
        };
        let broker = broker.map_err(|error| Error::Failed(error.to_string()))?;
        let served = async {
            let commands =
                secure.map(|(config, secure)| secured::set_up_admin(&broker, &config, secure)).transpose()?;
            announce(&broker, args.port_file.as_deref(), commands.unwrap_or_default())?;
            tokio::select! {
                name = signals.next() => tracing::info!(signal = name, "stopping"),
                // Exits with 0, so that a service manager does not restart it.
                () = wait_until_decommissioned(&broker) => {}
                reason = wait_for_fatal_error(&broker) => return Err(Error::Failed(format!("fatal broker error: {reason}"))),
            }
            Ok(())
        };
        let served = served.await;
        served.and(stop(broker, stop_timeout).await)
    })
}

async fn wait_until_decommissioned(broker: &Broker) {
    while !broker.is_decommissioned() {
        tokio::time::sleep(FAILURE_POLL_INTERVAL).await;
    }
}

/// Waits for a fatal broker error and returns it.
async fn wait_for_fatal_error(broker: &Broker) -> String {
    loop {
        if let Some(reason) = broker.failure() {
            return reason;
        }
        tokio::time::sleep(FAILURE_POLL_INTERVAL).await;
    }
}

/// Publishes the broker's addresses on standard output and in the port file.
fn announce(broker: &Broker, port_file: Option<&Path>, example_commands: Vec<String>) -> Result<()> {
    if let Some(path) = port_file {
        port_file::write(path, broker.address().port())?;
    }
    let mut out = Out::stdout();
    let mut lines = vec![format!("bootstrap={}", broker.bootstrap())];
    lines.extend(broker.http_addresses().iter().map(|address| format!("http={address}")));
    lines.extend(broker.postgres_addresses().iter().map(|address| format!("postgres={address}")));
    lines.extend(broker.http_addresses().first().map(|address| format!("console={}", console_url(*address))));
    lines.extend(example_commands);
    match lines.iter().try_for_each(|line| out.line(line)).and_then(|()| out.flush()) {
        // The broker keeps serving if its output is closed.
        Err(Error::OutputClosed) => Ok(()),
        written => written,
    }
}

async fn stop(broker: Broker, timeout: Duration) -> Result<()> {
    let progress = broker.stop_progress();
    let (mut last_progress, mut progressed_at) = (progress(), std::time::Instant::now());
    let mut stopping = std::pin::pin!(session::blocking(move || broker.stop()));
    while progressed_at.elapsed() < timeout {
        if let Ok(stopped) = tokio::time::timeout(PROGRESS_POLL_INTERVAL, &mut stopping).await {
            return stopped;
        }
        if std::mem::replace(&mut last_progress, progress()) != last_progress {
            progressed_at = std::time::Instant::now();
        }
    }
    Err(Error::Failed(format!(
        "the broker did not stop within {} s of its last progress; the next start recovers its log",
        timeout.as_secs_f32()
    )))
}
