//! Which store a restore reads, and which one the new cluster gets.

use std::path::Path;

use leat_backup::restore::cluster::Stores;
use leat_broker::Config;
use leat_object_store::{Store, StoreConfig};

use crate::commands::config::BrokerConfigSources;
use crate::terminal::error::{Error, Result};

const URL_KEY: &str = "leat.remote.url";
const ENDPOINT_KEY: &str = "leat.remote.endpoint";
const REGION_KEY: &str = "leat.remote.region";
const OPTIONS_KEY: &str = "leat.remote.options";

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct StoreOptions {
    /// The object store that has the backup. The new cluster uses it too, unless its configuration has
    /// another leat.remote.url; this one is then only read
    #[arg(long, value_name = "URL")]
    from: Option<String>,

    /// The URL of the store's server, if it is not the cloud provider's own (leat.remote.endpoint)
    #[arg(long, value_name = "URL", conflicts_with = "topic")]
    endpoint: Option<String>,

    /// The region of an S3 bucket (leat.remote.region)
    #[arg(long, conflicts_with = "topic")]
    region: Option<String>,

    /// The credentials and options for --from, if they differ from leat.remote.options
    #[arg(long, value_name = "OPTIONS", conflicts_with = "topic")]
    from_options: Option<String>,
}

impl StoreOptions {
    /// Opens the stores, and adds the settings that the new cluster takes from these options to
    /// `sources`. Two stores of one provider share the settings that only one of them has.
    pub(super) fn open(&self, sources: &mut BrokerConfigSources) -> Result<Stores> {
        let url = absolute_if_path(self.from.as_deref().unwrap_or_default());
        for (_, value) in sources.set.iter_mut().filter(|(key, _)| key == URL_KEY) {
            *value = absolute_if_path(value);
        }
        let from = vec![(URL_KEY.to_owned(), url.clone())];
        let is_set = |key: &str| sources.set.iter().any(|set| set.0 == key);
        let own = match sources.load() {
            // A configuration can be invalid only because it names no store.
            Err(_) if !is_set(URL_KEY) => sources.load_with(from.clone())?,
            own => own?,
        };
        let own_url = own.leat_remote_url.as_ref().unwrap_or(&url);
        let is_separate = own_url.trim_end_matches('/') != url.trim_end_matches('/')
            || (is_set(ENDPOINT_KEY) && self.endpoint.is_some() && self.endpoint != own.leat_remote_endpoint);
        let has_same_provider = scheme(own_url) == scheme(&url);
        if !is_separate || own.leat_remote_url.is_none() {
            sources.set.extend(from);
        }
        let mut source = own.clone();
        source.leat_remote_url = Some(url.clone());
        for (key, given, setting) in [
            (ENDPOINT_KEY, &self.endpoint, &mut source.leat_remote_endpoint),
            (REGION_KEY, &self.region, &mut source.leat_remote_region),
            (OPTIONS_KEY, &self.from_options, &mut source.leat_remote_options),
        ] {
            if !is_separate || (has_same_provider && setting.is_none() && key != OPTIONS_KEY) {
                sources.set.extend(given.clone().map(|value| (key.to_owned(), value)));
            }
            // A directory has no use for them, so they are meant for the source.
            let is_shared = has_same_provider || scheme(own_url).is_none();
            *setting = given.clone().or(setting.take().filter(|_| is_shared));
        }
        let source = open(&source)?;
        let destination = if is_separate { open(&sources.load()?)? } else { source.clone() };
        Ok(Stores { source, destination })
    }
}

fn scheme(url: &str) -> Option<&str> {
    url.split_once("://").map(|(scheme, _)| scheme)
}

/// A broker accepts only absolute paths, since it may be started from anywhere.
fn absolute_if_path(url: &str) -> String {
    let absolute = std::path::absolute(url).ok().filter(|_| !url.contains("://") && Path::new(url).is_dir());
    absolute.map_or_else(|| url.to_owned(), |path| path.display().to_string())
}

fn open(config: &Config) -> Result<Store> {
    let usage = |error: leat_object_store::Error| Error::Usage(error.to_string());
    let config = StoreConfig::from_config(config).map_err(usage)?;
    let config = config.ok_or_else(|| Error::Usage(format!("{URL_KEY} is empty")))?;
    Ok(Store::open(&config).map_err(usage)?.for_job())
}
