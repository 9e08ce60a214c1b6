//! A client of the HTTP API that sends each request on its own connection.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;

use crate::harness::TIMEOUT;

/// The body of a response, which is null if it is empty; or its `error_code`.
pub(crate) type ApiResult = Result<Value, u64>;

#[derive(Debug, Clone)]
pub(crate) struct Api {
    address: SocketAddr,
    headers: String,
}

impl Api {
    /// `address` is a `SocketAddr` or its string.
    pub(crate) fn at(address: impl ToString) -> Api {
        Api { address: address.to_string().parse().expect("an address"), headers: "Host: localhost\r\n".to_owned() }
    }

    pub(crate) fn with_header(&self, name: &str, value: &str) -> Api {
        Api { address: self.address, headers: format!("{}{name}: {value}\r\n", self.headers) }
    }

    /// Authenticates with Basic.
    pub(crate) fn with_user(&self, user: &str, password: &str) -> Api {
        self.with_header("Authorization", &format!("Basic {}", BASE64.encode(format!("{user}:{password}"))))
    }

    /// Returns when the header of the response has arrived.
    pub(crate) fn open(&self, method: &str, path: &str, body: &str) -> Response {
        self.open_bytes(method, path, body.as_bytes())
    }

    pub(crate) fn open_bytes(&self, method: &str, path: &str, body: &[u8]) -> Response {
        let mut stream = TcpStream::connect(self.address).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let (headers, length) = (&self.headers, body.len());
        let head = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n");
        stream.write_all(&[head.as_bytes(), b"\r\n", body].concat()).expect("the broker reads");
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            assert!(reader.read_line(&mut head).expect("a response") > 0, "{method} {path}: {head}");
        }
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        Response { status, is_chunked: head.contains("transfer-encoding: chunked"), reader }
    }

    /// Returns the status and the body.
    pub(crate) fn send(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let response = self.open(method, path, body);
        (response.status, response.collect())
    }

    /// Sends `body`, unless it is null.
    pub(crate) fn call(&self, method: &str, path: &str, body: &Value) -> ApiResult {
        let (status, text) = self.send(method, path, &if body.is_null() { String::new() } else { body.to_string() });
        let json = if text.is_empty() { "null" } else { &text };
        let response: Value = serde_json::from_str(json).unwrap_or_else(|_| panic!("{method} {path}: {text}"));
        if status < 300 {
            return Ok(response);
        }
        // Shown if the test fails.
        println!("{method} {path}: {text}");
        let code = response["error_code"].as_u64().expect("an error code");
        assert!(code.to_string().starts_with(&status.to_string()) && response["message"].is_string(), "{status}");
        Err(code)
    }

    pub(crate) fn get(&self, path: &str) -> ApiResult {
        self.call("GET", path, &Value::Null)
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> ApiResult {
        self.call("POST", path, body)
    }

    pub(crate) fn delete(&self, path: &str) -> ApiResult {
        self.call("DELETE", path, &Value::Null)
    }
}

/// Iterates over the chunks of the body, until its end or that of the connection.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    is_chunked: bool,
    reader: BufReader<TcpStream>,
}

impl Iterator for Response {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        let mut text = String::new();
        if !self.is_chunked {
            return (self.reader.read_to_string(&mut text).expect("a body") > 0).then_some(text);
        }
        self.reader.read_line(&mut text).ok()?;
        let length = usize::from_str_radix(text.trim(), 16).ok().filter(|length| *length > 0)?;
        let mut chunk = vec![0; length + 2];
        self.reader.read_exact(&mut chunk).ok()?;
        chunk.truncate(length);
        Some(String::from_utf8(chunk).expect("UTF-8"))
    }
}
