//! The restore of a secured cluster serves nobody without its security settings.

use std::fs;
use std::path::Path;

use super::{notices, ok};
use crate::harness::{Process, leat};
use crate::released::archive;
use crate::released::upgrade::previous_binary;

/// Secures the broker in `directory/data`, and restores it from `directory/store`.
fn assert_stays_secured(original_binary: &Path, directory: &Path) {
    let [data, store, restored] = ["data", "store", "restored"].map(|name| directory.join(name));
    fs::create_dir_all(&store).unwrap();
    let url = format!("leat.remote.url={}", store.display());
    let secured = [
        url.as_str(),
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "leat.bootstrap.user=ann:a-long-password",
    ];
    let as_ann = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=ann \
                  -X sasl.password=a-long-password";
    let original = Process::start_with_binary(original_binary, &data, "127.0.0.1:0", &secured);
    ok(&original.target.bootstrap(), &format!("backup {as_ann}"));
    original.kill();

    let warning = notices("", &format!("restore --from {} --data-dir {}", store.display(), restored.display()));
    assert!(warning.contains("security settings"), "{warning}");
    // The first refusal must not use up the protection.
    for _ in 0..2 {
        let error = Process::start_error(&restored, &secured[..1]);
        assert!(error.contains("this cluster is secured"), "{error}");
    }
    let broker = Process::start(&restored, "127.0.0.1:0", &secured[..2]);
    ok(&broker.target.bootstrap(), &format!("topic list {as_ann}"));
}

#[test]
fn a_restored_broker_does_not_start_open() {
    assert_stays_secured(leat(), tempfile::tempdir().unwrap().path());
}

#[test]
#[ignore = "needs the binary of the previous release: `just upgrade`"]
fn previous_binary_backs_up_at_level_4_and_the_restored_broker_does_not_start_open() {
    assert_stays_secured(&previous_binary(), archive::unpack("be43a59", "level4").path());
}
