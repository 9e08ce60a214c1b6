//! `leat acl add`.

use leat_client::{Acl, AclOperation, AclPermission};

use super::rule::{self, Resources};
use crate::session::Connection;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::report;
use crate::terminal::table::TableOptions;

/// Create ACLs that allow or deny operations for a principal
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Deny takes precedence over allow. Permission to read, write, delete or alter
a resource implies permission to describe it. A producer needs `write` on its
topic; a consumer needs `read` on its topic and its group.

Operations: all, read, write, create, delete, alter, describe, describe-configs,
alter-configs, idempotent-write, cluster-action, create-tokens,
describe-tokens.

Examples:
  leat acl add ann --allow read --topic flights --group report
  leat acl add loader --allow write,create --topic 'raw-*'
  leat acl add '*' --deny delete --topic archive --host 10.0.0.7")]
#[group(id = "effect", required = true, multiple = true)]
pub(crate) struct Args {
    /// The principal's user name; * matches all users
    user: String,

    /// Allow these operations
    #[arg(long, value_name = "OPERATION,...", group = "effect", value_delimiter = ',', value_parser = rule::operation)]
    allow: Vec<AclOperation>,

    /// Deny these operations
    #[arg(long, value_name = "OPERATION,...", group = "effect", value_delimiter = ',', value_parser = rule::operation)]
    deny: Vec<AclOperation>,

    /// Only for clients at this IP address, or in this CIDR range
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    host: String,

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
    let acls = args.acls()?;
    let admin = args.connection.admin().await?;
    let (mut added, mut failures) = (Vec::new(), Vec::new());
    let results = admin.create_acls(&acls).await?;
    for (acl, result) in acls.into_iter().zip(results) {
        match result {
            Ok(()) => added.push(acl),
            Err(error) => failures.push(Error::from(error)),
        }
    }
    let mut out = Out::stdout();
    if !added.is_empty() {
        if args.host != "*" && !args.host.contains('/') && args.host.parse::<std::net::IpAddr>().is_err() {
            report!("--host {} matches no client: use an IP address, or a CIDR range such as 10.0.0.0/8", args.host);
        }
        rule::write(&mut out, &added, args.json, args.table_options)?;
    }
    out.flush()?;
    Error::all(failures)
}

impl Args {
    fn acls(&self) -> Result<Vec<Acl>> {
        let patterns = self.resources.patterns();
        if patterns.is_empty() {
            let message = "specify a resource: --topic, --group, --transactional-id or --cluster";
            return Err(Error::Usage(message.to_owned()));
        }
        let allowed = self.allow.iter().map(|operation| (AclPermission::Allow, *operation));
        let permissions: Vec<_> =
            allowed.chain(self.deny.iter().map(|operation| (AclPermission::Deny, *operation))).collect();
        let build_acl = |(permission, operation): &(AclPermission, AclOperation),
                         resource_pattern: &rule::ResourcePattern| Acl {
            resource: resource_pattern.resource_type,
            name: resource_pattern.name.as_str().into(),
            pattern: resource_pattern.pattern_type,
            principal: rule::principal(&self.user).into(),
            host: self.host.as_str().into(),
            operation: *operation,
            permission: *permission,
        };
        Ok(patterns
            .iter()
            .flat_map(|resource_pattern| {
                permissions
                    .iter()
                    .map(move |permission_and_operation| build_acl(permission_and_operation, resource_pattern))
            })
            .collect())
    }
}
