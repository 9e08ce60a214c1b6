//! Explains an error response. Only the error code is taken from the body, because S3 echoes the
//! access key, the session token and the signature in it.

use bytes::Bytes;
use hyper::Response;

use super::connection::Origin;
use crate::error::Failure;

/// Returns `None` for a success and for a missing object.
pub(super) fn failure(origin: &Origin, response: &Response<Bytes>) -> Option<Failure> {
    let status = response.status();
    if status.is_success() {
        return None;
    }
    let code = error_code(response);
    let cause = format!("{origin} responded with {status}{}", code.map_or_else(String::new, |it| format!(" ({it})")));
    let remedy = match (status.as_u16(), code.unwrap_or_default()) {
        (_, "NotImplemented") | (501, _) => "the server lacks a part of the API",
        (408 | 429 | 500.., _) | (_, "RequestTimeout" | "OperationAborted" | "ExpiredToken" | "IncompleteBody") => {
            return Some(Failure::Transient(cause));
        }
        (_, "BadDigest" | "XAmzContentSHA256Mismatch" | "XAmzContentChecksumMismatch") => {
            return Some(Failure::Transient(format!("{cause}; the data was corrupted in transit")));
        }
        _ if origin.is_metadata_service() => return Some(origin.missing_credentials(status)),
        (_, "NoSuchBucket" | "ContainerNotFound") => "create the bucket, or correct the URL",
        (404, _) => return None,
        (300..=399, _) | (_, "AuthorizationHeaderMalformed") => {
            let cause = match header(response, "x-amz-bucket-region") {
                Some(region) => format!("{cause}; the bucket is in the region {region}"),
                None => cause,
            };
            return Some(Failure::Permanent(format!("{cause}; check leat.remote.region and leat.remote.endpoint")));
        }
        (_, "RequestTimeTooSkewed") => "correct this machine's clock",
        (_, "InvalidObjectState" | "BlobArchived") => {
            "the object is archived; restore it, and change the lifecycle rules"
        }
        (401, _) | (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => "check the credentials",
        (403, _) => "check the credentials, and that they allow getting, putting, listing and deleting objects",
        (416, _) => "the object was truncated or replaced",
        _ => "check the URL and the endpoint",
    };
    Some(Failure::Permanent(format!("{cause}; {remedy}")))
}

/// The response to a HEAD has no body, so Azure and MinIO also have a header.
fn error_code(response: &Response<Bytes>) -> Option<&str> {
    let in_body = || {
        let (_, rest) = std::str::from_utf8(response.body()).ok()?.split_once("<Code>")?;
        rest.split_once("</Code>").map(|(code, _)| code).filter(|code| is_identifier(code))
    };
    in_body().or_else(|| header(response, "x-ms-error-code")).or_else(|| header(response, "x-minio-error-code"))
}

fn header<'a>(response: &'a Response<Bytes>, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok().filter(|value| is_identifier(value))
}

fn is_identifier(text: &str) -> bool {
    text.len() <= 64 && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}
