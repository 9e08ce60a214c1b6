//! The contents of the packages: manual pages, the service's command line, and the configuration.

use std::fs;
use std::path::Path;

use super::leat::leat;

#[test]
fn each_command_has_a_manual_page() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path().join("man1");
    leat(&["man", directory.to_str().unwrap()]).ok();
    for (page, content) in [
        ("leat.1", "leat\\-topic(1)"),
        ("leat-topic-create.1", "leat topic create [OPTIONS] <TOPICS>"),
        ("leat-consume.1", "LEAT_BOOTSTRAP_SERVER"),
        ("leat-broker.1", ".SH EXAMPLES"),
        ("leat-bench-produce.1", ".SH NAME"),
    ] {
        let text = fs::read_to_string(directory.join(page)).unwrap().replace("\\-", "-");
        assert!(text.contains(&content.replace("\\-", "-")), "{page}: {text}");
    }
}

#[test]
fn the_service_starts_a_broker_with_a_valid_configuration() {
    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging");
    let unit = fs::read_to_string(packaging.join("leat.service")).unwrap();
    assert!(unit.contains("\nExecStart=/usr/bin/leat broker --config /etc/leat/leat.toml\n"), "{unit}");

    // As shipped, and with every commented-out key enabled.
    let file = fs::read_to_string(packaging.join("leat.toml")).unwrap();
    let uncommented =
        file.lines().map(|line| line.strip_prefix('#').filter(|key| !key.starts_with(' ')).unwrap_or(line));
    let uncommented: Vec<_> = uncommented.collect();
    assert_ne!(uncommented.join("\n"), file.trim_end());
    for text in [file.clone(), uncommented.join("\n")] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("leat.toml");
        fs::write(&path, text).unwrap();
        let shown = leat(&["config", "--config", path.to_str().unwrap()]).ok();
        assert!(shown.contains("/var/lib/leat"), "{shown}");
    }
}
