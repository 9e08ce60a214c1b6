//! Tests authorization and planning against an in-memory image. Where the protocol is ambiguous,
//! they expect the behavior of Kafka 4.4.0.

mod authorization;
mod configs;
mod features;
mod partitions;
mod topics;

use std::net::Ipv4Addr;
use std::sync::Arc;

use leat_authorizer::{Authorizer, Caller, DenialLog};
use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::acl::{Client, Operation, Resource};
use leat_metadata::record::{BrokerRegistered, Endpoint, Kind};
use leat_node::peers::LiveNodes;
use leat_protocol::{ErrorCode, Uuid};

use crate::Result;
use crate::plan::Plan;
use crate::topics::{CreatedTopic, NewTopic, create};

/// A cluster of some brokers, numbered from 0, and its one client.
struct Cluster {
    image: Image,
    alive: LiveNodes,
    config: Arc<Config>,
    caller: Caller,
    last_topic_id: u128,
}

impl DenialLog for Cluster {
    fn denied(&self, _: Client<'_>, _: Operation, _: Resource, _: &str) {}
}

impl Cluster {
    fn with_brokers(brokers: i32) -> Self {
        let mut image = Image::default();
        for node_id in 0..brokers {
            let port = 9092 + u32::try_from(node_id).expect("a small number");
            let listeners = vec![Endpoint { name: "PLAINTEXT".into(), host: "h".into(), port }];
            let record = BrokerRegistered { node_id, listeners, rack: None, ..BrokerRegistered::default() };
            image.apply(&Kind::BrokerRegistered(record).into()).expect("registered");
        }
        let alive = (0..brokers).map(|id| (id, 0)).collect();
        let caller = Caller::new("User:ann", Ipv4Addr::LOCALHOST.into());
        Self { image, alive, config: Arc::default(), caller, last_topic_id: 0 }
    }

    fn with_config(mut self, key: &str, value: &str) -> Self {
        self.config = Config::load(None, [], &[(key.to_owned(), value.to_owned())]).expect("a configuration").into();
        self
    }

    fn authorizer(&self) -> Authorizer<'_> {
        Authorizer::new(&self.config, &self.image, &self.caller, self)
    }

    /// Applies the planned records and returns the final results.
    fn apply<T>(&mut self, plan: Plan<T>) -> Vec<Result<T>> {
        let outcomes = plan.records.iter().map(|record| self.image.apply(record)).collect();
        self.config = Arc::new(self.config.with_dynamic(
            self.image.cluster_configs().iter().map(|(key, value)| (key.as_str(), value.as_str())),
            self.image.broker_configs(0).into_iter().flatten().map(|(key, value)| (key.as_str(), value.as_str())),
        ));
        plan.finish(Ok(outcomes))
    }

    fn plan_creation(&mut self, topics: &[NewTopic<'_>]) -> Plan<CreatedTopic> {
        let (_, entries) = create::authorize(&self.authorizer(), topics);
        let mut next_id = || {
            self.last_topic_id += 1;
            Uuid::from_u128(self.last_topic_id)
        };
        create::plan(&self.image, &self.alive, &self.config, &entries, &mut next_id)
    }

    fn create(&mut self, topics: &[NewTopic<'_>]) -> Vec<Result<CreatedTopic>> {
        let plan = self.plan_creation(topics);
        self.apply(plan)
    }

    /// Creates a topic and expects no error.
    fn with_topic(mut self, name: &str, partitions: i32) -> Self {
        self.create(&[topics::topic(name, partitions, 1)]).remove(0).expect("a topic");
        self
    }

    fn id_of(&self, name: &str) -> Uuid {
        self.image.topic(name).expect("a topic").id
    }
}

/// Kafka's error code and message of a result.
fn status<T>(result: &Result<T>) -> (ErrorCode, String) {
    let failed = |error: &crate::Error| (error.code(), error.kafka_message().to_string());
    result.as_ref().err().map_or((ErrorCode::NONE, String::new()), failed)
}

fn codes<T>(results: &[Result<T>]) -> Vec<ErrorCode> {
    results.iter().map(|result| status(result).0).collect()
}
