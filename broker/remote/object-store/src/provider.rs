//! Builds the `object_store` client of a provider from the environment and the configuration, which
//! takes precedence.

use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use leat_config::remote::Provider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key, AwsCredential, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{CredentialProvider, RetryConfig};

use crate::bucket::BucketClient;
use crate::error::Failure;
use crate::http::Client;
use crate::redaction::Redactor;
use crate::{Error, Result, StoreConfig};

pub(crate) const CA_FILE: &str = "ca_file";
pub(crate) const PROXY_URL: &str = "proxy_url";
pub(crate) const CONTAINER_TOKEN: &str = "aws_container_authorization_token";
const METADATA_DISABLED: &str = "aws_ec2_metadata_disabled";

/// The options that Leat implements itself.
const OWN_OPTIONS: [&str; 4] = [CA_FILE, PROXY_URL, CONTAINER_TOKEN, METADATA_DISABLED];

pub(crate) fn build(
    config: &StoreConfig,
    provider: Provider,
    bucket: &str,
    http: Client,
) -> Result<Arc<dyn BucketClient>> {
    // The executor retries, so that every attempt is counted and signed anew.
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let endpoint = config.endpoint.as_deref().map(|endpoint| endpoint.trim_end_matches('/'));
    let store: object_store::Result<Arc<dyn BucketClient>> = match provider {
        Provider::S3 => {
            let builder = s3(config, endpoint)?.with_bucket_name(bucket);
            builder.with_retry(retry).with_http_connector(http).build().map(|store| Arc::new(store) as _)
        }
        Provider::Gcs => {
            let mut options = options(config, |key| matches!(key, GoogleConfigKey::Client(_)))?;
            options.extend(endpoint.map(|endpoint| (GoogleConfigKey::BaseUrl, endpoint)));
            let builder = options
                .into_iter()
                .fold(GoogleCloudStorageBuilder::from_env(), |it, (key, value)| it.with_config(key, value));
            let builder = builder.with_bucket_name(bucket);
            builder.with_retry(retry).with_http_connector(http).build().map(|store| Arc::new(store) as _)
        }
        Provider::Azure => {
            let mut options = options(config, |key| matches!(key, AzureConfigKey::Client(_)))?;
            options.extend(endpoint.map(|endpoint| (AzureConfigKey::Endpoint, endpoint)));
            let builder = options
                .into_iter()
                .fold(MicrosoftAzureBuilder::from_env(), |it, (key, value)| it.with_config(key, value));
            let builder = builder.with_container_name(bucket);
            builder.with_retry(retry).with_http_connector(http).build().map(|store| Arc::new(store) as _)
        }
    };
    store.map_err(|error| Error::Config(Redactor::new(config).redact(&error.to_string())))
}

fn s3(config: &StoreConfig, endpoint: Option<&str>) -> Result<AmazonS3Builder> {
    let options = options(config, |key| matches!(key, S3Key::Client(_) | S3Key::ImdsV1Fallback))?;
    let has_own_key = options.iter().any(|(key, _)| *key == S3Key::AccessKeyId);
    let mut builder = AmazonS3Builder::new();
    for (name, value) in crate::config::environment()
        .filter(|(name, value)| name.starts_with("aws_") && !value.is_empty() && !config.ignores_environment)
    {
        match name.parse() {
            // They belong to the environment's key.
            Ok(S3Key::Token | S3Key::SecretAccessKey) if has_own_key => {}
            Ok(key) => builder = builder.with_config(key, value),
            Err(_) => {}
        }
    }
    for (key, value) in options {
        builder = builder.with_config(if key == S3Key::Endpoint { S3Key::S3Endpoint } else { key }, value);
    }
    if let Some(endpoint) = endpoint {
        builder = builder.with_config(S3Key::S3Endpoint, endpoint);
    }
    if let Some(region) = &config.region {
        builder = builder.with_region(region);
    }
    // Every server verifies the SHA-256 of an upload, which is part of its signature. Buckets with
    // Object Lock also need it in a checksum header, which some compatible servers reject.
    let is_unset = |key| builder.get_config_value(&key).is_none();
    if [S3Key::S3Endpoint, S3Key::Endpoint, S3Key::Checksum].into_iter().all(is_unset) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    Ok(with_credential_source(builder, config))
}

/// Adds the cases of AWS's credential chain that the `object_store` crate lacks.
fn with_credential_source(builder: AmazonS3Builder, config: &StoreConfig) -> AmazonS3Builder {
    let is_set = |key| builder.get_config_value(&key).is_some();
    if is_set(S3Key::ContainerCredentialsFullUri) && !is_set(S3Key::ContainerAuthorizationTokenFile) {
        // The crate requires a file. The HTTP client replaces the empty header that results.
        return builder.with_config(S3Key::ContainerAuthorizationTokenFile, "/dev/null");
    }
    let has_source = is_set(S3Key::AccessKeyId)
        || is_set(S3Key::SecretAccessKey)
        || (is_set(S3Key::WebIdentityTokenFile) && is_set(S3Key::RoleArn))
        || is_set(S3Key::ContainerCredentialsRelativeUri)
        || is_set(S3Key::ContainerCredentialsFullUri);
    let is_disabled = config.option_or_variable(METADATA_DISABLED).is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if is_disabled && !has_source { builder.with_credentials(Arc::new(NoCredentials)) } else { builder }
}

/// Takes the place of the instance metadata service.
#[derive(Debug)]
struct NoCredentials;

#[async_trait]
impl CredentialProvider for NoCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let cause = "no credentials are configured, and AWS_EC2_METADATA_DISABLED is set; set AWS_ACCESS_KEY_ID and \
                     AWS_SECRET_ACCESS_KEY, or leat.remote.options";
        Err(object_store::Error::Generic { store: "S3", source: Box::new(Failure::Permanent(cause.to_owned())) })
    }
}

/// Parses the names of the options. Those that configure the crate's own HTTP client are rejected,
/// since they would have no effect.
fn options<K: FromStr>(config: &StoreConfig, is_http_option: fn(&K) -> bool) -> Result<Vec<(K, &str)>> {
    let mut options = Vec::new();
    for (index, (name, value)) in
        config.options.iter().enumerate().filter(|(_, (name, _))| !OWN_OPTIONS.contains(&name.as_str()))
    {
        let problem = match name.parse() {
            Ok(key) if !is_http_option(&key) => {
                options.push((key, value.as_str()));
                continue;
            }
            Ok(_) => format!("the option {name} is not supported; remove it"),
            // Not by name: in a malformed list, that can be a part of a secret.
            Err(_) => format!(
                "option {} has an unknown name; use the name of one of the provider's environment variables, such \
                 as aws_access_key_id, google_service_account or azure_storage_account_key",
                index + 1
            ),
        };
        return Err(Error::Config(problem));
    }
    Ok(options)
}
