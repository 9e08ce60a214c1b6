//! Commands for any cluster, which reach it through its client listeners.
//!
//! ```text
//! health, describe, wait_safe, moves                              show
//! reassign, partitions, broker_mode, balance, voters, upgrade     change, through `change`
//!
//! target      which cluster, and the options that select it in a suggested command
//! change      plan, execute, follow          plan   prints a plan
//! watch       polls until a change is done   goal   what "done" means for each change
//! ```
//!
//! The cluster stores each change and carries it out. A command only observes, so it can end at any
//! time.

mod assignment_file;
mod balance;
mod broker_mode;
mod change;
mod describe;
mod goal;
mod health;
mod moves;
mod partitions;
mod plan;
mod reassign;
mod take_over_store;
mod target;
mod upgrade;
mod voters;
mod wait_safe;
mod watch;

pub(super) use self::goal::{Goal, restart_is_safe};
pub(super) use self::watch::{Deadline, watch};

use crate::session;
use crate::terminal::error::Result;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Health(health::Args),
    Describe(describe::Args),
    WaitSafe(wait_safe::Args),
    Move(reassign::Args),
    Moves(moves::Args),
    Cancel(partitions::Cancel),
    Pin(partitions::Pin),
    Unpin(partitions::Unpin),
    ReplicationFactor(partitions::ReplicationFactor),
    ElectLeaders(partitions::ElectLeaders),
    Balance(balance::Args),
    #[command(subcommand)]
    Maintenance(broker_mode::Maintenance),
    Decommission(broker_mode::Decommission),
    Voters(voters::Args),
    Upgrade(upgrade::Args),
    TakeOverStore(take_over_store::Args),
}

pub(super) fn run(command: Command) -> Result<()> {
    session::block_on(async {
        match command {
            Command::Health(args) => health::run(args).await,
            Command::Describe(args) => describe::run(args).await,
            Command::WaitSafe(args) => wait_safe::run(args).await,
            Command::Move(args) => reassign::run(args).await,
            Command::Moves(args) => moves::run(args).await,
            Command::Cancel(args) => args.run().await,
            Command::Pin(args) => args.run().await,
            Command::Unpin(args) => args.run().await,
            Command::ReplicationFactor(args) => args.run().await,
            Command::ElectLeaders(args) => args.run().await,
            Command::Balance(args) => balance::run(args).await,
            Command::Maintenance(args) => args.run().await,
            Command::Decommission(args) => args.run().await,
            Command::Voters(args) => voters::run(args).await,
            Command::Upgrade(args) => upgrade::run(args).await,
            Command::TakeOverStore(args) => take_over_store::run(args).await,
        }
    })
}

/// Parses a broker id or a partition index.
fn non_negative() -> clap::builder::RangedI64ValueParser<i32> {
    clap::value_parser!(i32).range(0..)
}
