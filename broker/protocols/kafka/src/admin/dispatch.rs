//! The table from API to handler.

use futures_util::future::LocalBoxFuture;
use leat_authorizer::is_authorization_enabled;
use leat_net::{CloseReason, Reply};
use leat_protocol::header::RequestHeader;
use leat_protocol::wire::Reader;
use leat_protocol::{ApiKey, Bytes, Message, Request};

use crate::admin::adapters::{Session, acls, cluster, configs, quotas, records, tokens, topics, users};
use crate::admin::describe::authorization::Authorize;
use crate::admin::describe::{
    alter_replica_log_dirs, describe_cluster, describe_log_dirs, describe_producers, describe_quorum,
    describe_topic_partitions, list_config_resources, list_partition_reassignments,
};
use crate::admin::{Context, cluster_api};
use crate::decision::Decision;
use crate::response::encode;

type Response = LocalBoxFuture<'static, Result<Reply, CloseReason>>;

/// Serves a request whose version is supported.
pub(crate) fn dispatch(context: Context, api: ApiKey, header: &RequestHeader, body: Bytes) -> Response {
    if cluster_api::is_request(header) {
        return Box::pin(cluster_api::handle(context, header.correlation_id, body));
    }
    let call = Call { context, version: header.api_version, correlation_id: header.correlation_id, body };
    match api {
        ApiKey::CreateTopics => call.run_adapter(topics::create),
        ApiKey::DeleteTopics => call.run_adapter(topics::delete),
        ApiKey::CreatePartitions => call.run_adapter(topics::create_partitions),
        ApiKey::DeleteRecords => call.run_adapter(records::delete),
        ApiKey::DescribeConfigs => call.run_adapter(configs::describe),
        ApiKey::AlterConfigs => call.run_adapter(configs::alter),
        ApiKey::IncrementalAlterConfigs => call.run_adapter(configs::alter_incrementally),
        ApiKey::DescribeAcls => call.run_adapter(acls::describe),
        ApiKey::CreateAcls => call.run_adapter(acls::create),
        ApiKey::DeleteAcls => call.run_adapter(acls::delete),
        ApiKey::DescribeClientQuotas => call.run_adapter(quotas::describe),
        ApiKey::AlterClientQuotas => call.run_adapter(quotas::alter),
        ApiKey::DescribeUserScramCredentials => call.run_adapter(users::describe),
        ApiKey::AlterUserScramCredentials => call.run_adapter(users::alter),
        ApiKey::CreateDelegationToken => call.run_adapter(tokens::create),
        ApiKey::RenewDelegationToken => call.run_adapter(tokens::renew),
        ApiKey::ExpireDelegationToken => call.run_adapter(tokens::expire),
        ApiKey::DescribeDelegationToken => call.run_adapter(tokens::describe),
        ApiKey::AlterPartitionReassignments => call.run_adapter(cluster::alter_reassignments),
        ApiKey::ElectLeaders => call.run_adapter(cluster::elect_leaders),
        ApiKey::UpdateFeatures => call.run_adapter(cluster::update_features),
        ApiKey::UnregisterBroker => call.run_adapter(cluster::unregister_broker),
        ApiKey::AlterReplicaLogDirs => call.run_describe_handler(alter_replica_log_dirs::handle),
        ApiKey::DescribeCluster => call.run_describe_handler(describe_cluster::handle),
        ApiKey::DescribeLogDirs => call.run_describe_handler(describe_log_dirs::handle),
        ApiKey::DescribeProducers => call.run_describe_handler(describe_producers::handle),
        ApiKey::DescribeQuorum => call.run_describe_handler(describe_quorum::handle),
        ApiKey::DescribeTopicPartitions => call.run_describe_handler(describe_topic_partitions::handle),
        ApiKey::ListConfigResources => call.run_describe_handler(list_config_resources::handle),
        ApiKey::ListPartitionReassignments => call.run_describe_handler(list_partition_reassignments::handle),
        other => Box::pin(std::future::ready(Err(CloseReason::UnsupportedApi(other as i16)))),
    }
}

/// A request with a decoded header and a body that is still encoded.
struct Call {
    context: Context,
    version: i16,
    correlation_id: i32,
    body: Bytes,
}

impl Call {
    /// Runs an adapter. It reaches the broker only through the admin service, which authorizes.
    fn run_adapter<R: Request + 'static>(
        self,
        adapter: impl AsyncFnOnce(&Session<'_>, R) -> R::Response + 'static,
    ) -> Response {
        Box::pin(async move {
            let (context, version) = (&self.context, self.version);
            let session =
                Session { admin: context.admin(), caller: &context.caller, meter: &context.connection.meter, version };
            let response = adapter(&session, self.decode()?).await;
            self.encode(R::KEY, response)
        })
    }

    /// Authorizes the request with its `Authorize` implementation, then runs a handler that reads
    /// the broker's state.
    fn run_describe_handler<R: Authorize + 'static>(
        self,
        handler: impl AsyncFnOnce(&Context, R, i16) -> R::Response + 'static,
    ) -> Response {
        Box::pin(async move {
            let (context, mut request) = (&self.context, self.decode::<R>()?);
            let decision = if is_authorization_enabled(&context.server.config()) {
                request.authorize(context)
            } else {
                Decision::Allowed
            };
            let post_process = match decision {
                Decision::Denied(response) => return self.encode(R::KEY, response),
                Decision::Filtered(post_process) => Some(post_process),
                Decision::Allowed => None,
            };
            let mut response = handler(context, request, self.version).await;
            if let Some(post_process) = post_process {
                post_process(context, &mut response);
            }
            self.encode(R::KEY, response)
        })
    }

    fn decode<R: Request>(&self) -> Result<R, CloseReason> {
        R::decode(&mut Reader::new(self.body.clone()), self.version)
            .map_err(|error| CloseReason::malformed(R::KEY, error))
    }

    fn encode(&self, api: ApiKey, response: impl Message) -> Result<Reply, CloseReason> {
        encode(&self.context.connection, api, self.version, self.correlation_id, response)
    }
}
