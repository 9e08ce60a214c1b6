//! A mirror's clients: of its source, of that one's registry, and of this cluster.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use leat_admin::Caller;
use leat_client::schema_registry::SchemaRegistry;
use leat_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use leat_cluster_api::ClientProperties;
use leat_connector_api::{Dialer, Options};
use leat_metadata::record::{Mirror, MirrorState};
use leat_metadata::{Record, SealedOptions};
use leat_node::gateway::{BOOTSTRAP, Connect};
use leat_node::server::Server;
use leat_sql_runtime::{Pipelines, connectors};

use crate::error::{Error, Result};
use crate::schemas::SchemaImport;

/// An option of this name is a secret.
const SEALED_OPTION: &str = "source.properties";
const REGISTRY_PREFIX: &str = "schema.registry.";
pub(crate) const REGISTRY_URL: &str = "schema.registry.url";
const CLIENT_ID: &str = "leat-mirror";
/// Below the timeout of a command, which then shows the cause.
const TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) struct Link {
    pub(crate) pipelines: Arc<Pipelines>,
    pub(crate) name: String,
    pub(crate) source: Admin,
    pub(crate) target: Admin,
    pub(crate) schemas: Option<SchemaImport>,
    pub(crate) source_cluster_id: String,
}

impl Link {
    pub(crate) async fn open(pipelines: &Arc<Pipelines>, mirror: &Mirror) -> Result<Link> {
        Link::with_properties(pipelines, mirror, &unseal(pipelines, mirror).await?).await
    }

    /// Fails if the source is not the mirror's cluster.
    pub(crate) async fn with_properties(
        pipelines: &Arc<Pipelines>,
        mirror: &Mirror,
        properties: &ClientProperties,
    ) -> Result<Link> {
        let (server, dialer) = (&pipelines.server, Dialer::new(&pipelines.server.config()));
        for address in mirror.source.split(',') {
            let (host, port) = split_address(address.trim()).map_err(Error::new)?;
            // The client would report only its timeout. Other servers may stand in for one whose name is gone.
            if let Err(error) = dialer.check(host, port).await
                && !error.to_string().starts_with("cannot resolve")
            {
                return Err(Error::new(error));
            }
        }
        let mut config = Admin::builder().client_id(CLIENT_ID).request_timeout(TIMEOUT).default_api_timeout(TIMEOUT);
        let mut registry = SchemaRegistry::builder().request_timeout(TIMEOUT).connector(connector(&dialer));
        for (key, value) in &properties.0 {
            if key.ends_with(".location") || key.ends_with("endpoint.url") || key.ends_with("proxy.url") {
                return Err(Error::new(format!(
                    "a mirror cannot have the property {key}; give certificates as PEM text"
                )));
            }
            match key.starts_with(REGISTRY_PREFIX) {
                true => registry = registry.set(key, value).map_err(Error::new)?,
                false => config = config.set(key, value).map_err(Error::new)?,
            }
        }
        let registry =
            properties.0.contains_key(REGISTRY_URL).then(|| registry.build()).transpose().map_err(Error::new)?;
        let source =
            config.bootstrap(&mirror.source).connector(connector(&dialer)).build().await.map_err(Error::of_source)?;
        let mut link = Link {
            pipelines: pipelines.clone(),
            name: mirror.name.clone(),
            source,
            target: target(server).await?,
            schemas: registry.map(SchemaImport::new),
            source_cluster_id: mirror.source_cluster_id.clone(),
        };
        link.source_cluster_id = link.check_cluster().await?;
        Ok(link)
    }

    /// Returns the id of the source.
    pub(crate) async fn check_cluster(&self) -> Result<String> {
        let id =
            self.source.describe_cluster().await.map_err(Error::of_source)?.cluster_id.unwrap_or_default().to_string();
        if id == self.server().cluster_id {
            return Err(Error::new("the source is this cluster"));
        }
        if !self.source_cluster_id.is_empty() && id != self.source_cluster_id {
            let expected = &self.source_cluster_id;
            return Err(Error::new(format!("the source is the cluster {id}, and no longer {expected}")));
        }
        Ok(id)
    }

    pub(crate) fn server(&self) -> &Server {
        &self.pipelines.server
    }

    pub(crate) fn mirror(&self) -> Result<Arc<Mirror>> {
        require(self.server(), &self.name)
    }

    pub(crate) async fn source_offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        isolation: IsolationLevel,
    ) -> Result<HashMap<TopicPartition, i64>> {
        list_offsets(&self.source, partitions, spec, isolation).await.map_err(Error::of_source)
    }
}

/// A client of this cluster, which acts as the broker.
pub(crate) async fn target(server: &Arc<Server>) -> Result<Admin> {
    let config = Admin::builder().bootstrap(BOOTSTRAP).connector(server.connect_as(Caller::internal()));
    config
        .client_id(CLIENT_ID)
        .request_timeout(TIMEOUT)
        .default_api_timeout(TIMEOUT)
        .build()
        .await
        .map_err(Error::of_target)
}

pub(crate) async fn target_ends(target: &Admin, partitions: &[TopicPartition]) -> Result<HashMap<TopicPartition, i64>> {
    list_offsets(target, partitions, OffsetSpec::Latest, IsolationLevel::ReadUncommitted)
        .await
        .map_err(Error::of_target)
}

/// Omits the partitions without such an offset.
async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Result<HashMap<TopicPartition, i64>, leat_client::Error> {
    let specs = Vec::from_iter(partitions.iter().map(|partition| (partition.clone(), spec)));
    let listed = if specs.is_empty() { Vec::new() } else { admin.list_offsets(&specs, isolation).await? };
    Ok(listed.into_iter().filter_map(|it| Some((it.partition, it.offset?))).collect())
}

/// The allow list also applies to the addresses that the source advertises.
fn connector(dialer: &Dialer) -> Connect {
    let dialer = dialer.clone();
    Arc::new(move |address| {
        let (dialer, address) = (dialer.clone(), address.to_owned());
        Box::pin(async move {
            let (host, port) = split_address(&address)?;
            dialer.connect_tcp(host, port).await.map_err(io::Error::other)
        })
    })
}

fn split_address(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parts.ok_or_else(|| io::Error::other(format!("the address '{address}' is not HOST:PORT")))
}

pub(crate) async fn seal(pipelines: &Pipelines, properties: &ClientProperties) -> Result<SealedOptions> {
    let text = serde_json::to_string(properties).map_err(Error::new)?;
    let option = (!properties.0.is_empty()).then(|| (SEALED_OPTION.to_owned(), text));
    connectors::seal(pipelines, &Options(BTreeMap::from_iter(option))).await.map_err(Error::new)
}

pub(crate) async fn unseal(pipelines: &Pipelines, mirror: &Mirror) -> Result<ClientProperties> {
    let options = connectors::unseal(pipelines, &mirror.properties).await.map_err(|error| match error {
        leat_connector_api::Error::Fatal(_) => Error::new(format!(
            "its properties cannot be decrypted, as after a restore; set them again with `leat mirror alter {} \
             --source-config FILE`",
            mirror.name
        )),
        transient => Error::new(transient),
    })?;
    serde_json::from_str(options.0.get(SEALED_OPTION).map_or("{}", String::as_str)).map_err(Error::new)
}

pub(crate) fn require(server: &Server, name: &str) -> Result<Arc<Mirror>> {
    let missing = || Error::new(format!("there is no mirror '{name}'; `leat mirror describe` lists them"));
    server.image().mirror(name).cloned().ok_or_else(missing)
}

pub(crate) fn metadata_term(server: &Server) -> u64 {
    u64::try_from(server.metadata.leader_epoch()).unwrap_or(0)
}

/// Whether the cluster was restored or copied since the mirror last ran. The original may have promoted its topics.
pub(crate) fn is_inherited(server: &Server, mirror: &Mirror) -> bool {
    mirror.state() != MirrorState::Promoted
        && (mirror.is_inherited || leat_replica::is_rollback(mirror.term, metadata_term(server)))
}

/// Commits all records or none.
pub(crate) async fn commit(server: &Server, records: Vec<Record>) -> Result<()> {
    if records.is_empty() {
        return Ok(());
    }
    let records = records.into_iter().map(|record| Record { is_atomic: true, ..record });
    server.commit_records(records.collect()).await?.into_iter().try_for_each(|outcome| Ok(outcome.map(drop)?))
}
