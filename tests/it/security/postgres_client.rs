//! The start of a connection to the PostgreSQL port: TLS, the startup packet and authentication.

use std::io::{Read, Write};
use std::net::TcpStream;

use leat_security::authority::IssuedCertificate;
use leat_security::rustls::pki_types::ServerName;
use leat_security::rustls::{ClientConnection, StreamOwned};
use leat_security::scram::{self, Mechanism};
use leat_security::tls::Settings;

use super::SecuredBroker;
use crate::harness::{Broker, TIMEOUT};

pub(super) const VERSION_3: u32 = 3 << 16;
pub(super) const CANCEL_REQUEST: u32 = 80_877_102;
pub(super) const TLS_REQUEST: u32 = 80_877_103;
pub(super) const GSS_REQUEST: u32 = 80_877_104;

pub(super) trait Stream: Read + Write {}
impl<S: Read + Write> Stream for S {}

pub(super) struct Handshake {
    pub(super) stream: Box<dyn Stream>,
    /// The process id and the secret.
    pub(super) cancel_key: Vec<u8>,
}

/// A message without a tag.
pub(super) fn packet(code: u32, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 8).to_be_bytes()[..], &code.to_be_bytes(), body].concat()
}

impl Handshake {
    pub(super) fn plain(broker: &Broker) -> Handshake {
        let stream = TcpStream::connect(broker.postgres_addresses()[0]).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        Handshake { stream: Box::new(stream), cancel_key: Vec::new() }
    }

    pub(super) fn encrypted(secured: &SecuredBroker, identity: Option<&IssuedCertificate>) -> Handshake {
        let mut handshake = Handshake::plain(&secured.broker);
        assert_eq!(handshake.request(TLS_REQUEST), b'S');
        handshake.start_tls(secured, identity)
    }

    pub(super) fn start_tls(self, secured: &SecuredBroker, identity: Option<&IssuedCertificate>) -> Handshake {
        let find = |key: &str| match key {
            "ssl.truststore.certificates" => Some(secured.ca.certificate().to_owned()),
            "ssl.keystore.key" => identity.map(|it| it.key.as_str().to_owned()),
            "ssl.keystore.certificate.chain" => identity.map(|it| it.certificate.clone()),
            _ => None,
        };
        let config = Settings::new(find).and_then(|settings| settings.load()?.client()).expect("a configuration");
        let tls = ClientConnection::new(config, ServerName::try_from("localhost").expect("a name")).expect("a client");
        Handshake { stream: Box::new(StreamOwned::new(tls, self.stream)), cancel_key: Vec::new() }
    }

    /// Requests encryption, and returns the response.
    pub(super) fn request(&mut self, code: u32) -> u8 {
        self.write(&packet(code, &[]));
        let mut response = [0];
        self.stream.read_exact(&mut response).expect("a response");
        response[0]
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).and_then(|()| self.stream.flush()).expect("a write");
    }

    pub(super) fn send(&mut self, tag: u8, body: &[u8]) {
        self.write(&[&[tag][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat());
    }

    pub(super) fn receive(&mut self) -> (u8, Vec<u8>) {
        let mut header = [0; 5];
        self.stream.read_exact(&mut header).expect("a message");
        let [tag, length @ ..] = header;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.stream.read_exact(&mut body).expect("a body");
        (tag, body)
    }

    /// Skips messages up to one with this tag, and returns its body.
    pub(super) fn skip_to(&mut self, tag: u8) -> Vec<u8> {
        std::iter::repeat_with(|| self.receive()).find(|message| message.0 == tag).expect("no end").1
    }

    /// The SQLSTATE of the next error.
    pub(super) fn error(&mut self) -> String {
        sql_state(&self.skip_to(b'E'))
    }

    /// Returns the method that the broker has chosen, and either the session's user or a SQLSTATE.
    pub(super) fn log_in(&mut self, user: &str, password: &str) -> String {
        self.write(&packet(VERSION_3, format!("user\0{user}\0\0").as_bytes()));
        // Only the name in the startup packet may count.
        let mut scram = scram::Client::new(Mechanism::Sha256, "admin", password, "nonce".to_owned());
        let mut method = "none";
        loop {
            let (tag, body) = self.receive();
            match (tag, &body[..]) {
                (b'R', [0, 0, 0, 3]) => {
                    method = "password";
                    self.send(b'p', format!("{password}\0").as_bytes());
                }
                (b'R', [0, 0, 0, 10, ..]) => {
                    method = "scram";
                    let first = scram.first();
                    self.send(b'p', &[&b"SCRAM-SHA-256\0"[..], &(first.len() as u32).to_be_bytes(), &first].concat());
                }
                (b'R', [0, 0, 0, 11, challenge @ ..]) => self.send(b'p', &scram.respond(challenge).expect("a proof")),
                (b'R', [0, 0, 0, 12, signature @ ..]) => scram.finish(signature).expect("the broker's signature"),
                (b'K', key) => self.cancel_key = key.to_vec(),
                (b'E', fields) => return format!("{method} {}", sql_state(fields)),
                (b'Z', _) => return format!("{method} as {}", self.value("SELECT current_user")),
                _ => {}
            }
        }
    }

    /// The only value of a query.
    pub(super) fn value(&mut self, query: &str) -> String {
        self.send(b'Q', format!("{query}\0").as_bytes());
        let (tag, description) = self.receive();
        assert_eq!(tag, b'T', "{}", String::from_utf8_lossy(&description));
        let row = self.skip_to(b'D');
        self.skip_to(b'Z');
        String::from_utf8_lossy(&row[6..]).into_owned()
    }
}

fn sql_state(fields: &[u8]) -> String {
    String::from_utf8_lossy(fields).split('\0').find_map(|field| field.strip_prefix('C')).expect("a code").to_owned()
}
