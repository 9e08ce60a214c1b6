//! DescribeCluster: brokers and controller.

use leat_node::view::{CLUSTER_OPERATIONS, ClusterView, Node};
use leat_protocol::ErrorCode;
use leat_protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use crate::admin::Context;

const ENDPOINT_TYPE_BROKER: i8 = 1;
const ENDPOINT_TYPE_CONTROLLER: i8 = 2;

pub(crate) async fn handle(
    context: &Context,
    request: DescribeClusterRequest,
    _version: i16,
) -> DescribeClusterResponse {
    context.viewer().view(|view| respond(view, &request))
}

/// Builds the response.
pub(crate) fn respond(view: &ClusterView<'_>, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    let mut response = DescribeClusterResponse::default();
    if request.endpoint_type != ENDPOINT_TYPE_BROKER {
        let (code, message) = match request.endpoint_type {
            ENDPOINT_TYPE_CONTROLLER => (
                ErrorCode::MISMATCHED_ENDPOINT_TYPE,
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
                    .into(),
            ),
            other => (ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, format!("Unsupported endpoint type {other}")),
        };
        response.error_code = code;
        response.error_message = Some(message.into());
        return response;
    }
    response.cluster_id = view.cluster_id.into();
    response.controller_id = view.controller_id;
    response.brokers = view.nodes.iter().map(|node| describe_broker(node, false)).collect();
    if request.include_fenced_brokers {
        response.brokers.extend(fenced_brokers(view));
    }
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = CLUSTER_OPERATIONS;
    }
    response
}

fn describe_broker(node: &Node, is_fenced: bool) -> DescribeClusterBroker {
    let Node { id: broker_id, host, port, rack } = node.clone();
    DescribeClusterBroker { broker_id, host, port, rack, is_fenced }
}

/// The registered brokers that are down.
fn fenced_brokers(view: &ClusterView<'_>) -> impl Iterator<Item = DescribeClusterBroker> {
    let down = view.image.brokers().filter(|broker| view.nodes.iter().all(|node| node.id != broker.node_id));
    down.filter_map(|broker| Node::on_listener(broker, view.listener)).map(|node| describe_broker(&node, true))
}
