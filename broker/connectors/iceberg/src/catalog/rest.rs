//! A table in a REST catalog, and the store that the catalog names.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use hyper::StatusCode;
use leat_connector_api::{Context, Dialer, Error, Options, Result};
use leat_object_store::StoreConfig;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::Catalog;
use super::session::{Session, addresses, origin};
use crate::format::metadata::{MAIN, Metadata, Update};
use crate::settings::Settings;
use crate::storage::{Storage, s3_bucket};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A catalog may vend new credentials with each response. They last for at least 15 minutes.
const CREDENTIALS_AGE_MAX: Duration = Duration::from_secs(300);

type Properties = BTreeMap<String, String>;

pub(super) struct Rest<'a> {
    session: Session<'a>,
    dialer: &'a Dialer,
    options: &'a Options,
    /// The path of the namespaces, with the catalog's prefix.
    namespaces: String,
    namespace: Vec<String>,
    table: String,
    /// As the catalog has given them for all tables, and for this one.
    defaults: Properties,
    vended: Properties,
    warehouse: Option<Storage>,
    /// With the properties and the time at which it was opened.
    storage: Option<(Storage, Properties, Instant)>,
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn properties(json: &Json) -> impl Iterator<Item = (String, String)> {
    json.as_object().into_iter().flatten().filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
}

impl<'a> Rest<'a> {
    pub(super) async fn connect(
        cx: Context<'a>,
        options: &'a Options,
        settings: &Settings,
        warehouse: Option<Storage>,
    ) -> Result<Rest<'a>> {
        let namespace = Vec::from_iter(settings.database.split('.').map(str::to_owned));
        if namespace.iter().chain([&settings.table]).any(|it| it.trim_matches('.').is_empty()) {
            return Err(Error::fatal("'catalog-table' and each level of 'catalog-database' need a name"));
        }
        for (host, port) in addresses(options)? {
            cx.dialer.check(&host, port).await?;
        }
        let mut session = Session::new(cx.dialer, options)?;
        let query = options.get("warehouse").map_or_else(String::new, |it| format!("?warehouse={}", encode(it)));
        let config = session.request(&format!("config{query}"), None).await?.into_result("get the configuration")?;
        if !config.is_object() {
            return Err(Error::transient("the server at 'uri' is no Iceberg catalog: its configuration is not JSON"));
        }
        let defaults = Properties::from_iter(properties(&config["defaults"]).chain(properties(&config["overrides"])));
        let prefix = defaults.get("prefix").map(|it| it.trim_matches('/')).filter(|it| !it.is_empty());
        let namespaces = prefix.map_or_else(|| "namespaces".to_owned(), |prefix| format!("{prefix}/namespaces"));
        let (dialer, table, vended) = (cx.dialer, settings.table.clone(), Properties::new());
        Ok(Rest { session, dialer, options, namespaces, namespace, table, defaults, vended, warehouse, storage: None })
    }

    fn tables_path(&self) -> String {
        let separator = self.defaults.get("namespace-separator").map_or("%1F", String::as_str);
        format!(
            "{}/{}/tables",
            self.namespaces,
            Vec::from_iter(self.namespace.iter().map(|it| encode(it))).join(separator)
        )
    }

    fn table_path(&self) -> String {
        format!("{}/{}", self.tables_path(), encode(&self.table))
    }

    /// The sink's options take precedence. Its key does not go with the catalog's session token.
    fn store_properties(&self) -> Properties {
        let mut all = Properties::from_iter(self.defaults.clone().into_iter().chain(self.vended.clone()));
        if self.options.get("s3.access-key-id").is_some() {
            all.remove("s3.session-token");
        }
        all.extend(self.options.0.clone());
        all.retain(|key, _| key.starts_with("s3.") || key == "client.region");
        all
    }

    /// Never with the broker's credentials, since the statement has chosen the catalog.
    async fn open_store(&self, location: &str, properties: &Properties) -> Result<Storage> {
        let get = |key: &str| properties.get(key).map(String::as_str);
        let (Some(bucket), Some(key), Some(secret)) =
            (s3_bucket(location), get("s3.access-key-id"), get("s3.secret-access-key"))
        else {
            return self.warehouse.clone().filter(|it| it.find(location).is_some()).ok_or_else(|| {
                Error::Fatal(format!(
                    "the catalog keeps the table at {location}; that must be below leat.iceberg.url, or on S3 with \
                     's3.access-key-id' and 's3.secret-access-key' from the catalog or the sink"
                ))
            });
        };
        let region = get("s3.region").or(get("client.region")).unwrap_or("us-east-1");
        let endpoint = get("s3.endpoint").map_or_else(|| format!("https://s3.{region}.amazonaws.com"), str::to_owned);
        let origin = origin(&endpoint, "s3.endpoint")?;
        self.dialer.check(&origin.host, origin.port).await?;
        let config = StoreConfig::new(&format!("s3://{bucket}"), Some(&endpoint), Some(region));
        let config = config.map_err(|error| Error::Fatal(error.to_string()))?;
        let dialer = self.dialer.clone();
        Storage::open(&config.with_s3_key(key, secret, get("s3.session-token")).with_dialer(move |host, port| {
            let dialer = dialer.clone();
            Box::pin(async move { dialer.connect_tcp(&host, port).await.map_err(|error| error.to_string()) })
        }))
    }
}

#[async_trait(?Send)]
impl Catalog for Rest<'_> {
    async fn load(&mut self) -> Result<Option<Metadata>> {
        let response = self.session.request(&self.table_path(), None).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let mut result = response.into_result("load the table")?;
        let metadata = metadata_of(&self.table, &mut result)?;
        let location = format!("{}/", metadata.location);
        let credentials = result["storage-credentials"].as_array().into_iter().flatten();
        let prefix_bytes = |it: &Json| it["prefix"].as_str().filter(|it| location.starts_with(it)).map(str::len);
        let credentials = credentials.filter(|it| prefix_bytes(it).is_some()).max_by_key(|it| prefix_bytes(it));
        let credentials = credentials.into_iter().flat_map(|it| properties(&it["config"]));
        self.vended = properties(&result["config"]).chain(credentials).collect();
        Ok(Some(metadata))
    }

    async fn storage(&mut self, table: &Metadata) -> Result<Storage> {
        let properties = self.store_properties();
        if let Some((storage, used, opened_at)) = &self.storage
            && (*used == properties || opened_at.elapsed() < CREDENTIALS_AGE_MAX)
        {
            return Ok(storage.clone());
        }
        let storage = self.open_store(&table.location, &properties).await?;
        Ok(self.storage.insert((storage, properties, Instant::now())).0.clone())
    }

    async fn create(&mut self, draft: Metadata) -> Result<()> {
        let properties = json!({"format-version": "2", "write.metadata.delete-after-commit.enabled": "true"});
        let spec = draft.spec(draft.default_spec_id);
        let table =
            json!({"name": self.table, "schema": draft.schema(), "partition-spec": spec, "properties": properties});
        let (path, mut refusal) = (self.tables_path(), Ok(Json::Null));
        // A user who may create tables need not be allowed to create the namespace that exists.
        for depth in 1..=self.namespace.len() {
            let namespace = json!({"namespace": self.namespace[..depth], "properties": {}});
            let response = self.session.request(&self.namespaces, Some(&namespace)).await?;
            if response.status != StatusCode::CONFLICT {
                refusal = response.into_result("create the namespace");
            }
        }
        match self.session.request(&path, Some(&table)).await? {
            response if response.status == StatusCode::CONFLICT => Ok(()),
            response if response.status == StatusCode::NOT_FOUND && refusal.is_err() => refusal.map(drop),
            response => response.into_result("create the table").map(drop),
        }
    }

    fn merges_commits(&self) -> bool {
        true
    }

    async fn commit(&mut self, base: &Metadata, updates: Vec<Update>) -> Result<Metadata> {
        let mut requirements = vec![
            json!({"type": "assert-table-uuid", "uuid": base.table_uuid}),
            json!({"type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": base.head_id()}),
        ];
        for update in &updates {
            requirements.extend(match update {
                Update::AddSchema { .. } => vec![
                    json!({"type": "assert-current-schema-id", "current-schema-id": base.current_schema_id}),
                    json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": base.last_column_id}),
                ],
                Update::SetDefaultSpec { .. } => {
                    vec![json!({"type": "assert-default-spec-id", "default-spec-id": base.default_spec_id})]
                }
                _ => Vec::new(),
            });
        }
        let identifier = json!({"namespace": self.namespace, "name": self.table});
        let request = json!({"identifier": identifier, "requirements": requirements, "updates": updates});
        let response = self.session.request(&self.table_path(), Some(&request)).await?;
        metadata_of(&self.table, &mut response.into_result("commit")?)
    }
}

fn metadata_of(table: &str, result: &mut Json) -> Result<Metadata> {
    let json = result.get_mut("metadata").map(Json::take);
    super::parse(table, json.ok_or_else(|| Error::transient("the catalog's response lacks the table's metadata"))?)
}
