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
    expect_valid(&file);
    expect_valid_only_with_own_secret(&uncommented.join("\n"));
}

#[test]
fn the_production_settings_cannot_be_copied_without_choosing_a_secret() {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides/production.md")).unwrap();
    expect_valid_only_with_own_secret(page.split("```").find_map(|block| block.strip_prefix("toml\n")).unwrap());
}

fn expect_valid(text: &str) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("leat.toml");
    fs::write(&path, text).unwrap();
    let shown = leat(&["config", "--config", path.to_str().unwrap()]).ok();
    assert!(shown.contains("/var/lib/leat"), "{shown}");
}

fn expect_valid_only_with_own_secret(text: &str) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("leat.toml");
    fs::write(&path, text).unwrap();
    let error = leat(&["config", "--config", path.to_str().unwrap()]).failed(2);
    let line = text.lines().position(|line| line.starts_with("leat.peer.secret")).unwrap() + 1;
    assert!(error.contains(&format!("line {line},")), "{error}");
    expect_valid(&text.replace("leat.peer.secret =", "leat.peer.secret = \"5f0c9b7e41d2a8c3\""));
}
