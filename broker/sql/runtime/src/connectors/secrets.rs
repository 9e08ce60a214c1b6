//! Encrypts the secrets among options (docs/internals/disk.md, "Secrets of connectors"). Each is encrypted
//! separately, so that one can be replaced without the key of the others.

use std::collections::BTreeMap;

use leat_connector_api::{Error, Options, Result};
use leat_metadata::SealedOptions;
use leat_metadata::record::SealedSecret;
use leat_planner::sql::is_secret;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};

use super::keys::{self, CONFIGURED_ID};
use crate::Pipelines;

/// Encrypts the options that are secrets.
pub async fn seal(pipelines: &Pipelines, options: &Options) -> Result<SealedOptions> {
    let (secrets, plain): (BTreeMap<String, String>, _) =
        options.0.clone().into_iter().partition(|(name, value)| is_secret(name, value));
    let mut sealed = SealedOptions { plain, secrets: BTreeMap::new() };
    if secrets.is_empty() {
        return Ok(sealed);
    }
    let (key_id, key) = match configured_key(pipelines) {
        Some(key) => (CONFIGURED_ID, key),
        None => keys::durable(pipelines).await.map(|(id, key)| (id, key.to_vec()))?,
    };
    for (name, value) in secrets {
        let salt = keys::random_bytes()?.to_vec();
        let ciphertext = encrypt(&key, &salt, &name, value);
        let ciphertext =
            ciphertext.ok_or_else(|| Error::Fatal(format!("the option '{name}' is too long to encrypt")))?;
        sealed.secrets.insert(name, SealedSecret { key_id, salt, ciphertext });
    }
    Ok(sealed)
}

/// The error names every secret that must be set again.
pub async fn unseal(pipelines: &Pipelines, sealed: &SealedOptions) -> Result<Options> {
    let (mut options, mut lost, mut cause) = (sealed.plain.clone(), Vec::new(), "");
    for (name, secret) in &sealed.secrets {
        let (key, failure) = match secret.key_id {
            CONFIGURED_ID => {
                (configured_key(pipelines), "this broker lacks the leat.connector.secret.key that was used")
            }
            id => (keys::find(pipelines, id).await?.map(Vec::from), "no broker has the key, which restore points omit"),
        };
        if let Some(value) = key.and_then(|key| decrypt(&key, &secret.salt, name, secret.ciphertext.clone())) {
            options.insert(name.clone(), value);
        } else {
            lost.push(format!("'{name}'"));
            cause = failure;
        }
    }
    if lost.is_empty() {
        return Ok(Options(options));
    }
    let lost = lost.join(", ");
    Err(Error::Fatal(format!(
        "secrets cannot be decrypted, because {cause}; set {lost} again with ALTER CONNECTION or ALTER TABLE"
    )))
}

fn configured_key(pipelines: &Pipelines) -> Option<Vec<u8>> {
    pipelines.server.config().leat_connector_secret_key.clone().map(String::into_bytes)
}

/// A salt is used once, so the nonce can be constant.
fn derive(key: &[u8], salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
    let (extracted, info) = (Salt::new(HKDF_SHA256, salt).extract(key), [b"leat connector secret".as_slice()]);
    let derived = UnboundKey::from(extracted.expand(&info, &AES_256_GCM).ok()?);
    Some((LessSafeKey::new(derived), Nonce::assume_unique_for_key([0; NONCE_LEN])))
}

fn encrypt(key: &[u8], salt: &[u8], name: &str, value: String) -> Option<Vec<u8>> {
    let ((key, nonce), mut bytes) = (derive(key, salt)?, value.into_bytes());
    key.seal_in_place_append_tag(nonce, Aad::from(name), &mut bytes).ok()?;
    Some(bytes)
}

fn decrypt(key: &[u8], salt: &[u8], name: &str, mut bytes: Vec<u8>) -> Option<String> {
    let (key, nonce) = derive(key, salt)?;
    String::from_utf8(key.open_in_place(nonce, Aad::from(name), &mut bytes).ok()?.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_has_the_documented_bytes_and_needs_its_key_and_name() {
        let bytes = encrypt(b"key", b"salt", "password", "abc".to_owned()).unwrap();
        assert_eq!(bytes, [93, 209, 101, 129, 166, 246, 86, 106, 133, 238, 192, 133, 44, 41, 137, 106, 217, 34, 19]);
        assert_eq!(decrypt(b"key", b"salt", "password", bytes.clone()).as_deref(), Some("abc"));
        assert_eq!(decrypt(b"other", b"salt", "password", bytes.clone()), None);
        assert_eq!(decrypt(b"key", b"salt", "url", bytes), None);
        assert_eq!(decrypt(b"key", b"salt", "password", Vec::new()), None);
    }
}
