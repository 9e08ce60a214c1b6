//! Checks that the sources, pages and headings that the documentation refers to exist, and that
//! only its part on compatibility has the history of releases.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::architecture::sources;

/// Directories with pages outside the manual.
const DIRECTORIES: [&str; 6] = ["", "bench", "cli/data", "tests/compat", "tests/batch", "tests/engines"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path())
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|kind| kind == "md")
}

/// Also those of its subdirectories.
pub(crate) fn pages_in(directory: &Path) -> Vec<PathBuf> {
    let found = entries(directory).flat_map(|path| if path.is_dir() { pages_in(&path) } else { vec![path] });
    Vec::from_iter(found.filter(|path| is_page(path)).collect::<BTreeSet<_>>())
}

fn pages() -> Vec<PathBuf> {
    let others = DIRECTORIES.iter().flat_map(|directory| entries(&root().join(directory)));
    others.filter(|path| is_page(path)).chain(pages_in(&root().join("docs"))).collect()
}

/// A page without its code blocks, which contain neither links nor headings.
fn prose(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// The anchors of a page's headings, as GitHub generates them.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter_map(|line| Some(line.strip_prefix('#')?.trim_start_matches('#').trim()));
    let anchor = |heading: &str| {
        let allowed = heading.chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char));
        allowed.collect::<String>().to_lowercase().replace(' ', "-")
    };
    headings.map(anchor).collect()
}

/// Whether a file exists, and has the heading after its `#`.
fn exists(link: &str, resolve: impl Fn(&str) -> PathBuf) -> bool {
    match link.split_once('#') {
        Some((file, anchor)) => fs::read_to_string(resolve(file)).is_ok_and(|it| anchors(&prose(&it)).contains(anchor)),
        None => resolve(link).exists(),
    }
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut links, mut broken) = (0, Vec::new());
    for path in pages() {
        let page = prose(&fs::read_to_string(&path).unwrap());
        for link in page.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            links += 1;
            if !exists(link, |file| if file.is_empty() { path.clone() } else { path.with_file_name(file) }) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "no such file or heading: {broken:#?}");
    assert!(links > 50, "{links} links");
}

fn all_sources() -> Vec<PathBuf> {
    let crates = entries(&root()).filter(|path| path.is_dir() && !path.ends_with("target"));
    crates.flat_map(|directory| sources(&directory)).collect()
}

/// Errors, help texts and comments.
#[test]
fn every_page_that_a_source_names_exists() {
    let (mut names, mut broken) = (0, Vec::new());
    for path in all_sources() {
        let text = fs::read_to_string(&path).unwrap();
        let words = text.split(|char: char| !char.is_ascii_alphanumeric() && !"/._-#".contains(char));
        for name in words.filter(|word| word.starts_with("docs/") && word.contains(".md")) {
            names += 1;
            if !exists(name.trim_end_matches('.'), |file| root().join(file)) {
                broken.push(format!("{}: {name}", path.display()));
            }
        }
    }
    assert!(broken.is_empty() && names > 50, "{names} names, of which these do not exist: {broken:#?}");
}

#[test]
fn only_the_part_on_compatibility_names_releases() {
    const HISTORY: [&str; 4] = ["feature level", "rules version", "linear engine", "earlier release"];
    const GENERATED: [&str; 2] = ["configuration.md", "protocol.md"];
    let parts = ["start", "guides", "reference"].iter().flat_map(|part| pages_in(&root().join("docs").join(part)));
    let mut mentions = Vec::new();
    for path in parts.filter(|path| !GENERATED.iter().any(|it| path.ends_with(it))) {
        let page = prose(&fs::read_to_string(&path).unwrap()).to_lowercase();
        let text = Vec::from_iter(page.split_whitespace()).join(" ");
        let releases = (1..=4).flat_map(|it| [format!("leat 0.{it}"), format!("release 0.{it}"), format!(" 0.{it}.0")]);
        let found = HISTORY.map(str::to_owned).into_iter().chain(releases).filter(|it| text.contains(it));
        mentions.extend(found.map(|it| format!("{}: {it}", path.display())));
    }
    assert!(mentions.is_empty(), "{mentions:#?}");
}

#[test]
fn every_source_that_a_page_names_exists() {
    let sources = all_sources();
    let mut references = 0;
    for path in pages() {
        let page = prose(&fs::read_to_string(&path).unwrap());
        let quoted = page.split('`').skip(1).step_by(2);
        for file in quoted.filter(|word| word.contains('/') && word.ends_with(".rs") && !word.contains("NAME")) {
            references += 1;
            assert!(sources.iter().any(|source| source.ends_with(file)), "{} names {file}", path.display());
        }
    }
    assert!(references > 30, "{references} names");
}
