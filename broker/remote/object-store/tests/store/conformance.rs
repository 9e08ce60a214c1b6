//! What every kind of store must do alike.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::future::try_join_all;
use leat_object_store::{Error, Store};

use crate::{claim, names, pattern};

/// `store` must be empty. It is closed afterwards.
pub(crate) async fn check(store: &Store) {
    reads_return_what_was_written(store).await;
    missing_objects_are_not_found(store).await;
    prefixes_match_whole_parts(store).await;
    copies_outlive_their_source(store).await;
    names_stay_below_the_root(store).await;
    writes_survive_deletions_in_their_prefix(store).await;

    store.delete(&claim(), names(store, "").await).await.unwrap();
    assert_eq!(store.list("").await.unwrap(), []);
    assert_eq!(store.list_prefixes("").await.unwrap(), [""; 0]);
    store.close(Duration::from_secs(10));
    assert_eq!(store.get("data/large").await, Err(Error::Closed));
}

async fn reads_return_what_was_written(store: &Store) {
    let (data, size) = (pattern(5_000_001), 5_000_001);
    store.put("data/large", Bytes::from("replaced")).await.unwrap();
    store.put("data/large", data.clone()).await.unwrap();
    assert!(store.get("data/large").await.unwrap() == data);
    assert_eq!(store.size("data/large").await, Ok(Some(size)));
    for range in [0..1, 7..7, 1000..1_200_000, size - 1..size] {
        let expected = data.slice(range.start as usize..range.end as usize);
        assert!(store.get_range("data/large", range).await.unwrap() == expected);
    }
    for range in [size - 1..size + 1, size..size + 1, size - 1..1 << 62] {
        let error = store.get_range("data/large", range).await.unwrap_err();
        assert!(error.to_string().contains("truncated") && !error.is_not_found(), "{error}");
    }
    let unusual = "data/a b+c%20&ü";
    store.put(unusual, Bytes::new()).await.unwrap();
    assert_eq!(store.get(unusual).await, Ok(Bytes::new()));

    let objects = store.list("data").await.unwrap();
    let listed: Vec<_> = objects.iter().map(|object| (object.name.as_str(), object.size)).collect();
    assert_eq!(listed, [(unusual, 0), ("data/large", size)]);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    assert!((now_ms - objects[0].modified_ms).abs() < 3_600_000);
}

async fn missing_objects_are_not_found(store: &Store) {
    for name in ["missing", "data", "data/large/below"] {
        assert!(store.get(name).await.unwrap_err().is_not_found(), "{name}");
        assert!(store.get_range(name, 0..1).await.unwrap_err().is_not_found(), "{name}");
        assert!(store.copy(name, "copy/of/nothing").await.unwrap_err().is_not_found(), "{name}");
        assert_eq!(store.size(name).await, Ok(None));
    }
    assert_eq!(store.list("missing").await.unwrap(), []);
    // More than one request deletes.
    let mut doomed: Vec<_> = (0..1000).map(|number| format!("missing/{number}")).collect();
    doomed.push("data/large".to_owned());
    store.delete(&claim(), doomed).await.unwrap();
    assert_eq!(store.size("data/large").await, Ok(None));
}

async fn prefixes_match_whole_parts(store: &Store) {
    for name in ["t/1/b", "t/1/a/x", "t/10/a", "t/top"] {
        store.put(name, Bytes::from("x")).await.unwrap();
    }
    assert_eq!(names(store, "t/1").await, ["t/1/a/x", "t/1/b"]);
    assert_eq!(names(store, "t/1/").await, ["t/1/a/x", "t/1/b"]);
    assert_eq!(names(store, "t/top").await, [""; 0]);
    assert_eq!(store.list_prefixes("t").await.unwrap(), ["t/1", "t/10"]);
    assert_eq!(store.list_prefixes("").await.unwrap(), ["data", "t"]);
}

async fn copies_outlive_their_source(store: &Store) {
    store.put("from/a", Bytes::from("first")).await.unwrap();
    store.copy("from/a", "to/b/a").await.unwrap();
    store.copy("from/a", "to/b/a").await.unwrap();
    store.put("from/a", Bytes::from("second")).await.unwrap();
    store.delete(&claim(), vec!["from/a".to_owned()]).await.unwrap();
    assert_eq!(store.get("to/b/a").await.unwrap(), "first");
}

async fn names_stay_below_the_root(store: &Store) {
    for name in ["", "/a", "a/", "a//b", "../a", "a/./b", "a\nb"] {
        let invalid = Err(Error::InvalidName(name.to_owned()));
        assert_eq!(store.put(name, Bytes::new()).await, invalid);
        assert_eq!(store.copy("to/b/a", name).await, invalid);
        assert_eq!(store.delete(&claim(), vec![name.to_owned()]).await, invalid);
    }
    assert_eq!(store.list("..").await, Err(Error::InvalidName("..".to_owned())));
}

async fn writes_survive_deletions_in_their_prefix(store: &Store) {
    let writers = (0..4).map(|writer| async move {
        let name = format!("busy/prefix/{writer}");
        for _ in 0..5 {
            store.put(&name, Bytes::from("x")).await?;
            store.get(&name).await?;
            store.delete(&claim(), vec![name.clone()]).await?;
        }
        Ok::<_, Error>(())
    });
    try_join_all(writers).await.unwrap();
}
