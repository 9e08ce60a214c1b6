//! Decides whether the output of a replaced pipeline gets the partitions that its statement asks for.

use leat_admin::Admin;
use leat_metadata::Topic;
use leat_metadata::acl::Operation;
use leat_metadata::record::PartitionsAdded;
use leat_plan::graph::{Graph, NodeKind, SinkKey};
use leat_plan::{PhysicalPlan, Placement, Source, TombstonePolicy};
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::AuthContext;
use leat_sql_runtime::{CatalogEntry, Pipelines};
use leat_values::expr::Expr;

use crate::create::CreateAs;
use crate::stored::StoredStatement;

/// The partitions to add to an existing output. If it keeps another number than the statement names,
/// a notice says why. `old` is the pipeline whose rows and state remain.
pub(crate) fn added_partitions(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    old: Option<&CatalogEntry>,
    new: &CreateAs,
    notices: &mut Vec<Notice>,
) -> Option<PartitionsAdded> {
    let (server, image, config) = (&pipelines.server, pipelines.server.image(), pipelines.server.config());
    let topic = image.topic(&new.plan.output().topic)?;
    let (name, current) = (&topic.name, topic.partition_count());
    let count = new.plan.output().partitions.filter(|count| *count != current)?;
    let plan = || -> Result<PartitionsAdded, String> {
        if count < current {
            return Err(
                "a topic cannot lose partitions, but a pipeline with a new topic can START FROM SAVEPOINT".into()
            );
        }
        if pipelines.catalog(&image).writers(topic.id).any(|it| it.statement.name != new.definition.name) {
            return Err("another pipeline writes to it".into());
        }
        old.map_or(Ok(()), |old| check_rescalable(pipelines, topic, old, new))?;
        let auth = stored.owner.map(|owner| AuthContext { config: &config, image: &image, client: owner.client() });
        if let Some(auth) = auth.filter(|auth| !auth.is_admin()) {
            auth.require(Operation::Alter, name).map_err(|missing| missing.to_string())?;
        }
        Admin::new(server).plan_output_partitions(topic, count).map_err(|error| error.to_string())
    };
    let notice = |reason| {
        Notice::warning(
            Code::NoEffect,
            format!("partitions={count} is ignored, and topic {name} keeps {current}: {reason}."),
        )
    };
    plan().map_err(|reason| notices.push(notice(reason))).ok()
}

fn check_rescalable(pipelines: &Pipelines, topic: &Topic, old: &CatalogEntry, new: &CreateAs) -> Result<(), String> {
    let (name, output) = (&old.statement.name, new.plan.output());
    let graph = new.plan.graph().ok_or_else(|| format!("the pipeline is linear, so UPGRADE {name} first"))?;
    if old.statement.paused {
        return Err(format!("the pipeline is paused, so RESUME {name} first"));
    }
    if !updates_rows(graph) {
        return Ok(());
    }
    let is_windowed = new.definition.windowed || new.definition.key_window.is_some();
    let has_retention = graph.nodes.iter().any(|node| {
        matches!(&node.kind, NodeKind::Aggregate(it) if it.window.as_ref().is_some_and(|it| it.retention_ms.is_some()))
    });
    let obstacles = [
        (has_legacy_placement(graph) && hashed_key_fields(graph).is_none(), "these rows of rules version 1 or 2"),
        (is_windowed && output.key_format.schema_format().is_some(), "windows whose key has a schema"),
        (has_retention, "windows with RETENTION"),
    ];
    if let Some((_, rows)) = obstacles.iter().find(|(applies, _)| *applies) {
        return Err(format!("{rows} cannot move to other partitions, so use START FROM EARLIEST"));
    }
    let counts_moved_rows = |plan: &PhysicalPlan| {
        let reconciles = plan.graph().is_some_and(|graph| graph.reconciles_tables);
        let is_safe = |it: &Source| it.final_results_only || (reconciles && it.tombstones == TombstonePolicy::Delete);
        plan.sources().any(|source| source.topic == *topic.name && !is_safe(source))
    };
    match pipelines.catalog(&pipelines.server.image()).pipelines().find(|it| it.plan.iter().any(counts_moved_rows)) {
        Some(reader) => Err(format!(
            "{} would misread the rows that move, because it reads them as a stream or is planned as before release \
             0.4.0: drop it, and create it again afterwards",
            reader.statement.name
        )),
        None => Ok(()),
    }
}

fn has_legacy_placement(graph: &Graph) -> bool {
    graph.is_lowered && graph.sink().is_some_and(|sink| sink.output.placement == Placement::Legacy)
}

/// Rules versions 1 and 2 place a group by the hash of its values. These are the fields of the record
/// key that have them, if it has all.
pub(super) fn hashed_key_fields(graph: &Graph) -> Option<Vec<usize>> {
    let [.., groups, results, _] = &graph.nodes[..] else { return None };
    match (&groups.kind, &results.kind, &graph.sink()?.key) {
        (NodeKind::Aggregate(groups), NodeKind::Calc(calc), SinkKey::Fields { fields, .. })
            if has_legacy_placement(graph) =>
        {
            let field_of = |key| fields.iter().position(|field| calc.projection[field.column] == Expr::Column(key));
            (0..groups.keys.len()).map(field_of).collect()
        }
        _ => None,
    }
}

/// Whether a later result can replace or delete a row of the output.
pub(crate) fn updates_rows(graph: &Graph) -> bool {
    let is_changing = graph.changing().contains(&true);
    graph.sink().is_some_and(|sink| sink.output.is_table && (is_changing || sink.is_final.is_none()))
}
