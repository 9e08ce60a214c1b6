//! `leat token add`.

use std::path::PathBuf;
use std::time::Duration;

use leat_client::NewDelegationToken;
use serde_json::json;

use crate::secure::{ClientTemplate, StagedFile};
use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::instant;
use crate::terminal::output::Out;

/// Create a delegation token
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Clients authenticate with a delegation token over SASL/SCRAM. The token expires
after a day unless it is renewed (`leat token renew`), and its maximum lifetime
is a week. Both limits are broker configs.

Examples:
  leat token add --write job.properties
  leat token add --owner loader --renewer scheduler --hours 12")]
pub(crate) struct Args {
    /// Create the token for another user. Requires the create-tokens permission
    #[arg(long, value_name = "USER")]
    owner: Option<String>,

    /// A user who can renew it, in addition to its owner. Can be repeated
    #[arg(long = "renewer", value_name = "USER")]
    renewers: Vec<String>,

    /// The maximum lifetime, after which it cannot be renewed
    #[arg(long, value_name = "HOURS", value_parser = clap::value_parser!(u32).range(1..))]
    hours: Option<u32>,

    /// Write client properties for the token to FILE, which only you can read
    #[arg(short, long, value_name = "FILE")]
    write: Option<PathBuf>,

    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let new_token = NewDelegationToken {
        owner: args.owner.map(Into::into),
        renewers: args.renewers.into_iter().map(Into::into).collect(),
        lifetime: args.hours.map(|hours| Duration::from_secs(u64::from(hours) * 3600)),
    };
    // A token whose file cannot be written would be valid, but of no use.
    let stage = |path| -> Result<_> { Ok((StagedFile::create(path)?, ClientTemplate::new(&args.connection)?)) };
    let staged = args.write.as_deref().map(stage).transpose()?;
    let token = admin.create_delegation_token(&new_token).await?;
    let (id, password, expires) = (&token.id, token.password(), instant::format_iso(token.expires_ms));
    let mut out = Out::stdout();
    if let Some((staged, template)) = staged {
        staged.write(&template.for_token(id, &password))?.commit()?;
        match args.json {
            true => out.json(&json!({ "id": &**id, "expires": expires }))?,
            false => out.line(format_args!("{id} added. It expires at {expires}"))?,
        }
    } else {
        match args.json {
            true => out.json(&json!({ "id": &**id, "password": password, "expires": expires }))?,
            false => out.line(format_args!("{id} added with the password {password}. It expires at {expires}"))?,
        }
    }
    out.flush()
}
