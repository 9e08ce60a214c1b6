//! The address of the web console, as commands print it.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// The console's URL for a browser on this machine. Browsers refuse the unspecified address.
pub(crate) fn console_url(mut address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    format!("http://{address}/ui/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unspecified_address_becomes_loopback() {
        let urls = ["0.0.0.0:1", "[::]:2", "10.0.0.1:3"].map(|address| console_url(address.parse().unwrap()));
        assert_eq!(urls, ["http://127.0.0.1:1/ui/", "http://[::1]:2/ui/", "http://10.0.0.1:3/ui/"]);
    }
}
