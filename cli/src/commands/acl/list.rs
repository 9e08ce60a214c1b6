//! `leat acl list`.

use leat_client::AclFilter;

use super::rule::{self, Resources};
use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::TableOptions;

/// List ACLs
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat acl list
  leat acl list ann --topic flights")]
pub(crate) struct Args {
    /// Only the ACLs of the principal with this user name
    user: Option<String>,

    /// Write one JSON object for each ACL
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    resources: Resources,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let principal = args.user.as_deref().map(rule::principal);
    let filter = AclFilter { principal: principal.map(Into::into), ..AclFilter::default() };
    let patterns = args.resources.patterns();
    let mut acls = admin.describe_acls(&filter).await?;
    acls.retain(|acl| {
        let is_match = |target: &rule::ResourcePattern| {
            target.resource_type == acl.resource && *target.name == *acl.name && target.pattern_type == acl.pattern
        };
        patterns.is_empty() || patterns.iter().any(is_match)
    });
    let mut out = Out::stdout();
    rule::write(&mut out, &acls, args.json, args.table_options)?;
    out.flush()
}
