//! `leat user add`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use leat_client::{Admin, ScramChange, ScramMechanism};
use serde_json::json;

use crate::secure::{self, ClientTemplate, StagedFile};
use crate::session::Connection;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Limits how much of `--password-file` is read, in case the wrong file was given.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// Create a user's SCRAM credentials, or change the password
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --password-file, Leat generates a password and writes it to the file of
--write, or else to standard output. The user can authenticate with
SCRAM-SHA-256, SCRAM-SHA-512 and PLAIN, and has no permissions until
`leat acl add` grants some.

Examples:
  leat user add ann --write ann.properties
  leat user add ann --password-file password.txt
  leat topic list --command-config ann.properties")]
pub(crate) struct Args {
    /// The user name
    user: String,

    /// Read the password from the first line of this file; - is standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// Write client properties for this user to FILE, which only you can read
    #[arg(short, long, value_name = "FILE")]
    write: Option<PathBuf>,

    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let supplied_password = args.password_file.as_deref().map(read_password).transpose()?;
    let password = supplied_password.clone().map_or_else(secure::random_secret, Ok)?;
    let admin = args.connection.admin().await?;
    // Stage the file first, so that a failure to write it cannot leave a user with an unknown
    // password.
    let stage = |path: &Path| {
        StagedFile::create(path)?.write(&ClientTemplate::new(&args.connection)?.for_user(&args.user, &password))
    };
    let mut staged = args.write.as_deref().map(stage).transpose()?;
    for mechanism in mechanisms(&admin, &args.user).await {
        let change = ScramChange::set(args.user.as_str(), mechanism, password.as_str());
        admin.alter_scram_credentials(&[change]).await?.into_iter().collect::<Result<(), _>>()?;
        // The first change already ends the old password.
        staged.take().map(StagedFile::commit).transpose()?;
    }
    let generated = (supplied_password.is_none() && args.write.is_none()).then_some(password);
    let mut out = Out::stdout();
    match (args.json, generated) {
        (true, Some(password)) => out.json(&json!({ "user": args.user, "password": password }))?,
        (true, None) => out.json(&json!({ "user": args.user }))?,
        (false, Some(password)) => out.line(format_args!("{} added with the password {password}", args.user))?,
        (false, None) => out.line(format_args!("{} added", args.user))?,
    }
    out.flush()
}

/// Both mechanisms, starting with one that the user already has: replacing a credential deletes the
/// other.
async fn mechanisms(admin: &Admin, user: &str) -> [ScramMechanism; 2] {
    // Altering the credentials reports any error but that of an unknown user.
    let described = admin.describe_scram_credentials(&[user]).await.ok().and_then(|mut users| users.pop());
    let existing = described.and_then(|(_, credentials)| credentials.ok()).unwrap_or_default();
    let mut mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512];
    mechanisms.sort_by_key(|mechanism| existing.iter().all(|credential| credential.mechanism != *mechanism));
    mechanisms
}

fn read_password(path: &Path) -> Result<String> {
    let failed = |error| Error::file(path.display(), &error);
    let mut text = String::new();
    if path.as_os_str() == "-" {
        std::io::stdin().take(PASSWORD_BYTES_MAX).read_to_string(&mut text).map_err(failed)?;
    } else {
        File::open(path).and_then(|file| file.take(PASSWORD_BYTES_MAX).read_to_string(&mut text)).map_err(failed)?;
    }
    match text.lines().next() {
        Some(password) if !password.is_empty() => Ok(password.to_owned()),
        _ => Err(Error::Usage(format!("--password-file {}: its first line is empty", path.display()))),
    }
}
