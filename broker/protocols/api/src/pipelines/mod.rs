//! Pipelines and their operator graphs. A caller sees what `SHOW PIPELINES` shows it, and every
//! change runs as a SQL statement under its principal.

mod control;
mod describe;
mod event_time;
mod graph;
mod linear;
mod list;
mod lookup;
mod summary;
mod tasks;

pub(crate) use self::control::execute;
pub(crate) use self::lookup::with_auth_context;
use crate::operation::Method::{Delete, Get, Post};
use crate::operation::Operation;

pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new(Get, "/v1/pipelines", "listPipelines", "Lists pipelines with their progress", list::list),
        Operation::new(Get, "/v1/pipelines/{name}", "getPipeline", "Describes a pipeline", describe::get),
        Operation::new(Delete, "/v1/pipelines/{name}", "dropPipeline", "Drops a pipeline", control::drop_pipeline),
        Operation::new(Post, "/v1/pipelines/{name}/pause", "pausePipeline", "Pauses a pipeline", control::pause),
        Operation::new(Post, "/v1/pipelines/{name}/resume", "resumePipeline", "Resumes a pipeline", control::resume),
        Operation::new(
            Post,
            "/v1/pipelines/{name}/savepoints",
            "createSavepoint",
            "Takes a savepoint, and waits until it is complete",
            control::create_savepoint,
        ),
        Operation::new(Delete, "/v1/savepoints/{name}", "dropSavepoint", "Drops a savepoint", control::drop_savepoint),
    ]
}
