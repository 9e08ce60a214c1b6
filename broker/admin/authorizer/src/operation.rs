//! ACL operations as types, so that a proof for one operation is not accepted for another.

use leat_metadata::acl;

/// An ACL operation as a type: the first type parameter of [`Authorized`](crate::Authorized).
pub trait Operation: sealed::Sealed {
    const ACL: acl::Operation;
}

/// Permission for `Self` on the cluster includes permission for `O` on every topic, as in Kafka.
pub trait CoversTopics<O: Operation>: Operation {}

mod sealed {
    pub trait Sealed {}
}

macro_rules! operations {
    ($($name:ident),*) => {$(
        #[doc = concat!("[`acl::Operation::", stringify!($name), "`].")]
        #[derive(Debug)]
        pub enum $name {}

        impl sealed::Sealed for $name {}

        impl Operation for $name {
            const ACL: acl::Operation = acl::Operation::$name;
        }
    )*};
}

operations!(Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, CreateTokens);

impl CoversTopics<Create> for Create {}
impl CoversTopics<Delete> for Delete {}
/// ClusterAction allows reading every topic, because Kafka's brokers replicate with Fetch requests.
impl CoversTopics<Read> for ClusterAction {}
