//! Proofs of authorization: values that exist only if an ACL check has passed. Also the resources
//! that they refer to.

use std::marker::PhantomData;
use std::ops::Deref;

use leat_metadata::Topic;
use leat_metadata::acl::{CLUSTER, Resource};
use leat_metadata::topics::NewTopic;

use crate::operation::{CoversTopics, Operation};

/// A value that names one resource that ACLs protect. The name must depend on the value alone.
///
/// ACLs match names, so a topic id does not implement `HasAclResource`: it has to be resolved to a
/// [`Topic`] first.
pub trait HasAclResource {
    fn resource(&self) -> (Resource, &str);
}

/// A resource `T` on which the caller has permission for operation `O`.
///
/// Only an [`Authorizer`](crate::Authorizer) creates one, and it grants shared access only, so the
/// resource that a function receives is the one that was checked.
///
/// ```
/// use leat_authorizer::operation::Delete;
/// use leat_authorizer::{Authorized, Authorizer, Denial, TopicName};
///
/// fn delete(topic: Authorized<Delete, TopicName<'_>>) {
///     println!("deleting {}", topic.0);
/// }
///
/// fn handle(authorizer: &Authorizer<'_>) -> Result<(), Denial> {
///     authorizer.authorize::<Delete, _>(TopicName("orders")).map(delete)
/// }
/// ```
///
/// A proof cannot be forged:
///
/// ```compile_fail,E0451
/// # use leat_authorizer::{Authorized, TopicName, operation::Delete};
/// let _: Authorized<Delete, _> = Authorized { resource: TopicName("orders"), operation: Default::default() };
/// ```
///
/// ```compile_fail,E0624
/// # use leat_authorizer::{Authorized, TopicName, operation::Delete};
/// let _: Authorized<Delete, _> = Authorized::new(TopicName("orders"));
/// ```
///
/// It is not accepted for another operation, or for another kind of resource:
///
/// ```compile_fail,E0308
/// # use leat_authorizer::{Authorized, TopicName, operation::{Delete, Read}};
/// fn escalate(topic: Authorized<Read, TopicName<'_>>) -> Authorized<Delete, TopicName<'_>> {
///     topic
/// }
/// ```
///
/// ```compile_fail,E0308
/// # use leat_authorizer::{Authorized, Cluster, TopicName, operation::Alter};
/// fn escalate(topic: Authorized<Alter, TopicName<'_>>) -> Authorized<Alter, Cluster> {
///     topic
/// }
/// ```
///
/// Its resource cannot be changed after the check:
///
/// ```compile_fail,E0594
/// # use leat_authorizer::{Authorized, TopicName, operation::Delete};
/// fn redirect(mut topic: Authorized<Delete, TopicName<'_>>) {
///     topic.0 = "payments";
/// }
/// ```
#[derive(Debug)]
pub struct Authorized<O, T> {
    resource: T,
    operation: PhantomData<O>,
}

impl<O, T> Authorized<O, T> {
    pub(crate) fn new(resource: T) -> Self {
        Authorized { resource, operation: PhantomData }
    }
}

impl<O, T> Deref for Authorized<O, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.resource
    }
}

impl<C> Authorized<C, Cluster> {
    /// Extends a cluster-wide permission to one topic.
    ///
    /// # Panics
    /// If `topic` names another kind of resource.
    pub fn for_topic<O: Operation, T: HasAclResource>(&self, topic: T) -> Authorized<O, T>
    where
        C: CoversTopics<O>,
    {
        assert_eq!(topic.resource().0, Resource::Topic);
        Authorized::new(topic)
    }
}

/// The cluster as a whole.
#[derive(Debug, Clone, Copy)]
pub struct Cluster;

/// A topic, identified by its name. It need not exist.
#[derive(Debug, Clone, Copy)]
pub struct TopicName<'a>(pub &'a str);

/// A subject of the schema registry. Kafka's ACLs have no such resource type, so `T-key` and
/// `T-value` count as topic `T`, and any other subject as the topic with its own name.
#[derive(Debug, Clone, Copy)]
pub struct SubjectName<'a>(pub &'a str);

/// A user as an ACL resource, in the form `User:NAME`.
#[derive(Debug, Clone, Copy)]
pub struct User<'a>(pub &'a str);

impl HasAclResource for Cluster {
    fn resource(&self) -> (Resource, &str) {
        (Resource::Cluster, CLUSTER)
    }
}

impl HasAclResource for TopicName<'_> {
    fn resource(&self) -> (Resource, &str) {
        (Resource::Topic, self.0)
    }
}

impl HasAclResource for SubjectName<'_> {
    fn resource(&self) -> (Resource, &str) {
        let topic = self.0.strip_suffix("-value").or_else(|| self.0.strip_suffix("-key"));
        (Resource::Topic, topic.filter(|topic| !topic.is_empty()).unwrap_or(self.0))
    }
}

impl HasAclResource for User<'_> {
    fn resource(&self) -> (Resource, &str) {
        (Resource::User, self.0)
    }
}

impl HasAclResource for Topic {
    #[inline]
    fn resource(&self) -> (Resource, &str) {
        (Resource::Topic, &self.name)
    }
}

impl HasAclResource for NewTopic<'_> {
    fn resource(&self) -> (Resource, &str) {
        (Resource::Topic, self.name)
    }
}

impl<T: HasAclResource> HasAclResource for &T {
    fn resource(&self) -> (Resource, &str) {
        T::resource(self)
    }
}
