//! Requests through a mock proxy on loopback.

use hyper::Request;
use leat_http_client::{Connection, Origin, Proxy, Route};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

fn route(url: &str, proxy: &Proxy) -> Route {
    Route::new(Origin::of(&url.parse().unwrap()).unwrap(), Some(proxy))
}

/// Answers one request with each status, and returns their heads.
async fn mock(statuses: &'static [u16]) -> (Proxy, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = Proxy::parse(&format!("http://a:b@{}", listener.local_addr().unwrap()), None).unwrap();
    let task = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut heads = Vec::new();
        for status in statuses {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(char::from(stream.read_u8().await.unwrap()));
            }
            heads.push(head);
            stream.write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes()).await.unwrap();
        }
        heads
    });
    (proxy, task)
}

async fn get(route: &Route) {
    let mut connection = Connection::handshake(route.connect().await.unwrap(), Some(route)).await.unwrap();
    let request = Request::get("/a?b").header("host", "server.invalid").body(String::new()).unwrap();
    assert_eq!(connection.send(request).await.unwrap().status(), 204);
}

#[tokio::test]
async fn a_forwarded_request_has_an_absolute_uri_and_the_credentials() {
    let (proxy, heads) = mock(&[204]).await;
    get(&route("http://server.invalid", &proxy)).await;
    let head = heads.await.unwrap().remove(0);
    assert!(head.starts_with("GET http://server.invalid:80/a?b ") && head.contains("Basic YTpi"), "{head}");
    assert!(!format!("{proxy:?}").contains("YTpi"));
}

#[tokio::test]
async fn the_credentials_of_the_proxy_do_not_enter_a_tunnel() {
    let (proxy, heads) = mock(&[200, 204]).await;
    get(&route("https://server.invalid", &proxy)).await;
    let heads = heads.await.unwrap();
    assert!(heads[0].starts_with("CONNECT server.invalid:443 ") && heads[0].contains("Basic YTpi"), "{heads:?}");
    assert_eq!(heads[1], "GET /a?b HTTP/1.1\r\nhost: server.invalid\r\n\r\n");
}

#[tokio::test]
async fn the_password_in_a_uri_is_not_sent() {
    let (proxy, heads) = mock(&[204]).await;
    let route = route("http://server.invalid", &proxy);
    let mut connection = Connection::handshake(route.connect().await.unwrap(), Some(&route)).await.unwrap();
    connection.send(Request::get("http://ann:secret@server.invalid/a").body(String::new()).unwrap()).await.unwrap();
    let head = heads.await.unwrap().remove(0);
    assert!(head.starts_with("GET http://server.invalid/a ") && !head.contains("secret"), "{head}");
}

#[tokio::test]
async fn a_refused_tunnel_reports_the_status() {
    let (proxy, _heads) = mock(&[407]).await;
    let error = route("https://server.invalid", &proxy).connect().await.unwrap_err();
    assert_eq!(error.to_string(), "it refused the tunnel with status 407");
}

#[test]
fn loopback_is_not_proxied() {
    let proxy = Proxy::parse("http://127.0.0.1:3128", None).unwrap();
    for url in ["http://LOCALHOST", "https://127.0.0.2", "http://[::1]:1", "http://0.0.0.0"] {
        assert!(!route(url, &proxy).is_proxied(), "{url}");
    }
}

#[test]
fn malformed_urls_are_rejected() {
    for url in ["proxy:1", "https://proxy", "http://", "http://:1", "http://proxy:99999", "http://%z@proxy"] {
        assert!(Proxy::parse(url, None).is_err(), "{url}");
    }
}
