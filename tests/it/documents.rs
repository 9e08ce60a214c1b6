//! Checks that the sources, pages and headings that the documentation refers to exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::architecture::sources;

/// Directories with user-facing pages.
const DIRECTORIES: [&str; 11] = [
    "",
    "docs",
    "docs/internals",
    "docs/sql",
    "docs/connectors",
    "bench",
    "docs/examples",
    "cli/data",
    "tests/compat",
    "tests/batch",
    "tests/engines",
];

fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let files = DIRECTORIES.iter().flat_map(|directory| fs::read_dir(root.join(directory)).unwrap());
    let pages = files.map(|file| file.unwrap().path()).filter(|path| path.extension().is_some_and(|kind| kind == "md"));
    pages.collect()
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

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut links = 0;
    for path in pages() {
        let page = prose(&fs::read_to_string(&path).unwrap());
        for link in page.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            links += 1;
            let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            assert!(target.exists(), "{} links to {link}, which does not exist", path.display());
            if let Some(anchor) = anchor {
                let headings = anchors(&prose(&fs::read_to_string(&target).unwrap()));
                assert!(headings.contains(anchor), "{} links to {link}: no such heading", path.display());
            }
        }
    }
    assert!(links > 50, "{links} links");
}

#[test]
fn every_source_that_a_page_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let directories = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().path());
    let crates = directories.filter(|path| path.is_dir() && !path.ends_with("target"));
    let sources: Vec<PathBuf> = crates.flat_map(|directory| sources(&directory)).collect();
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
