//! `leat backup delete`.

use crate::operation_error;
use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Delete a restore point, and the data that no other one uses
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  leat backup delete 20261227T194701.123Z-2")]
pub(super) struct Args {
    /// The restore point
    id: String,

    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: Args) -> Result<()> {
    args.connection.admin().await?.delete_backup(&args.id).await.map_err(operation_error::convert)?;
    let mut out = Out::stdout();
    out.line(format_args!("Deleted restore point {}. The cluster removes its data in the background.", args.id))?;
    out.flush()
}
