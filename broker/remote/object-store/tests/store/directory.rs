//! The directory store.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::{claim, conformance, names, open_directory};

#[tokio::test]
async fn a_directory_conforms_and_leaves_nothing_behind() {
    let root = tempfile::tempdir().unwrap();
    conformance::check(&open_directory(root.path())).await;
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_missing_root_is_an_error_until_it_appears() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("unmounted");
    let store = open_directory(&root);
    for error in [
        store.put("a/b", Bytes::new()).await.unwrap_err(),
        store.get("a/b").await.unwrap_err(),
        store.size("a/b").await.unwrap_err(),
        store.list("a").await.unwrap_err(),
        store.list_prefixes("").await.unwrap_err(),
        store.delete(&claim(), vec!["a/b".to_owned()]).await.unwrap_err(),
    ] {
        assert!(!error.is_not_found() && error.to_string().contains("create or mount it"), "{error}");
    }
    fs::create_dir(&root).unwrap();
    store.put("a/b", Bytes::new()).await.unwrap();
}

#[tokio::test]
async fn a_listing_hides_unfinished_uploads_and_removes_abandoned_ones() {
    let root = tempfile::tempdir().unwrap();
    let store = open_directory(root.path());
    store.put("p/object", Bytes::new()).await.unwrap();
    let (recent, abandoned) = (root.path().join("p/.leat-upload-1"), root.path().join("p/.leat-upload-2"));
    File::create(&recent).unwrap();
    File::create(&abandoned).unwrap().set_modified(SystemTime::now() - Duration::from_secs(7200)).unwrap();
    assert_eq!(names(&store, "").await, ["p/object"]);
    assert!(recent.exists() && !abandoned.exists());
}

#[tokio::test]
async fn a_deletion_continues_after_a_failure_and_names_the_object() {
    let root = tempfile::tempdir().unwrap();
    let store = open_directory(root.path());
    store.put("directory/a", Bytes::new()).await.unwrap();
    store.put("file", Bytes::new()).await.unwrap();
    let error = store.delete(&claim(), ["missing", "directory", "file"].map(str::to_owned).to_vec()).await.unwrap_err();
    assert!(error.to_string().contains("directory: "), "{error}");
    assert_eq!(names(&store, "").await, ["directory/a"]);
}

#[tokio::test]
async fn objects_belong_to_the_owner_of_the_store() {
    let root = tempfile::tempdir().unwrap();
    // Only root can use another user's directory.
    if rustix::process::geteuid().is_root() {
        chown(root.path(), Some(65_534), Some(65_534)).unwrap();
    }
    open_directory(root.path()).put("a/b/object", Bytes::new()).await.unwrap();
    let owners = ["", "a", "a/b", "a/b/object"].map(|name| fs::metadata(root.path().join(name)).unwrap().uid());
    assert_eq!(owners, [owners[0]; 4]);
}
