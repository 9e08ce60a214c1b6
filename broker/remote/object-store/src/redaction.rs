//! Removes credentials from the error messages of the `object_store` crate, which quote URLs and
//! configuration values.

use crate::StoreConfig;

const MESSAGE_CHARS_MAX: usize = 400;

/// Replacing a shorter value would garble messages.
const SECRET_BYTES_MIN: usize = 6;

/// Deliberately not `Debug`.
pub(crate) struct Redactor {
    secrets: Vec<String>,
}

impl Redactor {
    pub(crate) fn new(config: &StoreConfig) -> Self {
        let is_providers = |name: &str| ["aws_", "azure_", "google_"].iter().any(|prefix| name.starts_with(prefix));
        let environment = crate::config::environment().filter(|(name, _)| is_providers(name));
        let is_secret = |name: &str| ["key", "secret", "token"].iter().any(|word| name.contains(word));
        let values = config.options.iter().cloned().chain(environment);
        // A key file's JSON may be given where its path belongs.
        let secrets = values
            .filter(|(name, value)| (is_secret(name) || value.starts_with('{')) && value.len() >= SECRET_BYTES_MIN);
        Self { secrets: secrets.map(|(_, value)| value).collect() }
    }

    pub(crate) fn redact(&self, message: &str) -> String {
        let message =
            self.secrets.iter().fold(message.to_owned(), |message, secret| message.replace(secret, "[hidden]"));
        let words: Vec<String> = message.split_whitespace().map(without_url_credentials).collect();
        words.join(" ").chars().take(MESSAGE_CHARS_MAX).collect()
    }
}

/// Removes the user information and the query, where signatures and SAS tokens are.
fn without_url_credentials(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
    let rest = rest.split('?').next().unwrap_or_default();
    format!("{scheme}://{}", rest.rsplit('@').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_queries_and_user_information_are_removed() {
        let config = StoreConfig::new("az://b", None, None).and_then(|it| it.with_options("account_key=hunter22"));
        let redactor = Redactor::new(&config.expect("a configuration"));
        let message = redactor.redact("GET https://user:pw@host/b/x?sv=1&sig=abc failed: bad key hunter22");
        assert_eq!(message, "GET https://host/b/x failed: bad key [hidden]");
    }
}
