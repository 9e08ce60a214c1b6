//! Runs the cases of `cases/`, which the README describes.

mod expressions;
mod script;

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};

/// The case files with an extension, and their contents.
fn case_files(kind: &str) -> Vec<(PathBuf, String)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("cases");
    let all_paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<PathBuf> =
        all_paths.filter(|path| path.extension().is_some_and(|extension| extension == kind)).collect();
    paths.sort();
    paths.into_iter().map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// The cases of each kind are divided among this many tests, so that none comes near the time limit
/// of a test on a busy machine.
const SHARDS: usize = 4;

/// Runs one shard of the cases and reports all failures together. `LEAT_CASE` selects cases by a
/// substring of their names.
fn run_cases(extension: &str, shard: usize, run: impl Fn(&str, &dyn Fn(&str) -> bool) -> (usize, Vec<String>)) {
    let filter = std::env::var("LEAT_CASE").unwrap_or_default();
    let (matches, mut count, mut failures) = (Cell::new(0), 0, Vec::new());
    let is_selected = |name: &str| name.contains(&filter) && matches.replace(matches.get() + 1) % SHARDS == shard;
    for (path, text) in case_files(extension) {
        let (case_count, failed) = run(&text, &is_selected);
        count += case_count;
        let file = path.file_name().unwrap().to_string_lossy().into_owned();
        failures.extend(failed.into_iter().map(|failed| format!("{file}: {failed}")));
    }
    assert!(matches.get() > 0, "no case is named '{filter}'");
    assert!(failures.is_empty(), "{} of {count} cases failed:\n{}", failures.len(), failures.join("\n"));
}

macro_rules! shards {
    ($($name:ident = $shard:literal),*) => {
        const _: [usize; SHARDS] = [$($shard),*];
        $(mod $name {
            use super::*;

            #[test]
            fn statements_match_their_dialect() {
                // Some cases reach the limits of nesting, which assume the stack on which a broker plans.
                let thread = std::thread::Builder::new().stack_size(64 << 20);
                thread.spawn(|| run_cases("case", $shard, script::run)).unwrap().join().unwrap();
            }

            #[test]
            fn expressions_match_their_dialect() {
                run_cases("table", $shard, expressions::run);
            }
        })*
    };
}

shards!(shard_0 = 0, shard_1 = 1, shard_2 = 2, shard_3 = 3);
