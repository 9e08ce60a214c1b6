//! The choice of a broker, reconnects and re-authentication.

use futures_util::FutureExt as _;
use leat_protocol::ApiKey;
use tokio::time::{advance, sleep, timeout};

use super::{assert_backoff, record, run_seeds};
use crate::simulation::faults::BrokerState::{Down, Unresponsive, Up};
use crate::simulation::model::SESSION_LIFETIME;
use crate::simulation::{BROKERS, Simulation, ms};
use crate::{Error, Login, SecurityProtocol};

#[test]
fn every_broker_is_tried_before_an_unresponsive_one_is_retried() {
    run_seeds(512, async |simulation| {
        simulation.state().faults.brokers = [Unresponsive, Unresponsive, Up];
        simulation.admin().build().await.unwrap();
        let attempts = [0, 1].map(|node| simulation.connects(node).len());
        assert!(matches!(attempts, [1, 0 | 1]), "{attempts:?}");
    });
}

#[test]
fn a_metadata_refresh_falls_back_to_an_open_connection() {
    run_seeds(128, async |simulation| {
        simulation.state().faults.brokers = [Up, Unresponsive, Unresponsive];
        let producer = simulation.producer().build().await.unwrap();
        let mut refreshes = producer.cluster().refreshes();
        // Refreshes in quick succession go to random brokers.
        while simulation.connects(1).is_empty() || simulation.connects(2).is_empty() {
            producer.cluster().request_refresh();
            timeout(ms(2200), refreshes.changed()).await.unwrap().unwrap();
            assert_eq!(refreshes.borrow().error, None);
        }
    });
}

#[test]
fn reconnects_back_off() {
    run_seeds(128, async |simulation| {
        simulation.state().faults.brokers.fill(Down);
        let config = simulation.admin().bootstrap(BROKERS[0]).set("retry.backoff.ms", "0").unwrap();
        config.default_api_timeout(ms(5000)).build().await.unwrap_err();
        assert_backoff(&simulation.connects(0)[..8], &[50, 100, 200, 400, 800, 1000, 1000]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_connection_error_names_the_relevant_settings() {
    let simulation = Simulation::start(0);
    simulation.state().faults.brokers.fill(Down);
    for servers in [BROKERS[0], &BROKERS.join(",")] {
        for error in [
            simulation.producer().bootstrap(servers).default_api_timeout(ms(300)).build().await.unwrap_err(),
            simulation.consumer().bootstrap(servers).default_api_timeout(ms(300)).build().await.unwrap_err(),
            simulation.admin().bootstrap(servers).default_api_timeout(ms(300)).build().await.unwrap_err(),
        ] {
            assert!(matches!(error, Error::Connection { .. }), "{error}");
            for part in [servers, "300ms", "refused", "bootstrap.servers", "default.api.timeout.ms"] {
                assert!(error.to_string().contains(part), "{part} is not in: {error}");
            }
        }
    }
}

#[test]
fn a_busy_client_reauthenticates_before_its_session_expires() {
    run_seeds(32, async |simulation| {
        let config = simulation.producer().security_protocol(SecurityProtocol::SaslPlaintext);
        let producer = config.login(Login::plain("user", "password")).build().await.unwrap();
        for value in 0..120 {
            producer.send(record(0, value)).await.unwrap().await.unwrap();
            sleep(SESSION_LIFETIME / 40).await;
        }
        assert!(simulation.requests(ApiKey::SaslAuthenticate).len() > 3);
        assert_eq!(simulation.connects(0).len(), 1);
    });
}

#[tokio::test(start_paused = true)]
async fn a_paused_client_reauthenticates_before_its_next_request() {
    let simulation = Simulation::start(0);
    let config = simulation.admin().security_protocol(SecurityProtocol::SaslPlaintext);
    let admin = config.login(Login::plain("user", "password")).build().await.unwrap();
    // A single poll moves the clock without running the client's timers.
    advance(SESSION_LIFETIME).now_or_never();
    admin.list_topics().await.unwrap();
    assert_eq!(simulation.requests(ApiKey::SaslAuthenticate).len(), 2);
    assert_eq!(simulation.requests(ApiKey::ApiVersions).len(), 1, "no connection was lost");
}
