//! Requests about mirrors. A mirror can create any topic, and shows the names at its source, so all need Alter on the
//! cluster.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use leat_authorizer::operation::Alter;
use leat_cluster_api::{MirrorDescription, MirrorRequest};
use leat_metadata::ApiError;
use leat_node::server::Server;
use leat_protocol::ErrorCode;

use crate::audit::Changes;
use crate::{Admin, Caller, Error, Result};

/// What runs a broker's mirrors.
pub trait Mirrors: Send + Sync {
    fn handle(&self, request: MirrorRequest) -> BoxFuture<'_, std::result::Result<Vec<MirrorDescription>, ApiError>>;

    /// For the partitions that this broker leads.
    fn metrics(&self) -> Vec<MirrorMetrics>;
}

#[derive(Debug, Clone, Default)]
pub struct MirrorMetrics {
    pub name: String,
    pub bytes: u64,
    pub lag: u64,
    pub stopped_partitions: u64,
}

pub fn install(server: &Server, mirrors: Arc<dyn Mirrors>) {
    server.mirrors.get_or_init(|| Arc::new(mirrors));
}

pub fn installed(server: &Server) -> Option<&dyn Mirrors> {
    server.mirrors.get()?.downcast_ref::<Arc<dyn Mirrors>>().map(|it| &**it)
}

impl Admin<'_> {
    /// Returns the mirrors that the request concerns.
    pub async fn mirror(self, caller: &Caller, request: MirrorRequest) -> Result<Vec<MirrorDescription>> {
        let audited = audited(&request);
        let handle = async {
            self.authorize_cluster::<Alter>(caller)?;
            let starting = || Error::rejected(ErrorCode::REQUEST_TIMED_OUT, "The broker is starting.");
            let response = installed(self.server).ok_or_else(starting)?.handle(request).await;
            response.map_err(|error| Error::rejected(error.code, error.message))
        };
        let result = handle.await;
        if let Some((operation, names)) = audited {
            self.audit(caller, operation, names, result.as_ref().err(), Changes::default());
        }
        result
    }
}

/// The operation of a change, with the name of its mirror and its patterns of topics.
fn audited(request: &MirrorRequest) -> Option<(&'static str, Vec<String>)> {
    let (operation, name, topics): (_, _, &[String]) = match request {
        MirrorRequest::Create { mirror, dry_run: false } => ("CreateMirror", &mirror.name, &mirror.topics),
        MirrorRequest::Alter { name, .. } => ("AlterMirror", name, &[]),
        MirrorRequest::Pause { name, topics } => ("PauseMirror", name, topics),
        MirrorRequest::Resume { name, topics, .. } => ("ResumeMirror", name, topics),
        MirrorRequest::Promote { name, topics } => ("PromoteMirror", name, topics),
        MirrorRequest::Failover { name, topics } => ("FailOverMirror", name, topics),
        MirrorRequest::Delete { name } => ("DeleteMirror", name, &[]),
        _ => return None,
    };
    Some((operation, [name].into_iter().chain(topics).cloned().collect()))
}
