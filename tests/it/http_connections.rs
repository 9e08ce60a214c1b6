//! The HTTP server's connections and limits: keep-alive, errors as JSON, and health checks under
//! load.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use crate::harness::{EXPIRY_MS, Partition, TIMEOUT, Target, batch, create_topic, skip_unless_leat};
use crate::http::{get, start_with_http};

/// A connection that is used for several requests.
pub(crate) struct HttpConnection(BufReader<TcpStream>);

#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    /// In lowercase.
    head: String,
    pub(crate) body: String,
}

impl HttpConnection {
    pub(crate) fn open(address: SocketAddr) -> HttpConnection {
        let stream = TcpStream::connect(address).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        HttpConnection(BufReader::new(stream))
    }

    /// `line` is the method and the path. Each of `headers` ends with CRLF.
    pub(crate) fn request(&mut self, line: &str, headers: &str, body: &str) -> HttpResponse {
        let length = body.len();
        self.send(&format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {length}\r\n\r\n{body}"));
        self.receive()
    }

    fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).expect("the broker reads");
    }

    fn receive(&mut self) -> HttpResponse {
        let head = self.receive_head();
        let mut body = String::new();
        match head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
            Some(length) => body = self.receive_text(length.parse().expect("a length")),
            None if head.starts_with("http/1.1 204") => {}
            None => loop {
                let length = usize::from_str_radix(self.receive_line().trim(), 16).expect("a chunk");
                body += &self.receive_text(length + 2)[..length];
                if length == 0 {
                    break;
                }
            },
        }
        HttpResponse { status: head[9..12].parse().expect("a status"), head, body }
    }

    fn receive_head(&mut self) -> String {
        std::iter::repeat_with(|| self.receive_line())
            .take_while(|line| line != "\r\n")
            .collect::<String>()
            .to_lowercase()
    }

    fn receive_line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.0.read_line(&mut line).expect("a response"), 0, "the connection is closed");
        line
    }

    fn receive_text(&mut self, length: usize) -> String {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).expect("a body");
        String::from_utf8(bytes).expect("UTF-8")
    }

    /// Waits until the broker closes the connection, or sends something.
    fn is_closed(&mut self) -> bool {
        self.0.read(&mut [0]).map_or_else(|error| error.kind() == ErrorKind::ConnectionReset, |length| length == 0)
    }
}

impl HttpResponse {
    #[track_caller]
    pub(crate) fn assert_json_error(&self, status: u16) {
        let error: Value = serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{self:?}"));
        assert!(self.status == status && error["error_code"] == status && error["message"].is_string(), "{self:?}");
        assert!(self.head.lines().any(|line| line.starts_with("content-type:") && line.ends_with("json")), "{self:?}");
    }
}

#[test]
fn one_connection_serves_every_route_and_reports_errors_as_json() {
    if skip_unless_leat("one_connection_serves_every_route_and_reports_errors_as_json") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    let mut connection = HttpConnection::open(http);
    for line in ["GET /healthz", "GET /metrics", "GET /schemas/types", "GET //schemas/types/?a=b", "GET /readyz"] {
        assert_eq!(connection.request(line, "", "").status, 200, "{line}");
    }
    assert!(connection.request("POST /v1/sql", "", "SHOW TOPICS;").body.contains("columns"));
    connection.request("GET /no/such/path", "", "").assert_json_error(404);
    for (line, allow) in
        [("GET /v1/sql", "allow: post"), ("PUT /healthz", "allow: get"), ("PUT /schemas/types", "allow: get")]
    {
        let response = connection.request(line, "", "");
        response.assert_json_error(405);
        assert!(response.head.contains(allow), "{response:?}");
    }
    // SQL's errors are plain text, unless the client accepts only JSON.
    let json_body = "Content-Type: application/json\r\n";
    let response = connection.request("POST /v1/sql", json_body, "{");
    assert!(response.status == 400 && response.body.starts_with("invalid request body"), "{response:?}");
    connection.request("POST /v1/sql", &format!("{json_body}Accept: application/json\r\n"), "{").assert_json_error(400);
    // Pipelined requests.
    connection.send("GET /healthz HTTP/1.1\r\n\r\nGET /nothing HTTP/1.1\r\n\r\n");
    assert_eq!([connection.receive().status, connection.receive().status], [200, 404]);

    // A client that sends its whole body before it reads gets the error, not a reset.
    let oversized = "x".repeat((4 << 20) + 1);
    let response = connection.request("GET /schemas/types", "", &oversized);
    response.assert_json_error(413);
    assert!(response.head.contains("connection: close") && connection.is_closed(), "{response:?}");
    assert_eq!(HttpConnection::open(http).request("POST /v1/sql", "", &oversized).status, 400);
    let mut chunked = HttpConnection::open(http);
    let head = "GET /schemas/types HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    chunked.send(&format!("{head}{:x}\r\n{oversized}\r\n0\r\n\r\n", oversized.len()));
    chunked.receive().assert_json_error(413);
}

#[test]
fn an_idle_connection_is_closed() {
    if skip_unless_leat("an_idle_connection_is_closed") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[("connections.max.idle.ms", &EXPIRY_MS.to_string())]);
    let mut connection = HttpConnection::open(http);
    assert_eq!(connection.request("GET /healthz", "", "").status, 200);
    assert!(connection.is_closed());
}

#[test]
fn health_checks_are_served_beside_idle_connections_and_streaming_queries() {
    if skip_unless_leat("health_checks_are_served_beside_idle_connections_and_streaming_queries") {
        return;
    }
    // The broker raises the file limit of this process, which has both ends of each connection.
    let (broker, http, _directory) = start_with_http(&[]);
    create_topic(&mut Target::of(&broker).connect(), "t", 1, &[]);
    let start_query = || {
        let mut connection = HttpConnection::open(http);
        connection.send("POST /v1/sql HTTP/1.1\r\nContent-Length: 7\r\n\r\nPRINT t");
        connection.receive_head().starts_with("http/1.1 200").then_some(connection)
    };
    let mut queries: Vec<_> = std::iter::from_fn(start_query).collect();
    // More connections than the server keeps. They would be idle for ten minutes.
    let open_idle = |_| {
        let mut connection = HttpConnection::open(http);
        assert_eq!(connection.request("GET /readyz", "", "").status, 200);
        connection
    };
    let mut idle: Vec<_> = (0..1_030).map(open_idle).collect();
    assert_eq!([get(http, "/healthz").0, get(http, "/metrics").0], [200, 200]);
    assert!(idle[0].is_closed(), "the oldest idle connection is evicted");
    let newest = idle.last_mut().expect("a connection");
    assert_eq!(newest.request("GET /schemas/types", "", "").status, 200);

    // The queries are older still, but not evicted.
    let mut partition = Partition { topic: "t".to_owned(), connection: Target::of(&broker).connect() };
    partition.append(batch(&["still streaming"]));
    while !queries[0].receive_line().contains("still streaming") {}

    // The header timeout applies to later requests too.
    newest.send("GET /healthz HTTP/1.1\r\nHost:");
    assert!(newest.is_closed());
}

#[test]
fn control_statements_are_served_beside_unfinished_requests() {
    if skip_unless_leat("control_statements_are_served_beside_unfinished_requests") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    for paths in [["/v1/sql", "/v1/sql"], ["/v1/topics", "/subjects/s/versions"]] {
        let start_request = |index: usize| {
            let (mut connection, path, length) = (HttpConnection::open(http), paths[index % 2], [7, 70_000][index % 2]);
            connection.send(&format!("POST {path} HTTP/1.1\r\nContent-Length: {length}\r\n\r\n"));
            connection
        };
        let _unfinished: Vec<_> = (0..600).map(start_request).collect();
        let response = HttpConnection::open(http).request("POST /v1/sql", "", "SHOW PIPELINES;");
        assert!(response.status == 200 && response.body.contains("columns"), "{response:?}");
    }
}

#[test]
fn a_client_without_headers_gets_deferred_notices_at_the_end_of_its_query() {
    if skip_unless_leat("a_client_without_headers_gets_deferred_notices_at_the_end_of_its_query") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    let script = "CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=1);
        CREATE STREAM copied AS SELECT * FROM s; PAUSE copied; SET 'wait' = '0 ms'; SELECT COUNT(*) FROM copied;";
    let response = HttpConnection::open(http).request("POST /v1/sql", "", script);
    assert!(response.body.contains("Results may be missing"), "{response:?}");
}
