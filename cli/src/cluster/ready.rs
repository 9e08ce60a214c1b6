//! Checks a broker's readiness through `/readyz`.

use super::http;

const RESPONSE_BYTES_MAX: u64 = 4096;

/// A broker's reported readiness.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Ready,
    /// Not ready, with the reason.
    NotReady(String),
}

/// Queries a local broker.
pub(crate) fn readiness(port: u16) -> Readiness {
    let lines = http::get(port, "/readyz", "", RESPONSE_BYTES_MAX).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match lines {
        Ok(lines) => parse(&lines),
        Err(error) => Readiness::NotReady(format!("HTTP: {error}")),
    }
}

fn parse(response: &[String]) -> Readiness {
    let status = response.first().and_then(|line| line.split(' ').nth(1));
    if status == Some("200") {
        return Readiness::Ready;
    }
    let mut body = response.iter().skip_while(|line| !line.is_empty()).skip(1);
    Readiness::NotReady(body.next().map_or("no response", String::as_str).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_200_is_ready_and_other_statuses_give_a_reason() {
        let response = |text: &str| parse(&text.lines().map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(response("HTTP/1.0 200 OK\r\na: b\r\n\r\nok\n"), Readiness::Ready);
        let not = |why: &str| Readiness::NotReady(why.to_owned());
        assert_eq!(response("HTTP/1.0 503 Service Unavailable\r\n\r\nit stops\nmore"), not("it stops"));
        assert_eq!(response(""), not("no response"));
    }
}
