//! A broker removes, renames and overwrites only files that Leat wrote. Everything else in or
//! around its directory stays untouched.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use leat_protocol::ErrorCode;

use crate::harness::{
    Partition, Process, Target, batch, create_topic, delete_topic, leat_command, log_of, skip_unless_leat, start,
};

/// An entry of a directory tree: a directory (possibly empty), a file with its contents, or a link
/// with its target.
#[derive(Debug, PartialEq, Eq)]
enum TreeEntry {
    Directory,
    File(Vec<u8>),
    Link(PathBuf),
}

fn read_tree(directory: &Path) -> BTreeMap<PathBuf, TreeEntry> {
    let mut all = BTreeMap::new();
    let mut directories = vec![directory.to_owned()];
    while let Some(next) = directories.pop() {
        for entry in fs::read_dir(&next).into_iter().flatten() {
            let path = entry.expect("an entry").path();
            let node = fs::symlink_metadata(&path).and_then(|metadata| {
                Ok(match metadata.file_type() {
                    kind if kind.is_symlink() => TreeEntry::Link(fs::read_link(&path)?),
                    kind if kind.is_dir() => TreeEntry::Directory,
                    _ => TreeEntry::File(fs::read(&path)?),
                })
            });
            let node = match node {
                Ok(node) => node,
                // A running broker may have removed one of its own files.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => panic!("{}: {error}", path.display()),
            };
            if node == TreeEntry::Directory {
                directories.push(path.clone());
            }
            all.insert(path, node);
        }
    }
    all
}

/// Asserts that no entry of `before` was removed or changed.
#[track_caller]
fn assert_unchanged(directory: &Path, before: &BTreeMap<PathBuf, TreeEntry>) {
    let now = read_tree(directory);
    for (path, expected) in before {
        assert_eq!(now.get(path), Some(expected), "{}", path.display());
    }
}

fn write(directory: &Path, name: impl AsRef<OsStr>, content: &[u8]) {
    let path = directory.join(name.as_ref());
    fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
    fs::write(path, content).expect("a file");
}

/// Creates files of users and other programs, some with names that look like Leat's.
fn create_foreign_files(directory: &Path) {
    for (name, content) in [
        ("Documents/thesis-1/draft.txt", &b"chapter one"[..]),
        ("orders-1.bak/00000000000000000000.log", b"an operator's copy"),
        ("notes.new", b"to do"),
        ("photos.deleted/beach.jpg", b"\xff\xd8"),
        ("2024-0.deleted/invoice.pdf", b"%PDF"),
        ("garden-1.2.seed/tomatoes", b"sow in March"),
        ("garden-2.seeded/tomatoes", b"done"),
        ("garden-2/plan", b"peas beside carrots"),
        ("cat-3.1.stray", b"found near the mill"),
        // Files of Apache Kafka, which names its segments the same way.
        ("report-2/00000000000000000000.log", &[0; 100]),
        ("report-2/00000000000000000000.index", b""),
        ("report-2/leader-epoch-checkpoint", b"0\n0\n"),
        ("model-1/checkpoint", b"model_checkpoint_path: \"model.ckpt\""),
        ("journal-7/checkpoint.new", b"half written"),
        (".ssh/id", b"secret"),
        (".config-1/settings", b"dark"),
        ("lost+found/#12", b"?"),
    ] {
        write(directory, name, content);
    }
    write(directory, OsStr::from_bytes(b"caf\xe9-1/menu"), b"soup");
    fs::create_dir(directory.join("empty-1")).expect("a directory");
    symlink("Documents", directory.join("papers-1")).expect("a link");
}

#[test]
fn a_directory_with_other_content_is_rejected_and_nothing_in_it_changes() {
    if skip_unless_leat("a_directory_with_other_content_is_rejected_and_nothing_in_it_changes") {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    create_foreign_files(home.path());
    let before = read_tree(home.path());
    let message = Process::start_error(home.path(), &[]);
    assert!(message.contains("holds files that Leat did not write: 2024-0.deleted, "), "{message}");
    assert!(message.contains("--data-dir"), "the remedy: {message}");
    assert_eq!(read_tree(home.path()), before);

    let lookalikes: [(&str, &[u8]); 8] = [
        ("lock", b"4711\n"),
        ("meta", b"key: value"),
        ("cluster", b"LEATHER"),
        ("boot.new", b"trousers"),
        ("strays", b"cats"),
        ("orders-0/00000000000000000000.log", b""),
        ("00000000000000000000.log", b"LEATMETA"),
        ("empty-0/", b""),
    ];
    for (name, content) in lookalikes {
        let directory = tempfile::tempdir().expect("a directory");
        match name.strip_suffix('/') {
            Some(name) => fs::create_dir(directory.path().join(name)).expect("a directory"),
            None => write(directory.path(), name, content),
        }
        let before = read_tree(directory.path());
        let rejected = start(directory.path(), &[]).map(|_| ()).expect_err(name);
        assert!(rejected.contains(name.split('/').next().expect("a name")), "{rejected}");
        assert_eq!(read_tree(directory.path()), before, "{name}");
    }
}

#[test]
fn hidden_files_are_ignored_and_preserved() {
    if skip_unless_leat("hidden_files_are_ignored_and_preserved") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    for name in [".ssh/id", ".bashrc", "lost+found/#12", ".new", ".config-1/00000000000000000000.log"] {
        write(directory.path(), name, b"mine");
    }
    let before = read_tree(directory.path());
    for _ in 0..2 {
        let broker = start(directory.path(), &[]).expect("a broker");
        let mut partition = Partition::with_configs(&Target::of(&broker), "hidden", &[]);
        partition.append(batch(&["a"]));
        assert_eq!(delete_topic(&mut partition.connection, &partition.topic), ErrorCode::NONE);
        broker.stop();
        assert_unchanged(directory.path(), &before);
    }
}

/// Foreign files are added to an existing data directory: next to the partitions, inside them, and
/// at the paths of future partitions.
#[test]
fn foreign_files_in_a_brokers_directory_stay_whatever_it_does() {
    if skip_unless_leat("foreign_files_in_a_brokers_directory_stay_whatever_it_does") {
        return;
    }
    let parent = tempfile::tempdir().expect("a directory");
    let data = parent.path().join("data");
    let small_segment_settings = ["log.segment.bytes=1024", "log.retention.check.interval.ms=50"];
    let process = Process::start(&data, "127.0.0.1:0", &small_segment_settings);
    let mut retained = Partition::with_configs(&process.target, "kept", &[]);
    let mut deleted = Partition::with_configs(&process.target, "deleted", &[]);
    let mut trimmed = Partition::with_configs(&process.target, "trimmed", &[("retention.ms", "1")]);
    for partition in [&mut retained, &mut deleted, &mut trimmed] {
        partition.append(batch(&["a"]));
    }
    process.kill();
    // This includes any temporary file that the kill has left.
    let written_by_leat = read_tree(&data);
    create_foreign_files(&data);
    for partition in [&retained, &deleted, &trimmed] {
        write(&data, format!("{}-0/README", partition.topic), b"do not touch");
        write(&data, format!("{}-0/notes.new", partition.topic), b"mine");
        write(&data, format!("{}-0/old/00000000000000000000.log", partition.topic), b"mine");
    }
    // A copy that an operator made by hand.
    fs::create_dir(data.join("copy-0")).expect("a directory");
    for entry in fs::read_dir(data.join(format!("{}-0", retained.topic))).expect("a directory") {
        let entry = entry.expect("an entry");
        if entry.file_type().expect("its kind").is_file() {
            fs::copy(entry.path(), data.join("copy-0").join(entry.file_name())).expect("a copy");
        }
    }
    let mut before = read_tree(&data);
    before.retain(|path, _| !written_by_leat.contains_key(path));
    assert!(before.len() > 40, "{before:?}");

    let process = Process::start(&data, "127.0.0.1:0", &small_segment_settings);
    let log = log_of(&data);
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("contains files that Leat did not write")).collect();
    assert_eq!(warnings.len(), 1, "{log}");
    for name in ["Documents", "orders-1.bak", "notes.new", "photos.deleted", "garden-2.seeded", "copy-0", "caf"] {
        assert!(warnings[0].contains(name), "{name}: {}", warnings[0]);
    }
    assert_eq!(log.matches("quarantin").count(), 0, "{log}");
    let (mut retained, mut deleted) = (retained.reconnect(&process.target), deleted.reconnect(&process.target));
    assert_eq!(retained.read(0), [(0, "a".to_owned())]);
    assert_eq!(delete_topic(&mut deleted.connection, &deleted.topic), ErrorCode::NONE);
    let mut trimmed = trimmed.reconnect(&process.target);
    for number in 0..20 {
        trimmed.append(batch(&[&"x".repeat(600 + number)]));
    }
    // A partition whose directory holds another program's segments is not writable. One whose
    // directory only holds notes is.
    let mut connection = process.target.connect();
    let rejected = ErrorCode::KAFKA_STORAGE_ERROR;
    for (topic, index, expected) in [("report", 2, rejected), ("model", 1, rejected), ("garden", 2, ErrorCode::NONE)] {
        create_topic(&mut connection, topic, 3, &[]);
        let mut partition = Partition { topic: topic.to_owned(), connection: process.target.connect() };
        let mut request = partition.produce_request(-1, batch(&["b"]));
        request.topic_data[0].partition_data[0].index = index;
        let response = partition.connection.call(9, &request).responses.remove(0).partition_responses.remove(0);
        assert_eq!(response.error_code, expected, "{topic}: {:?}", response.error_message);
    }
    assert_unchanged(&data, &before);
    process.kill();
    for _ in 0..2 {
        assert!(Process::start(&data, "127.0.0.1:0", &small_segment_settings).terminate().0.success());
        assert_unchanged(&data, &before);
    }
}

#[test]
fn cluster_is_not_created_among_foreign_files() {
    if skip_unless_leat("cluster_is_not_created_among_foreign_files") {
        return;
    }
    for name in ["notes.txt", "cluster.new", "node-1/diary", "node-1.log", "cluster.lock"] {
        let directory = tempfile::tempdir().expect("a directory");
        write(directory.path(), name, b"mine");
        let before = read_tree(directory.path());
        let up = leat_command().args(["cluster", "up", "--nodes", "1", "--dir"]).arg(directory.path()).output();
        let up = up.expect("the leat binary");
        let message = String::from_utf8_lossy(&up.stderr);
        assert!(!up.status.success() && message.contains(name.split('/').next().expect("a name")), "{message}");
        assert_eq!(read_tree(directory.path()), before, "{name}");
    }
}

/// The ownership checks are in one module, so no other code may remove or rename files.
#[test]
fn only_one_module_removes_and_renames_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let sources = ["broker", "cli"].iter().flat_map(|top| crate::architecture::sources(&root.join(top)));
    let mut violations = Vec::new();
    for path in sources {
        let name = path.strip_prefix(&root).expect("a path below").to_string_lossy().into_owned();
        let is_allowed =
            name.starts_with("broker/core/storage/src/ownership/") || name.starts_with("broker/core/storage/src/fs/");
        // Its files are objects, which callers delete by the same rules as in a bucket.
        let is_object_store = name == "broker/remote/object-store/src/directory.rs";
        if is_allowed || is_object_store || !name.contains("/src/") || name.ends_with("tests.rs") {
            continue;
        }
        let text = fs::read_to_string(&path).expect("a source");
        let code = text.split("#[cfg(test)]\nmod tests {").next().expect("a beginning");
        for (number, line) in (1..).zip(code.lines()) {
            if ["remove_file(", "remove_dir", "fs.rename(", "fs::rename("].iter().any(|call| line.contains(call)) {
                violations.push(format!("{name}:{number}: {}", line.trim()));
            }
        }
    }
    assert!(
        violations.is_empty(),
        "only broker/core/storage/src/ownership may remove or rename files:\n{}",
        violations.join("\n")
    );
}
