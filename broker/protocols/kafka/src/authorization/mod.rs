//! Request authorization. Every request is authorized here before its handler sees it; an API
//! without a check does not compile. The checks and their errors match Apache Kafka 4.4.0 with the
//! StandardAuthorizer.
//!
//! The handler serves the authorized part of the request. Nothing here runs if the broker has no
//! authorizer.
//!
//! A topic, group or other entry is never left in a request on the assumption that the handler will
//! reject it: duplicate and malformed entries are authorized or removed too.
//!
//! Produce and Fetch decode their requests themselves, and reach a partition only through the proof
//! that [`Context::authorize_topic`] returns. The admin APIs are authorized by `leat_admin`.

mod groups;
mod protocols;
mod shares;
mod topics;
mod transactions;

use leat_admin::Admin;
use leat_authorizer::operation::{self, ClusterAction};
use leat_authorizer::{Authorized, Authorizer, Cluster};
use leat_coordinator::groups::TopicVisibility;
use leat_metadata::acl::{Acls, CLUSTER, Operation, Resource};
use leat_metadata::{Image, Topic};
use leat_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use leat_protocol::{ErrorCode, Request, Str};

use super::context::{Context, TopicRef};

/// A request that can be authorized.
pub(super) trait Authorize: Request {
    /// Removes the entries that the client is not authorized for from the request.
    fn authorize(&mut self, context: &Context, version: i16) -> Decision<Self::Response>;
}

pub(super) type Decision<R> = crate::decision::Decision<Context, R>;

/// Removes and returns the elements that fail `is_allowed`.
fn extract_denied<T>(list: &mut Vec<T>, mut is_allowed: impl FnMut(&T) -> bool) -> Vec<T> {
    list.extract_if(.., |element| !is_allowed(element)).collect()
}

/// The default message of an error code, for responses that have a message field.
fn default_message(code: ErrorCode) -> Option<Str> {
    Some(Str::from_static(code.message()))
}

impl Context {
    /// Whether the client is authorized for an operation that it requested. A denial is audited.
    pub(super) fn authorize(&self, operation: Operation, resource_type: Resource, name: &str) -> bool {
        self.authorizer.is_none()
            || self.with_authorizer(&self.server.image(), |authorizer| authorizer.check(operation, resource_type, name))
    }

    /// Like [`Self::authorize`], but a denial is not audited. Used to filter resources that the
    /// client did not request explicitly out of a response.
    pub(super) fn is_authorized(&self, operation: Operation, resource_type: Resource, name: &str) -> bool {
        self.authorizer.is_none()
            || self
                .with_authorizer(&self.server.image(), |authorizer| authorizer.permits(operation, resource_type, name))
    }

    /// The topics that the client is authorized to describe.
    pub(super) fn topic_visibility(&self) -> TopicVisibility {
        if self.authorizer.is_none() {
            return TopicVisibility::default();
        }
        let (config, caller) = (self.server.config(), self.caller().clone());
        TopicVisibility::new(move |acls: &Acls, topic: &str| {
            leat_authorizer::authorize(&config, acls, caller.client(), Operation::Describe, Resource::Topic, topic)
        })
    }

    /// Authorizes an operation on a topic. A topic id that this node does not know is reported as
    /// unknown.
    pub(super) fn authorize_topic_ref(&self, operation: Operation, topic_ref: &TopicRef) -> Result<(), ErrorCode> {
        if self.authorizer.is_none() {
            return Ok(());
        }
        let name = match topic_ref {
            TopicRef::Name(name) => name.clone(),
            TopicRef::Id(id) => match self.server.image().topic_by_id(*id) {
                Some(topic) => topic.name.clone(),
                None => return Err(ErrorCode::UNKNOWN_TOPIC_ID),
            },
        };
        let is_allowed = self.authorize(operation, Resource::Topic, &name);
        if is_allowed { Ok(()) } else { Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) }
    }

    /// Resolves the topic that a request names, and authorizes an operation on it. An unknown name
    /// is authorized too, so that the error does not reveal whether the topic exists.
    pub(super) fn authorize_topic<'a, O: operation::Operation>(
        &self,
        image: &'a Image,
        topic_ref: &TopicRef,
    ) -> Result<Authorized<O, &'a Topic>, ErrorCode> {
        let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        self.with_authorizer(image, |authorizer| match (topic_ref.topic(image), topic_ref) {
            (Some(topic), _) => authorizer.authorize(&**topic).map_err(|_| denied),
            (None, TopicRef::Name(name)) if !authorizer.check(O::ACL, Resource::Topic, name) => Err(denied),
            (None, _) => Err(topic_ref.unknown_topic_error()),
        })
    }

    /// Authorizes a replica fetch, which Kafka's brokers send to each other. It requires
    /// ClusterAction on the cluster.
    pub(super) fn authorize_replication(&self, image: &Image) -> Result<Authorized<ClusterAction, Cluster>, ErrorCode> {
        let authorized = self.with_authorizer(image, |authorizer| authorizer.authorize(Cluster));
        authorized.map_err(|_| ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    }

    fn with_authorizer<R>(&self, image: &Image, check: impl FnOnce(&Authorizer<'_>) -> R) -> R {
        let (caller, audit) = (self.caller(), Admin::new(&self.server));
        check(&Authorizer::new(&self.authorizer_config, image, &caller, &audit).with_cache(self.authorizer.as_ref()))
    }

    fn authorize_cluster(&self, operation: Operation) -> bool {
        self.authorize(operation, Resource::Cluster, CLUSTER)
    }

    fn is_authorized_on_cluster(&self, operation: Operation) -> bool {
        self.is_authorized(operation, Resource::Cluster, CLUSTER)
    }

    /// Whether the client is authorized for an operation on at least one resource of a type.
    fn is_authorized_on_any(&self, operation: Operation, resource_type: Resource) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        let server = &self.server;
        authorizer.authorize_any((&server.config(), &server.image()), self.caller().client(), operation, resource_type)
    }

    /// Bit set of the operations that the client is authorized for on a resource.
    fn authorized_operations(&self, resource_type: Resource, name: &str) -> i32 {
        self.with_authorizer(&self.server.image(), |authorizer| authorizer.authorized_operations(resource_type, name))
    }

    /// Narrows a response's cluster operations, if they were requested, to those that the client is
    /// authorized for.
    fn limit_cluster_operations(&self, operations: &mut i32) {
        if *operations != i32::MIN {
            *operations =
                self.with_authorizer(&self.server.image(), |authorizer| authorizer.cluster_authorized_operations());
        }
    }
}

/// SASL requests are always allowed, because authentication precedes authorization.
impl Authorize for SaslAuthenticateRequest {
    fn authorize(&mut self, _: &Context, _version: i16) -> Decision<Self::Response> {
        Decision::Allowed
    }
}

impl Authorize for SaslHandshakeRequest {
    fn authorize(&mut self, _: &Context, _version: i16) -> Decision<Self::Response> {
        Decision::Allowed
    }
}
