//! The operations of all subjects, each with its OpenAPI tag.

use crate::operation::Operation;
use crate::{cluster, connectors, dashboards, groups, pipelines, records, security, session, topics};

/// In the order of the OpenAPI document.
pub(crate) fn operations() -> Vec<Operation> {
    let subjects = [
        ("records", records::operations()),
        ("topics", topics::operations()),
        ("groups", groups::operations()),
        ("cluster", cluster::operations()),
        ("pipelines", pipelines::operations()),
        ("connectors", connectors::operations()),
        ("dashboards", dashboards::operations()),
        ("security", security::operations()),
        ("session", session::operations()),
    ];
    subjects.into_iter().flat_map(|(tag, operations)| operations.into_iter().map(move |it| it.with_tag(tag))).collect()
}
