//! `leat acl remove`.

use leat_client::{AclFilter, AclOperation, AclPatternFilter};

use super::rule::{self, Resources};
use crate::session::Connection;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};

/// Delete the ACLs of a principal
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without further options, all ACLs of the principal are deleted.

Examples:
  leat acl remove ann --topic flights
  leat acl remove ann --operation write
  leat acl remove ann")]
pub(crate) struct Args {
    /// The principal's user name; * selects the ACLs that apply to all users
    user: String,

    /// Only ACLs for these operations
    #[arg(long, value_name = "OPERATION,...", value_delimiter = ',', value_parser = rule::operation)]
    operation: Vec<AclOperation>,

    /// Write one JSON object for each removed ACL
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    resources: Resources,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let (mut out, mut failures, mut count) = (Out::stdout(), Vec::new(), 0);
    for filter_result in admin.delete_acls(&args.filters()).await? {
        for deletion in filter_result? {
            match deletion.result {
                Err(error) => failures.push(Error::from(error)),
                Ok(()) => {
                    count += 1;
                    if args.json {
                        out.json(&rule::to_json(&deletion.acl))?;
                    }
                }
            }
        }
    }
    if !args.json {
        out.line(format_args!("{} removed", format_count(count, "rule")))?;
    }
    out.flush()?;
    Error::all(failures)
}

impl Args {
    /// One filter for each resource and operation.
    fn filters(&self) -> Vec<AclFilter> {
        let user_filter = AclFilter { principal: Some(rule::principal(&self.user).into()), ..AclFilter::default() };
        let mut filters: Vec<AclFilter> = self
            .resources
            .patterns()
            .into_iter()
            .map(|resource_pattern| AclFilter {
                resource: Some(resource_pattern.resource_type),
                name: Some(resource_pattern.name.into()),
                pattern: AclPatternFilter::Only(resource_pattern.pattern_type),
                ..user_filter.clone()
            })
            .collect();
        if filters.is_empty() {
            filters.push(user_filter);
        }
        if self.operation.is_empty() {
            return filters;
        }
        let with_operation =
            |filter: &AclFilter, operation: &AclOperation| AclFilter { operation: Some(*operation), ..filter.clone() };
        filters
            .iter()
            .flat_map(|filter| self.operation.iter().map(move |operation| with_operation(filter, operation)))
            .collect()
    }
}
