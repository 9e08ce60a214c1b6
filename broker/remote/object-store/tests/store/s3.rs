//! The S3 client against MinIO, with and without faults.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, join_all, select};
use leat_object_store::{Store, StoreConfig};
use leat_tests::object_store::{ACCESS_KEY, BUCKET, Fault, Minio, OPTIONS, Proxy};

use crate::{claim, conformance, names, pattern};

fn config(bucket_and_prefix: &str, endpoint: &str) -> StoreConfig {
    StoreConfig::new(&format!("s3://{bucket_and_prefix}"), Some(endpoint), None).unwrap().with_options(OPTIONS).unwrap()
}

fn open(prefix: &str, endpoint: &str) -> Store {
    Store::open(&config(&format!("{BUCKET}/{prefix}"), endpoint)).unwrap()
}

#[tokio::test]
#[ignore = "needs minio"]
async fn s3_conforms_and_touches_nothing_outside_its_prefix() {
    let minio = Minio::start();
    let whole_bucket = open("", &minio.endpoint());
    whole_bucket.put("leat/one2/foreign", Bytes::from("x")).await.unwrap();
    conformance::check(&open("leat/one", &minio.endpoint())).await;
    assert_eq!(names(&whole_bucket, "").await, ["leat/one2/foreign"]);

    let store = Store::open(&config("no-such-bucket", &minio.endpoint())).unwrap();
    for error in [
        store.put("a", Bytes::new()).await.unwrap_err(),
        store.get("a").await.unwrap_err(),
        store.list("").await.unwrap_err(),
        store.delete(&claim(), vec!["a".to_owned()]).await.unwrap_err(),
    ] {
        assert!(!error.is_not_found() && error.to_string().contains("create the bucket"), "{error}");
    }

    let options = format!("aws_access_key_id={ACCESS_KEY},aws_secret_access_key=wrongsecret");
    let config = config(BUCKET, &minio.endpoint()).with_options(&options).unwrap();
    let store = Store::open(&config).unwrap();
    let error = store.get("a").await.unwrap_err();
    let output = format!("{error} {error:?} {config:?} {store:?}");
    assert!(output.contains("(SignatureDoesNotMatch); check the credentials"), "{output}");
    assert!(!output.contains(ACCESS_KEY) && !output.contains("wrongsecret"), "{output}");
}

#[tokio::test]
#[ignore = "needs minio"]
async fn requests_survive_faults() {
    let minio = Minio::start();
    let proxy = Proxy::start(&minio);
    let (store, data) = (open("faults", &proxy.endpoint()), pattern(600_000));

    for fault in [Fault::Unavailable, Fault::LoseResponse, Fault::CorruptRequest] {
        proxy.fail_next(1, "PUT", fault);
    }
    store.put("a", data.clone()).await.unwrap();
    for fault in [Fault::Unavailable, Fault::LoseResponse, Fault::TruncateResponse] {
        proxy.fail_next(1, "GET", fault);
    }
    assert!(store.get("a").await.unwrap() == data);
    assert_eq!((proxy.requests("PUT"), proxy.requests("GET")), (4, 4));
    let metrics = prometheus::TextEncoder::new().encode_to_string(&store.metrics()).unwrap();
    for line in [
        "leat_object_store_request_duration_seconds_count{operation=\"put\"} 4\n",
        "leat_object_store_errors_total{operation=\"get\"} 3\n",
        "leat_object_store_bytes_total{operation=\"put\"} 600000\n",
    ] {
        assert!(metrics.contains(line), "{metrics}");
    }

    let connections = proxy.connections();
    for start in 0..10 {
        store.get_range("a", start..start + 1).await.unwrap();
    }
    assert_eq!(proxy.connections(), connections, "reads reuse their connection");

    proxy.fail("HEAD", Fault::Unavailable);
    assert!(store.size("a").await.unwrap_err().to_string().contains("503"));
    assert_eq!(proxy.requests("HEAD"), 6);

    proxy.fail("", Fault::BlackHole);
    let impatient = config(BUCKET, &proxy.endpoint()).with_timeout(Duration::from_millis(200));
    let error = Store::open(&impatient).unwrap().get("a").await.unwrap_err();
    assert!(matches!(&error, leat_object_store::Error::Request { .. }), "{error}");
    proxy.clear();

    reads_pass_uploads_that_hang(&store, &proxy).await;
}

async fn reads_pass_uploads_that_hang(store: &Store, proxy: &Proxy) {
    proxy.fail("PUT", Fault::BlackHole);
    let uploads = join_all((0..100).map(|number| store.put(&format!("hung/{number}"), Bytes::new())));
    let read = Box::pin(async {
        leat_tests::wait::wait_until_async("the uploads hang", async || proxy.requests("hung") >= 16).await;
        store.get_range("a", 1..2).await
    });
    let Either::Right((read, uploads)) = select(uploads, read).await else { panic!("the uploads have ended") };
    assert_eq!(read.unwrap(), [1].as_slice());
    assert_eq!(proxy.requests("hung"), 16, "the other uploads wait for a permit");
    // Cancelled requests release their permits.
    drop(uploads);
    proxy.clear();
    store.put("b", Bytes::new()).await.unwrap();
}
