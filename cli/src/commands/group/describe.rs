//! `leat group describe`.

use leat_client::{GroupMember, TopicPartition};
use serde_json::{Value, json};

use super::progress::{PartitionProgress, Progress, is_share_group};
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::Result;
use crate::terminal::output::{Out, format_count};
use crate::terminal::table::{Cell, Table, TableOptions, escape_controls, number};

/// Show the members of groups, their assigned partitions, and their lag
#[derive(Debug, clap::Args)]
#[command(after_help = "\
LAG is the number of records after the committed offset. For a share group that
is the start offset, and LAG counts the records that are not yet processed.

Examples:
  leat group describe report
  leat group describe report --json | jq '[.partitions[].lag] | add'")]
pub(crate) struct Args {
    /// The groups to describe
    #[arg(required = true)]
    groups: Vec<String>,

    /// Write one JSON object for each group
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection<WithConsumer>,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let consumer = args.connection.consumer().await?;
    let mut out = Out::stdout();
    for (i, name) in args.groups.iter().enumerate() {
        let progress = Progress::load(&admin, &consumer, name).await?;
        if args.json {
            out.json(&to_json(&progress))?;
            continue;
        }
        if i > 0 {
            out.line("")?;
        }
        write(&progress, &mut out, args.table_options)?;
    }
    out.flush()
}

fn to_json(progress: &Progress) -> Value {
    let group = &progress.group;
    let partition_json =
        |partition: &TopicPartition| json!({ "topic": &*partition.topic, "partition": partition.partition });
    let member = |member: &GroupMember| {
        json!({
            "id": &*member.id,
            "instance": member.instance.as_deref(),
            "client_id": &*member.client_id,
            "host": &*member.host,
            "assignment": member.assignment.iter().map(partition_json).collect::<Vec<_>>(),
        })
    };
    let partition = |(partition, entry): (&TopicPartition, &PartitionProgress)| {
        let committed = entry.committed.as_ref();
        json!({
            "topic": &*partition.topic,
            "partition": partition.partition,
            "committed": committed.map(|committed| committed.offset),
            "leader_epoch": committed.and_then(|committed| committed.leader_epoch),
            "metadata": committed.map(|committed| &*committed.metadata),
            "latest": entry.end_offset,
            "lag": entry.lag(),
            "member": entry.member_indexes.first().filter(|_| !is_share_group(group)).map(|index| &*group.members[*index].id),
        })
    };
    let coordinator = &group.coordinator;
    json!({
        "group": &*group.group,
        "state": &*group.state,
        "protocol_type": &*group.protocol_type,
        "assignor": &*group.assignor,
        "coordinator": { "id": coordinator.id, "host": &*coordinator.host, "port": coordinator.port },
        "members": group.members.iter().map(member).collect::<Vec<_>>(),
        "partitions": progress.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}

fn write(progress: &Progress, out: &mut Out, table_options: TableOptions) -> Result<()> {
    let (group, coordinator) = (&progress.group, &progress.group.coordinator);
    let assignor = if group.assignor.is_empty() { String::new() } else { format!("  {}", group.assignor) };
    let members = format_count(group.members.len() as u64, "member");
    let (name, state) = (escape_controls(&group.group), &group.state);
    out.line(format_args!(
        "{name}  {state}{assignor}  {members}  coordinator {} ({}:{})",
        coordinator.id, coordinator.host, coordinator.port
    ))?;
    if !progress.partitions.is_empty() {
        out.line("")?;
        let mut table =
            Table::list(&["topic", "partition", "committed", "latest", "lag", "member", "host"]).optional(&["host"]);
        for (partition, entry) in &progress.partitions {
            let member = entry.member_indexes.first().map(|index| &group.members[*index]);
            let (label, host) = match (member, entry.member_indexes.len()) {
                (Some(member), 1) => (member_label(member).to_owned(), &*member.host),
                (None, _) => ("-".to_owned(), "-"),
                (_, count) => (format_count(count as u64, "member"), "-"),
            };
            let or_dash = |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
            table.add_row([
                Cell::new(&partition.topic),
                number(partition.partition),
                number(or_dash(entry.committed.as_ref().map(|committed| committed.offset))),
                number(or_dash(entry.end_offset)),
                number(or_dash(entry.lag())),
                Cell::new(label),
                Cell::new(host),
            ]);
        }
        out.table(table, table_options)?;
    }
    let unassigned_members = group.members.iter().filter(|member| member.assignment.is_empty());
    for (i, member) in unassigned_members.enumerate() {
        let gap = if i == 0 { "\n" } else { "" };
        out.line(format_args!(
            "{gap}{} at {} has no assigned partitions",
            escape_controls(member_label(member)),
            member.host
        ))?;
    }
    Ok(())
}

/// The instance id of a static member, otherwise the member id.
fn member_label(member: &GroupMember) -> &str {
    member.instance.as_deref().unwrap_or(&member.id)
}
