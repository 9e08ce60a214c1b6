//! `leat cluster balance`.

use leat_client::cluster_api::{BalancerState, BalancerStatus, Change, Plan};
use serde_json::json;

use super::change::{ChangeOptions, follow};
use super::goal::Goal;
use super::{non_negative, plan};
use crate::operation_error::convert;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;

/// Show the state and the plan of automatic balancing, or turn it on or off
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The balancer spreads replicas and leaders by rack, count and size, and leaves
pinned partitions alone. Turning it off lets the moves in progress finish. The
broker configs leat.balancer.* tune it, and leader.replication.throttled.rate
limits the bytes per second that each broker sends.

Examples:
  leat cluster balance --bootstrap-server host-a:9092
  leat cluster balance --wait --broker 4
  leat cluster balance on --execute
  leat config broker --config leader.replication.throttled.rate=50000000")]
pub(crate) struct Args {
    /// Turn balancing on or off [default: show its state]
    setting: Option<Setting>,

    /// Show the state, then wait until the cluster is balanced
    #[arg(long, conflicts_with = "setting")]
    wait: bool,

    /// First wait until these brokers have joined and are up
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = non_negative())]
    #[arg(requires = "wait", conflicts_with = "setting")]
    broker: Vec<i32>,

    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Setting {
    On,
    Off,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let options = &args.options;
    if let Some(setting) = args.setting {
        return options.run(Change::SetBalancing { enabled: setting == Setting::On }).await;
    }
    if options.execute {
        return Err(Error::Usage("--execute needs a setting: `leat cluster balance on --execute`".to_owned()));
    }
    let target = options.target.resolve()?;
    let admin = target.admin().await?;
    let balancer = admin.cluster_status(None).await.map_err(convert)?.balancer;
    // The state is still of use below the feature level of balancing, or without the Alter permission.
    let plan = admin.plan_change(&Change::SetBalancing { enabled: true }).await.map_err(convert);
    let plan = plan.inspect_err(|error| report!("Warning: there is no plan: {error}")).ok();
    match print(options, &balancer, plan.as_ref()) {
        Ok(()) | Err(Error::OutputClosed) if args.wait => {}
        result => return result,
    }
    if balancer.state == BalancerState::Off {
        let command = target.command("leat cluster balance on --execute");
        return Err(Error::Failed(format!("balancing is off; `{command}` turns it on")));
    }
    follow(&target, admin, &Goal::Balanced(args.broker.clone())).await
}

fn print(options: &ChangeOptions, balancer: &BalancerStatus, plan: Option<&Plan>) -> Result<()> {
    let mut out = Out::stdout();
    if options.json {
        out.json(&json!({ "balancer": balancer, "plan": plan }))?;
        return out.flush();
    }
    out.paragraph(&describe_balancer(balancer), options.table_options)?;
    if let Some(plan) = plan {
        plan::write_effect(&mut out, plan, options.table_options)?;
        out.flush()?;
        plan::report_warnings(&plan.warnings);
    }
    out.flush()
}

pub(super) fn describe_balancer(balancer: &BalancerStatus) -> String {
    let state = match balancer.state {
        BalancerState::Off => "off",
        BalancerState::Waiting => "waiting",
        BalancerState::Balancing => "balancing",
        BalancerState::Balanced => "balanced",
        _ => "unknown",
    };
    let pinned = match balancer.pinned_partitions {
        0 => String::new(),
        count => format!("\nPinned: {}", format_count(count, "partition")),
    };
    format!("Balancer: {state}. {}{pinned}", balancer.detail)
}
