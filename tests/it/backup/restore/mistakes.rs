//! A restore that cannot be right is refused, and one that fails leaves nothing to start from.

use std::fs;

use super::{
    TIERED, assert_same, back_up, fails, file_name, fill, largest, ok, ok_with_input, only_prefix, records, settings,
    strs, wait_until_tiered,
};
use crate::harness::Process;

#[test]
fn mistakes_and_damage_are_named_and_a_repeated_restore_completes() {
    let (store, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (url, settings) = (store.path().display(), settings(store.path()));
    let restore = |name: &str, options: &str| {
        format!("restore --from {url} --data-dir {} {options}", directory.path().join(name).display())
    };
    fails("", &restore("new", ""), 4, "has no restore points");

    let original_dir = directory.path().join("original");
    let original = Process::start(&original_dir, "127.0.0.1:0", &strs(&settings));
    let bootstrap = &original.target.bootstrap();
    ok(bootstrap, &format!("topic create tiered --partitions 3 {TIERED}"));
    fill(bootstrap, "tiered");
    wait_until_tiered(&[original_dir], "tiered");
    back_up(bootstrap);
    let expected = records(bootstrap, "tiered");
    original.kill();

    let prefix = only_prefix(store.path());
    fs::create_dir_all(store.path().join("taken/topics")).unwrap();
    fs::write(store.path().join("taken/topics/object"), "x").unwrap();
    fs::create_dir(directory.path().join("notes")).unwrap();
    fs::write(directory.path().join("notes/todo.txt"), "x").unwrap();
    fails("", &restore("original", ""), 1, "already has a broker's data");
    fails("", &restore("notes", ""), 1, "todo.txt");
    let voters = "--voters 1@127.0.0.1:1,2@127.0.0.1:2";
    for (options, code, message) in [
        ("--point 20200101T000000.000Z-1", 4, "no restore point 2020"),
        ("--source other", 4, "no restore points of cluster other"),
        (&format!("--cluster-id {}", file_name(&prefix)), 1, "took the restore point"),
        ("--cluster-id taken", 1, "another cluster has it"),
        ("--cluster-id a/b", 2, "letters, digits"),
        ("--replication-factor 2", 2, "the number of brokers"),
        (&format!("{voters} --node-id 1"), 2, "needs --cluster-id"),
        (&format!("{voters} --cluster-id two"), 2, "does not list node 0"),
        ("--topic tiered", 2, "cannot be used with"),
    ] {
        fails("", &restore("new", options), code, message);
        assert!(!directory.path().join("new").exists(), "{options}");
    }

    let new = directory.path().join("new");
    let chunks = super::files(&prefix).into_keys();
    let first_chunk = chunks.into_iter().find(|path| path.extension().is_some_and(|it| it == "chunk")).unwrap();
    for object in [first_chunk, largest(&prefix, "piece")] {
        let bytes = fs::read(&object).unwrap();
        fs::remove_file(&object).unwrap();
        fails("", &restore("new", "--cluster-id second"), 1, file_name(&object));
        fs::write(&object, &bytes[1..]).unwrap();
        fails("", &restore("new", "--cluster-id second"), 1, file_name(&object));
        assert!(Process::start_error(&new, &strs(&settings)).contains("run the same `leat restore` command again"));
        fs::remove_file(&object).unwrap();
        fs::write(&object, bytes).unwrap();
    }
    ok_with_input("", &restore("new", "--cluster-id second --point latest"), "");
    fails("", &restore("again", "--cluster-id second"), 1, "already restored into another directory");
    fails(
        "",
        &restore("again", &format!("--cluster-id second {voters} --node-id 1")),
        1,
        "the same --point and --voters",
    );

    assert!(Process::start_error(&new, &[]).contains("leat.remote.url"));
    let restored = Process::start(&new, "127.0.0.1:0", &strs(&settings));
    assert_same(&records(&restored.target.bootstrap(), "tiered"), &expected);
}
