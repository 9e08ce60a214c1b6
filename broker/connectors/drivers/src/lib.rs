//! The drivers for PostgreSQL, webhooks and RabbitMQ.

#![forbid(unsafe_code)]

mod http;
mod postgres;
mod rabbitmq;

use std::sync::Arc;

use leat_connector_api::Driver;

/// All drivers.
pub fn drivers() -> Vec<Arc<dyn Driver>> {
    vec![
        Arc::new(postgres::PostgresSource),
        Arc::new(postgres::PostgresSink),
        Arc::new(http::HttpSink),
        Arc::new(rabbitmq::RabbitMqSource),
    ]
}

#[cfg(test)]
mod tests {
    use leat_connector_api::{Direction, descriptors};

    #[test]
    fn every_descriptor_has_a_driver_of_its_direction() {
        let drivers = super::drivers();
        assert_eq!(drivers.len(), descriptors::ALL.len());
        for &descriptor in descriptors::ALL {
            let driver = drivers.iter().find(|it| it.descriptor() == descriptor).expect(descriptor.name);
            assert_eq!(matches!(driver.direction(), Direction::Source(_)), descriptor.is_source());
        }
    }
}
