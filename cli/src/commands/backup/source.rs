//! Where restore points are read: through a running cluster, or directly from its bucket.

use leat_client::Admin;
use leat_object_store::{Store, StoreConfig};

use crate::session::Connection;
use crate::terminal::error::{Error, Result};

#[derive(Debug, clap::Args)]
pub(super) struct SourceArgs {
    /// Read this store instead of asking a cluster: the brokers' leat.remote.url. Credentials come
    /// from the provider's environment variables
    #[arg(long, value_name = "URL")]
    from: Option<String>,

    /// The URL of the store's server, if it is not the cloud provider's own
    #[arg(long, value_name = "URL", requires = "from")]
    endpoint: Option<String>,

    /// The region of an S3 bucket
    #[arg(long, requires = "from")]
    region: Option<String>,

    /// The store's options, such as proxy_url, written as in leat.remote.options
    #[arg(long, value_name = "OPTIONS", requires = "from")]
    from_options: Option<String>,

    /// The id of the cluster, if the store has restore points of several
    #[arg(long = "source", value_name = "ID", allow_hyphen_values = true, requires = "from")]
    cluster_id: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

pub(super) enum Source {
    Cluster(Admin),
    /// With the ids of the selected clusters.
    Bucket(Store, Vec<String>),
}

impl SourceArgs {
    pub(super) async fn open(self) -> Result<Source> {
        self.open_with(Store::clone).await
    }

    /// As [`Self::open`], with requests that wait for the end of an outage.
    pub(super) async fn open_for_job(self) -> Result<Source> {
        self.open_with(Store::for_job).await
    }

    async fn open_with(self, client: fn(&Store) -> Store) -> Result<Source> {
        let Some(url) = &self.from else { return Ok(Source::Cluster(self.connection.admin().await?)) };
        let config = StoreConfig::new(url, self.endpoint.as_deref(), self.region.as_deref());
        let config = config.and_then(|config| config.with_options(self.from_options.as_deref().unwrap_or_default()));
        let store = config.and_then(|config| Store::open(&config)).map_err(|error| Error::Usage(error.to_string()))?;
        let store = client(&store);
        let clusters = match self.cluster_id {
            Some(cluster_id) => vec![cluster_id],
            None => leat_backup::clusters(&store).await.map_err(convert)?,
        };
        Ok(Source::Bucket(store, clusters))
    }
}

/// The only cluster among `clusters`.
pub(super) fn single<'a>(store: &Store, clusters: &'a [String]) -> Result<&'a str> {
    match clusters {
        [cluster_id] => Ok(cluster_id),
        [] => Err(Error::NotFound(format!("{} has no restore points", store.url()))),
        _ => Err(Error::Usage(format!(
            "{} has restore points of several clusters: {}. Select one with --source",
            store.url(),
            clusters.join(", ")
        ))),
    }
}

pub(super) fn convert(error: leat_backup::Error) -> Error {
    match error {
        leat_backup::Error::UnknownPoint { .. } | leat_backup::Error::NoPoints => Error::NotFound(error.to_string()),
        _ => Error::Failed(error.to_string()),
    }
}
