//! The drivers of all connectors.

use std::sync::Arc;

use leat_config::Config;
use leat_connector_api::Driver;
use leat_iceberg::IcebergSink;

pub(crate) fn all(config: &Config) -> Vec<Arc<dyn Driver>> {
    let mut drivers = leat_connector_drivers::drivers();
    drivers.push(Arc::new(IcebergSink::new(config)));
    drivers
}

#[cfg(test)]
mod tests {
    use leat_connector_api::{Direction, descriptors};

    #[test]
    fn every_descriptor_has_a_driver_of_its_direction() {
        let drivers = super::all(&leat_config::Config::load(None, [], &[]).unwrap());
        assert_eq!(drivers.len(), descriptors::ALL.len());
        for &descriptor in descriptors::ALL {
            let driver = drivers.iter().find(|it| it.descriptor() == descriptor).expect(descriptor.name);
            assert_eq!(matches!(driver.direction(), Direction::Source(_)), descriptor.is_source());
        }
    }
}
