//! The archived data directories of earlier releases, in `tests/released/<release>/`.
//!
//! ```text
//! alone.tar.gz      the data directory of one broker that was stopped
//! three.tar.gz      the directories of three brokers killed under load: node-1, node-2, node-3
//! level3.tar.gz     the data directory of a broker with what feature levels 2 and 3 add, if the release has them
//! level4.tar.gz     the data directory and the object store of a killed broker with what level 4 adds
//! level5.tar.gz     the same for level 5
//! connectors.tar.xz a killed broker and its PostgreSQL: see leat_tools/connectors/released.py
//! alone.txt ...     what that release read from them, follow-up statements, and their results
//! formats.txt       the formats that it reads
//! plans.txt         the stored plans of the graphs in level4.tar.gz; level5-plans.txt likewise
//! hashes.txt        what they emit and save for seeded input: see tests/sql/tests/released_graphs
//! cases/            the results of the SQL cases, with corrections.txt: see tests/sql/README.md
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::formats::{entries, file_name, stored_plans};

/// Separators between a transcript's initial contents, statements and results.
const STATEMENTS_SEPARATOR: &str = "== then";
const RESULTS_SEPARATOR: &str = "== results";

const FORMATS_FILE: &str = "formats.txt";

/// What a release read from its own directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Transcript {
    pub(super) contents: Vec<String>,
    pub(super) statements: String,
    pub(super) results: Vec<String>,
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released")
}

/// All archives, as `release/name`.
pub(super) fn all() -> BTreeSet<String> {
    let releases = entries(&directory()).into_iter().filter(|entry| entry.is_dir());
    let name =
        |file: PathBuf| Some(format!("{}/{}", file_name(file.parent()?), file_name(&file).strip_suffix(".tar.gz")?));
    releases.flat_map(|release| entries(&release)).filter_map(name).collect()
}

pub(super) fn file(release: &str, name: &str) -> PathBuf {
    directory().join(release).join(name)
}

/// The contents of `plans.txt` for a data directory: the name, version and JSON of each plan.
pub(super) fn plan_lines(data: &Path) -> String {
    let line =
        |(name, plan): (String, Vec<u8>)| format!("{name} {} {}\n", plan[0], String::from_utf8_lossy(&plan[1..]));
    stored_plans(data).into_iter().map(line).collect()
}

/// Unpacks an archive of a release into a temporary directory.
pub(crate) fn unpack(release: &str, name: &str) -> TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    let archive = directory().join(release).join(name).with_extension("tar.gz");
    let file = fs::File::open(archive).expect("an archive");
    tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(copy.path()).expect("a valid archive");
    copy
}

/// The formats that a release reads, as [`formats`](super::formats) names them.
pub(super) fn formats(release: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(directory().join(release).join(FORMATS_FILE)).expect("its formats");
    text.lines().map(str::to_owned).collect()
}

/// Records the formats that a release wrote. Formats that it only reads are added by hand.
pub(super) fn add_formats(release: &str, used: &BTreeSet<String>) {
    let recorded_formats =
        if directory().join(release).join(FORMATS_FILE).exists() { formats(release) } else { BTreeSet::new() };
    let lines: String = recorded_formats.union(used).map(|format| format!("{format}\n")).collect();
    fs::write(directory().join(release).join(FORMATS_FILE), lines).expect("its formats");
}

/// Archives data directories, without owner names, file times or the 64 MiB of reserved space.
pub(super) fn pack(data: &[PathBuf], release: &str, name: &str) {
    let release = directory().join(release);
    fs::create_dir_all(&release).expect("a directory");
    let mut command = Command::new("tar");
    command.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mode=u=rwX,go=rX", "--mtime=@0"]);
    command
        .args(["--exclude=reserve", "--use-compress-program=gzip -9n", "-cf"])
        .arg(release.join(name).with_extension("tar.gz"));
    for directory in data {
        let (parent, name) = (directory.parent().expect("a parent"), directory.file_name().expect("a name"));
        command.arg("-C").arg(parent).arg(name);
    }
    assert!(command.status().expect("tar").success(), "{command:?}");
}

impl Transcript {
    pub(super) fn of(release: &str, name: &str) -> Transcript {
        let path = directory().join(release).join(name).with_extension("txt");
        let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let (contents, rest) = text.split_once(&format!("{STATEMENTS_SEPARATOR}\n")).expect("statements");
        let (statements, results) = rest.split_once(&format!("{RESULTS_SEPARATOR}\n")).expect("results");
        let lines = |text: &str| text.lines().map(str::to_owned).collect();
        Transcript { contents: lines(contents), statements: statements.to_owned(), results: lines(results) }
    }

    pub(super) fn save(&self, release: &str, name: &str) {
        let (contents, results) = (self.contents.join("\n"), self.results.join("\n"));
        let text = format!(
            "{contents}\n{STATEMENTS_SEPARATOR}\n{}\n{RESULTS_SEPARATOR}\n{results}\n",
            self.statements.trim_end()
        );
        fs::write(directory().join(release).join(name).with_extension("txt"), text).expect("a transcript");
    }
}
