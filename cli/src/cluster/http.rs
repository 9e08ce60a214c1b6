//! A minimal HTTP client for local brokers.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

/// A broker that does not respond within this time is busy or hung.
const LOCAL_HTTP_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the response lines, including the headers, up to `bytes_max` bytes. `auth_header` may be
/// empty.
pub(super) fn get(port: u16, path: &str, auth_header: &str, bytes_max: u64) -> std::io::Result<Lines<impl BufRead>> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, LOCAL_HTTP_TIMEOUT)?;
    stream.set_read_timeout(Some(LOCAL_HTTP_TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n{auth_header}\r\n").as_bytes())?;
    Ok(BufReader::new(stream.take(bytes_max)).lines())
}
