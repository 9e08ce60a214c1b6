//! The drivers for PostgreSQL, webhooks and RabbitMQ.

#![forbid(unsafe_code)]

mod http;
mod postgres;
mod rabbitmq;

use std::sync::Arc;

use leat_connector_api::Driver;

pub fn drivers() -> Vec<Arc<dyn Driver>> {
    vec![
        Arc::new(postgres::PostgresSource),
        Arc::new(postgres::PostgresSink),
        Arc::new(http::HttpSink),
        Arc::new(rabbitmq::RabbitMqSource),
    ]
}
