//! The contents of the source registry.

use std::collections::BTreeMap;

use leat_client::schema_registry::{Deleted, SchemaRegistry, SubjectVersion, Version};
use serde_json::{Map, Value};

use super::super::list;
use crate::terminal::error::{Context, Result};
use crate::terminal::report;

pub(super) type Config = Map<String, Value>;

/// A registry has no atomic read. The next run picks up what changes in the meantime.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) subjects: BTreeMap<String, Subject>,
    /// The global configuration.
    pub(super) config: Config,
}

#[derive(Debug, Default)]
pub(super) struct Subject {
    /// In ascending order.
    pub(super) versions: Vec<Entry>,
    pub(super) config: Config,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) version: SubjectVersion,
    pub(super) is_deleted: bool,
}

impl Snapshot {
    pub(super) async fn read(registry: &SchemaRegistry, skip_configs: bool) -> Result<Snapshot> {
        let config = async |subject: Option<&str>| match skip_configs {
            true => Ok(Config::new()),
            false => registry.config(subject).await,
        };
        let mut subjects = BTreeMap::new();
        for name in registry.subjects(Deleted::Include).await? {
            if name.starts_with(":.") {
                report!("note: skipping {name}: it is in another context, whose ids can repeat those of the default");
                continue;
            }
            let mut versions = Vec::new();
            for (number, is_deleted) in list::versions(registry, &name, Deleted::Include).await.context(&name)? {
                let mut version =
                    registry.version(&name, Version::Number(number), Deleted::Include).await.context(&name)?;
                // An alias responds with the name of the subject that it stands for.
                version.subject.clone_from(&name);
                versions.push(Entry { version, is_deleted });
            }
            let config = config(Some(&name)).await.context(&name)?;
            subjects.insert(name, Subject { versions, config });
        }
        Ok(Snapshot { subjects, config: config(None).await? })
    }
}
