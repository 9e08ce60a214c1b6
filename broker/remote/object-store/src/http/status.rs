//! Explains an error response. Only the error code is taken from the body, because S3 echoes the
//! access key, the session token and the signature in it.

use bytes::Bytes;
use hyper::{Method, Response, Uri};
use leat_http_client::Origin;

use super::connection::missing_credentials;
use crate::error::Failure;

/// The error codes of S3 and STS that ask for a retry, whatever their status.
pub(crate) const UNAVAILABLE_CODES: [&str; 11] = [
    "IDPCommunicationError",
    "InternalError",
    "OperationAborted",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
    "TooManyRequests",
];

/// The requests whose responses are judged differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    Head,
    ListObjectsV2,
    Other,
}

impl RequestKind {
    pub(super) fn of(method: &Method, uri: &Uri) -> Self {
        match *method {
            Method::HEAD => Self::Head,
            _ if uri.query().is_some_and(|query| query.split('&').any(|it| it == "list-type=2")) => Self::ListObjectsV2,
            _ => Self::Other,
        }
    }
}

/// The `object_store` crate reads any XML as a complete listing, and a sweep would then delete what
/// the missing objects refer to.
fn is_listing(body: &[u8]) -> bool {
    let text = String::from_utf8_lossy(body);
    text.contains("<ListBucketResult")
        && (!text.contains("<IsTruncated>true<") || text.contains("<NextContinuationToken>"))
}

/// Returns `None` for a success and for a missing object.
pub(super) fn failure(origin: &Origin, kind: RequestKind, response: &Response<Bytes>) -> Option<Failure> {
    let status = response.status();
    if status.is_success() {
        let is_valid = kind != RequestKind::ListObjectsV2 || is_listing(response.body());
        return (!is_valid)
            .then(|| Failure::Transient(format!("{origin} sent no ListObjectsV2 result; check the endpoint")));
    }
    let code = error_code(response);
    let cause = format!("{origin} responded with {status}{}", code.map_or_else(String::new, |it| format!(" ({it})")));
    let remedy = match (status.as_u16(), code.unwrap_or_default()) {
        (_, "NotImplemented") | (501, _) => "the server lacks a part of the API",
        (412, _) | (409, "BlobAlreadyExists") => return Some(Failure::Exists),
        (409, "ConditionalRequestConflict") | (408 | 429 | 500.., _) => return Some(Failure::Unavailable(cause)),
        // Also with a prefix or a suffix, as in `KMS.ThrottlingException`.
        (_, code) if UNAVAILABLE_CODES.iter().any(|it| code.contains(it)) => return Some(Failure::Unavailable(cause)),
        (_, "ExpiredToken" | "IncompleteBody") => return Some(Failure::Transient(cause)),
        (_, "BadDigest" | "XAmzContentSHA256Mismatch" | "XAmzContentChecksumMismatch") => {
            return Some(Failure::Transient(format!("{cause}; the data was corrupted in transit")));
        }
        _ if origin.is_metadata_service() => return Some(missing_credentials(origin, status)),
        (_, "NoSuchBucket" | "ContainerNotFound") => "create the bucket, or correct the URL",
        // A 404 without such a code may come from a proxy, and says nothing about the object.
        (404, "NoSuchKey" | "BlobNotFound" | "CannotVerifyCopySource") => return None,
        (404, _) if kind == RequestKind::Head => return None,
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
        (407, _) => "check the user and the password in the option proxy_url",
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
    text.len() <= 64 && text.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxys_response_is_neither_a_missing_object_nor_a_listing() {
        let origin = Origin::of(&Uri::from_static("http://127.0.0.1:1/bucket")).unwrap();
        let fails = |kind, status: u16, body: &'static str| {
            failure(&origin, kind, &Response::builder().status(status).body(Bytes::from(body)).unwrap()).is_some()
        };
        assert!(
            fails(RequestKind::Other, 404, "no route") && !fails(RequestKind::Other, 404, "<Code>NoSuchKey</Code>")
        );
        let list = RequestKind::of(&Method::GET, &Uri::from_static("/bucket?list-type=2&prefix=a"));
        assert!(fails(list, 200, "<html/>") && fails(list, 200, "<ListBucketResult><IsTruncated>true</IsTruncated>"));
        assert!(!fails(list, 200, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"));
    }
}
