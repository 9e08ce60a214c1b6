//! Session tokens: the `Authorization` header of a login, encrypted together with an expiry time.
//!
//! A token grants nothing by itself. The credentials in it are verified again at each request, so
//! whatever revokes the credentials also revokes the token. The cluster stores only logouts.
//!
//! ```text
//!   token     = base64url(nonce[12] | ChaCha20-Poly1305(plaintext) | tag[16])
//!   plaintext = expiry (i64, big-endian, epoch milliseconds) | header | spaces
//! ```

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use hyper::header::HeaderValue;
use leat_api::{Error, SessionId, SessionToken, TokenIssuer};
use leat_node::clock::now_ms;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom as _, SystemRandom};
use zeroize::Zeroizing;

use crate::limits::HEADER_BYTES_MAX;

/// A working day, with margin.
const LIFETIME_MS: i64 = 12 * 60 * 60 * 1000;
/// Any user could test guesses of the secret against a token, so a short secret is not used.
const SECRET_CHARS_MIN: usize = 16;
/// The plaintext is padded to a multiple of this, which hides the length of a password.
const PADDING_BYTES: usize = 128;
/// Leaves room for Base64 and for a browser's other headers.
const CREDENTIALS_BYTES_MAX: usize = HEADER_BYTES_MAX / 8 * 5;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("the session has expired; log in again")]
    Expired,
    #[error("the session token is invalid, or from another broker, or older than this broker's start; log in again")]
    Invalid,
}

#[derive(Debug)]
pub(crate) struct TokenKey(LessSafeKey);

impl TokenKey {
    /// Brokers of one cluster that have the same peer secret get the same key. Without a secret,
    /// the key is random.
    pub(crate) fn new(peer_secret: Option<&str>, cluster_id: &str) -> io::Result<TokenKey> {
        let random = Zeroizing::new(random::<32>()?);
        let secret = peer_secret.filter(|secret| secret.chars().count() >= SECRET_CHARS_MIN);
        let key = Salt::new(HKDF_SHA256, cluster_id.as_bytes()).extract(secret.map_or(&random[..], str::as_bytes));
        let key = key.expand(&[b"leat http session token 1"], &CHACHA20_POLY1305).expect("the key is short enough");
        Ok(TokenKey(LessSafeKey::new(key.into())))
    }

    fn seal(&self, credentials: &[u8], expires_at: i64) -> io::Result<String> {
        let nonce = random::<NONCE_LEN>()?;
        let length = (size_of::<i64>() + credentials.len()).next_multiple_of(PADDING_BYTES);
        let mut data = Vec::with_capacity(length + CHACHA20_POLY1305.tag_len());
        data.extend(expires_at.to_be_bytes().iter().chain(credentials));
        data.resize(length, b' ');
        let sealed = self.0.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut data);
        sealed.expect("a header is far below the cipher's limit");
        Ok(BASE64.encode([&nonce[..], &data].concat()))
    }

    /// Returns the `Authorization` header from which `token` was created, and its id.
    pub(crate) fn open(&self, token: &str, now_ms: i64) -> Result<(HeaderValue, SessionId), TokenError> {
        let mut bytes = Zeroizing::new(BASE64.decode(token).map_err(|_| TokenError::Invalid)?);
        let (nonce, data) = bytes.split_first_chunk_mut().ok_or(TokenError::Invalid)?;
        let plaintext = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), data);
        let plaintext = plaintext.map_err(|_| TokenError::Invalid)?;
        let (expires_at, credentials) = plaintext.split_first_chunk().ok_or(TokenError::Invalid)?;
        let id = SessionId { nonce: *nonce, expires_at: i64::from_be_bytes(*expires_at) };
        if id.expires_at <= now_ms {
            return Err(TokenError::Expired);
        }
        Ok((HeaderValue::from_bytes(credentials.trim_ascii_end()).map_err(|_| TokenError::Invalid)?, id))
    }
}

/// Issues a token for the credentials of one request.
#[derive(Debug)]
pub(crate) struct Issuer {
    key: Arc<TokenKey>,
    credentials: HeaderValue,
}

impl Issuer {
    /// `credentials` must be the header that has authenticated the request.
    pub(crate) fn new(key: Arc<TokenKey>, mut credentials: HeaderValue) -> Issuer {
        credentials.set_sensitive(true);
        Issuer { key, credentials }
    }
}

impl TokenIssuer for Issuer {
    fn issue(&self) -> Result<SessionToken, Error> {
        if self.credentials.len() > CREDENTIALS_BYTES_MAX {
            let message = format!("the credentials exceed {CREDENTIALS_BYTES_MAX} bytes; send them with each request");
            return Err(Error::invalid(message));
        }
        let expires_at = now_ms().saturating_add(LIFETIME_MS);
        let token = self.key.seal(self.credentials.as_bytes(), expires_at);
        Ok(SessionToken { token: token.map_err(|error| Error::new(500, error.to_string()))?, expires_at })
    }
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system provides no random numbers"))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: Option<&str> = Some("0123456789abcdef");

    #[test]
    fn a_token_opens_only_unchanged_and_before_it_expires() {
        let key = TokenKey::new(None, "a").unwrap();
        let token = key.seal(b"Basic YTpi", 1000).unwrap();
        assert_eq!(key.open(&token, 999).unwrap().0, "Basic YTpi");
        assert_eq!(key.open(&token, 1000), Err(TokenError::Expired));
        assert_ne!(key.seal(b"Basic YTpi", 1000).unwrap(), token);
        assert_eq!(key.seal(b"Basic YTpiYmJiYmJiYmJi", 1000).unwrap().len(), token.len());
        let bytes = BASE64.decode(&token).unwrap();
        for index in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            assert_eq!(key.open(&BASE64.encode(changed), 0), Err(TokenError::Invalid));
            assert_eq!(key.open(&token[..index], 0), Err(TokenError::Invalid));
        }
    }

    #[test]
    fn only_brokers_of_one_cluster_with_a_long_secret_share_tokens() {
        let shares = |secret, other_secret, other_cluster| {
            let token = TokenKey::new(secret, "a").unwrap().seal(b"Bearer x", 1).unwrap();
            TokenKey::new(other_secret, other_cluster).unwrap().open(&token, 0).is_ok()
        };
        assert!(shares(SECRET, SECRET, "a"));
        assert!(!shares(SECRET, SECRET, "b"));
        assert!(!shares(SECRET, Some("0123456789abcdeg"), "a"));
        assert!(!shares(Some("short"), Some("short"), "a"));
        assert!(!shares(None, None, "a"));
    }
}
