//! ListGroups: the groups that this broker coordinates.

use std::sync::Arc;

use leat_coordinator::groups::{Groups, Membership, Request};
use leat_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use leat_protocol::{ErrorCode, Str};
use tokio::sync::mpsc;

use super::super::context::Context;

/// Group types. Except for `classic`, each is also the protocol type of all members.
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
const SHARE: &str = "share";
const STREAMS: &str = "streams";

pub(crate) async fn handle(context: &Context, request: ListGroupsRequest, _version: i16) -> ListGroupsResponse {
    let matches_filter = |filter: &[Str], value: &str| {
        filter.is_empty() || filter.iter().any(|filter| filter.trim().eq_ignore_ascii_case(value))
    };
    if ![CLASSIC, CONSUMER, SHARE, STREAMS].iter().any(|group_type| matches_filter(&request.types_filter, group_type)) {
        return ListGroupsResponse::default();
    }
    // Each coordinator sends its groups. The list is complete when the last sender is dropped.
    let (part, mut receiver) = mpsc::unbounded_channel();
    let part = Arc::new(part);
    context.coordinators.groups.send_all(|| {
        let part = part.clone();
        Request::Query(Box::new(move |groups| {
            // The client may have disconnected.
            let _ = part.send(groups.map(list));
        }))
    });
    drop(part);
    let mut response = ListGroupsResponse::default();
    while let Some(part) = receiver.recv().await {
        match part {
            Ok(groups) => response.groups.extend(groups),
            // Another broker lists these groups.
            Err(ErrorCode::NOT_COORDINATOR) => {}
            Err(code) => response.error_code = code,
        }
    }
    response.groups.retain(|group| {
        matches_filter(&request.states_filter, &group.group_state)
            && matches_filter(&request.types_filter, &group.group_type)
    });
    response
}

fn list(groups: &Groups) -> Vec<ListedGroup> {
    let non_classic = |name: &Str, state, group_type| ListedGroup {
        group_id: name.clone(),
        protocol_type: Str::from_static(group_type),
        group_state: Str::from_static(state),
        group_type: Str::from_static(group_type),
    };
    let listed = groups.all().map(|(name, group)| match group {
        Membership::Consumer(consumer) => non_classic(name, consumer.state().name(), CONSUMER),
        Membership::Share(share) => non_classic(name, share.state_name(), SHARE),
        Membership::Streams(streams) => non_classic(name, streams.state_name(), STREAMS),
        Membership::Classic(group) => ListedGroup {
            group_id: name.clone(),
            protocol_type: group.protocol_type().cloned().unwrap_or_default(),
            group_state: Str::from_static(group.state().name()),
            group_type: Str::from_static(CLASSIC),
        },
    });
    listed.collect()
}
