//! Checks a broker's readiness through `/readyz`.

use hyper::StatusCode;

use super::http;

const RESPONSE_BYTES_MAX: usize = 4096;

/// A broker's reported readiness.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Ready,
    /// Not ready, with the reason.
    NotReady(String),
}

/// Queries a local broker.
pub(crate) fn readiness(port: u16) -> Readiness {
    match http::get(port, "/readyz", None, RESPONSE_BYTES_MAX) {
        Ok((status, body)) => parse(status, &body),
        Err(error) => Readiness::NotReady(format!("HTTP: {error}")),
    }
}

fn parse(status: StatusCode, body: &str) -> Readiness {
    if status == StatusCode::OK {
        return Readiness::Ready;
    }
    Readiness::NotReady(body.lines().next().unwrap_or("no response").to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_200_is_ready_and_other_statuses_give_a_reason() {
        assert_eq!(parse(StatusCode::OK, "ok\n"), Readiness::Ready);
        let not = |why: &str| Readiness::NotReady(why.to_owned());
        assert_eq!(parse(StatusCode::SERVICE_UNAVAILABLE, "it stops\nmore"), not("it stops"));
        assert_eq!(parse(StatusCode::SERVICE_UNAVAILABLE, ""), not("no response"));
    }
}
