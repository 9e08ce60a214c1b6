//! What all changes share: print the plan, execute it only on request, and follow its progress.

use leat_client::Admin;
use leat_client::cluster_api::{Change, Plan};

use super::goal::Goal;
use super::plan;
use super::target::{Target, TargetOptions, quote};
use crate::operation_error::convert;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::report;
use crate::terminal::signals::Signals;
use crate::terminal::table::TableOptions;

#[derive(Debug, clap::Args)]
pub(crate) struct ChangeOptions {
    /// Make the change, and wait until it is done. Without this, only show the plan
    #[arg(long)]
    pub(super) execute: bool,

    /// Return once the change has started
    #[arg(long, requires = "execute")]
    no_wait: bool,

    /// Write one JSON object
    #[arg(long)]
    pub(super) json: bool,

    #[command(flatten)]
    pub(super) table_options: TableOptions,

    #[command(flatten)]
    pub(super) target: TargetOptions,
}

impl ChangeOptions {
    pub(super) async fn run(&self, change: Change) -> Result<()> {
        let target = self.target.resolve()?;
        let admin = target.admin().await?;
        if !self.execute {
            let plan = admin.plan_change(&change).await.map_err(convert)?;
            self.print(&plan)?;
            if plan.has_effect {
                report!("Nothing was changed. --execute makes the change as shown.");
            }
            return Ok(());
        }
        // A signal during the request is handled after it, when its outcome is known.
        let mut signals = Signals::catch()?;
        let plan = admin.execute_change(&change).await.map_err(|error| match convert(error) {
            error @ Error::Unavailable(_) => error.context("the change may have started, and is safe to repeat"),
            error => error,
        })?;
        match self.print(&plan) {
            // Success must mean that the change is done, also in `leat ... | head`.
            Ok(()) | Err(Error::OutputClosed) => {}
            Err(error) => return Err(error),
        }
        if matches!(change, Change::CancelDecommission { .. }) && !plan.has_effect {
            // Any cancelled moves that are left may belong to other changes.
            return Ok(());
        }
        let Some(goal) = Goal::of(&change) else { return Ok(()) };
        if self.no_wait {
            if plan.has_effect {
                report_next_steps(&change, &target);
            }
            return Ok(());
        }
        let result = tokio::select! {
            result = follow(&target, admin, &goal) => result,
            _ = signals.next() => Err(Error::Interrupted),
        };
        if matches!(result, Err(Error::Interrupted | Error::Unavailable(_))) {
            report_next_steps(&change, &target);
        }
        result
    }

    fn print(&self, plan: &Plan) -> Result<()> {
        let mut out = Out::stdout();
        if self.json {
            out.json(plan)?;
        } else {
            plan::write(&mut out, plan, self.table_options)?;
        }
        out.flush()?;
        plan::report_warnings(&plan.warnings);
        Ok(())
    }
}

/// Shows progress until a goal is reached.
pub(super) async fn follow(target: &Target, admin: Admin, goal: &Goal) -> Result<()> {
    goal.wait(admin, &target.admin_config()?).await?;
    report!("{}", goal.success_message());
    Ok(())
}

/// Explains how to watch and how to cancel a change that is in progress.
fn report_next_steps(change: &Change, target: &Target) {
    let cancel = |topic: Option<&String>, partitions: &[i32]| {
        let topic = topic.map(|topic| format!(" {}", quote(topic))).unwrap_or_default();
        let option = if partitions.is_empty() { "" } else { " --partition " };
        Some(format!("cancel{topic}{option}{}", plan::format_ids(partitions)))
    };
    let (watch, cancel) = match change {
        Change::Reassign { assignments } => match &assignments[..] {
            [first, ..] if assignments.iter().all(|other| other.topic == first.topic) => {
                let partitions: Vec<i32> = assignments.iter().map(|assignment| assignment.partition).collect();
                ("moves --wait", cancel(Some(&first.topic), &partitions))
            }
            _ => ("moves --wait", cancel(None, &[])),
        },
        Change::Move { topic, partitions, .. } => ("moves --wait", cancel(topic.as_ref(), partitions)),
        Change::SetReplicationFactor { topic, .. } => ("moves --wait", cancel(Some(topic), &[])),
        Change::StartMaintenance { broker, .. } => ("describe", Some(format!("maintenance end {broker}"))),
        Change::Decommission { broker, .. } => ("describe", Some(format!("decommission {broker} --cancel"))),
        Change::SetBalancing { .. } => ("balance --wait", Some("balance off".to_owned())),
        Change::ElectLeaders { .. } | Change::SetVoters { .. } => ("describe", None),
        _ => ("moves --wait", None),
    };
    report!("The change continues in the cluster. To wait for it, repeat the command.");
    report!("  Watch it:   {}", target.command(&format!("leat cluster {watch}")));
    if let Some(cancel) = cancel {
        report!("  Cancel it:  {}", target.command(&format!("leat cluster {cancel} --execute")));
    }
}
