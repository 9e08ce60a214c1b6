//! Warns about a new pipeline whose records come back to it. Feedback that converges is valid, so
//! the runtime limits cycles instead of this module rejecting them.

use leat_metadata::record::ReasonCode;
use leat_metadata::{Image, Record};
use leat_node::server::Server;
use leat_plan::PhysicalPlan;
use leat_plan::graph::NodeKind;
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::cycles;
use leat_sql_runtime::pause_record;
use leat_values::expr::Expr;

/// The warning for a stored pipeline that is part of a cycle.
pub(super) fn warning(server: &Server, name: &str) -> Option<Notice> {
    let image = server.image();
    let number = image.statement(name)?.number;
    let path = match cycles(&image).into_iter().find(|cycle| cycle.contains(&number))?.len() {
        1 => "it reads its own output".to_owned(),
        count => format!("{count} pipelines feed each other"),
    };
    let ratio = server.config().leat_pipeline_feedback_ratio;
    let limit = format!("The cycle is paused if it feeds back more than {ratio} records for each one that enters it");
    Some(Notice::warning(Code::Topic, format!("pipeline {name} closes a cycle of topics: {path}. {limit}.")))
}

/// The record that makes a `CREATE ... AS` start paused, if it would only copy the rows of a topic
/// back into it.
pub(super) fn initial_pause(image: &Image, name: &str, plan: &PhysicalPlan) -> Option<Record> {
    let topic = &plan.output().topic;
    let only_copies = plan.graph()?.nodes.iter().all(|node| match &node.kind {
        NodeKind::Calc(calc) => calc.projection.iter().all(|expr| matches!(expr, Expr::Column(_))),
        kind => matches!(kind, NodeKind::Scan(_) | NodeKind::Sink(_)),
    });
    (only_copies && plan.output().name == name && plan.source().topic == *topic).then(|| {
        let reason = format!(
            "it would copy the rows of topic {topic} back into it forever: drop it without DELETE TOPIC and choose \
             another name or kafka_topic, or RESUME it"
        );
        pause_record(image, name, 0, ReasonCode::SelfCopy.into(), &reason)
    })
}
