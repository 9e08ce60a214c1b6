//! Direct calls of the admin service, which authorizes and audits them. It returns once this broker
//! has applied a change, so the next read on this broker sees it. A Kafka client would send the
//! change to the controller.

use crate::call::Call;
use crate::error::{Error, status_of_kind};

impl Call {
    pub(crate) fn admin_service(&self) -> leat_admin::Admin<'_> {
        leat_admin::Admin::new(self.server())
    }
}

/// Runs a change to its end even if the client disconnects, so that it is audited and not left
/// half done.
pub(crate) async fn run_to_completion<T: 'static>(
    change: impl Future<Output = Result<T, Error>> + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_local(change).await.map_err(|_| Error::unavailable("the broker is stopping; try another one"))?
}

/// The result of a batch with one entry.
pub(crate) fn single<T>(results: impl IntoIterator<Item = leat_admin::Result<T>>) -> Result<T, Error> {
    results
        .into_iter()
        .next()
        .ok_or_else(|| Error::new(500, "the admin service returned no result"))?
        .map_err(rejection)
}

pub(crate) fn rejection(error: leat_admin::Error) -> Error {
    let status = status_of_kind(error.kind());
    let message = match error {
        leat_admin::Error::AuthorizerDisabled => {
            "this cluster does not enforce ACLs; set authorizer.class.name on its brokers".to_owned()
        }
        leat_admin::Error::Throttled => "the quota controller_mutation_rate is exceeded; try again later".to_owned(),
        leat_admin::Error::Uncommitted { reason, .. } => {
            format!("the change is not confirmed, but may still take effect: {reason}")
        }
        other => other.to_string(),
    };
    Error::new(status, message)
}
