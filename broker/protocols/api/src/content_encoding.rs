//! Decompresses the body of a request.

use std::io::Read as _;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;

use crate::error::Error;

/// The same as the server's limit for a body, so that compression lets no request take more memory.
const DECODED_BYTES_MAX: u64 = 4 << 20;

/// `encoding` is the header `Content-Encoding`. A value that names no compression is ignored, since
/// some clients put a charset there.
pub(crate) fn decode(encoding: &str, body: Bytes) -> Result<Bytes, Error> {
    match encoding.trim().to_ascii_lowercase().as_str() {
        _ if body.is_empty() => Ok(body),
        "gzip" | "x-gzip" => gunzip(&body),
        name if name.contains(',') || matches!(name, "br" | "compress" | "deflate" | "snappy" | "zstd") => {
            Err(Error::new(415, format!("Content-Encoding {name} is not supported; use gzip, or no compression")))
        }
        _ => Ok(body),
    }
}

fn gunzip(body: &[u8]) -> Result<Bytes, Error> {
    let mut decoded = Vec::new();
    MultiGzDecoder::new(body).take(DECODED_BYTES_MAX + 1).read_to_end(&mut decoded).map_err(|error| {
        Error::invalid(format!("the body is not valid gzip: {error}. With curl, send it with --data-binary"))
    })?;
    if decoded.len() as u64 > DECODED_BYTES_MAX {
        let mib = DECODED_BYTES_MAX >> 20;
        return Err(Error::new(413, format!("the decompressed body exceeds {mib} MiB; split it")));
    }
    Ok(decoded.into())
}

/// Rejects a body that should be text, but is compressed.
pub(crate) fn check_uncompressed(body: &[u8]) -> Result<(), Error> {
    match body {
        [0x1f, 0x8b, ..] => Err(Error::invalid("the body is compressed; add the header Content-Encoding: gzip")),
        _ => Ok(()),
    }
}
