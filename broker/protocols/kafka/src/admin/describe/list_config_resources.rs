//! ListConfigResources (KIP-1142): all topics, brokers and broker loggers, and the groups that have
//! a configuration. Version 0 lists only client metrics, of which there are none.

use leat_admin::configs::ResourceType;
use leat_node::view::ClusterView;
use leat_protocol::ErrorCode;
use leat_protocol::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::admin::Context;

/// Resource types with one resource per broker.
const BROKER_TYPES: [ResourceType; 2] = [ResourceType::BrokerLogger, ResourceType::Broker];

pub(crate) async fn handle(
    context: &Context,
    request: ListConfigResourcesRequest,
    version: i16,
) -> ListConfigResourcesResponse {
    context.viewer().view(|view| respond(view, version, &request))
}

/// Builds the response.
pub(crate) fn respond(
    view: &ClusterView<'_>,
    version: i16,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let mut response = ListConfigResourcesResponse::default();
    if version == 0 {
        return response;
    }
    let is_known = |id: &i8| !matches!(ResourceType::from_id(*id), ResourceType::Unknown(_));
    if !request.resource_types.iter().all(is_known) {
        response.error_code = ErrorCode::UNSUPPORTED_VERSION;
        return response;
    }
    let is_requested =
        |kind: ResourceType| request.resource_types.is_empty() || request.resource_types.contains(&kind.id());
    for resource_type in BROKER_TYPES.into_iter().filter(|kind| is_requested(*kind)).map(ResourceType::id) {
        let names = view.nodes.iter().map(|node| node.id.to_string().into());
        let brokers = names.map(|resource_name| ConfigResource { resource_name, resource_type });
        response.config_resources.extend(brokers);
    }
    if is_requested(ResourceType::Group) {
        let groups = view.image.configured_groups().map(|name| name.as_str().into());
        let groups =
            groups.map(|resource_name| ConfigResource { resource_name, resource_type: ResourceType::Group.id() });
        response.config_resources.extend(groups);
    }
    if is_requested(ResourceType::Topic) {
        let topics = view
            .image
            .topics()
            .map(|topic| ConfigResource { resource_name: topic.name.clone(), resource_type: ResourceType::Topic.id() });
        response.config_resources.extend(topics);
    }
    response
}
