//! Soft and hard deletes. A version must be soft-deleted before it is hard-deleted. Applying the
//! record checks that no other schema references it.

use leat_authorizer::Caller;
use leat_authorizer::operation::Delete;
use leat_metadata::Kind;
use leat_metadata::record::SchemaVersionsDeleted;
use leat_metadata::schemas::Schemas;
use leat_node::schemas::SchemaCache;

use super::commit::Plan;
use super::view::require_subject;
use super::{Error, Mode, Result, VersionSelector};
use crate::Admin;
use crate::audit::Changes;

impl Admin<'_> {
    /// Deletes one version of a subject, or all, and returns their numbers. Needs Delete.
    pub async fn delete_schema_versions(
        self,
        caller: &Caller,
        subject: &str,
        version: Option<VersionSelector>,
        is_permanent: bool,
    ) -> Result<Vec<i32>> {
        let mut changes = Changes::default();
        let delete = async {
            let name = self.registry(caller).await?.authorize::<Delete>(subject)?.0.to_owned();
            let plan = move |_: &SchemaCache, schemas: &Schemas| plan(schemas, &name, version, is_permanent);
            self.change_schemas(&mut changes, plan).await.map(|(versions, _)| versions)
        };
        let result = delete.await;
        let operation = if version.is_some() { "DeleteSchemaVersion" } else { "DeleteSubject" };
        self.audit_schemas(caller, operation, Some(subject), result.as_ref().err(), changes);
        result
    }
}

fn plan(schemas: &Schemas, name: &str, version: Option<VersionSelector>, is_permanent: bool) -> Result<Plan<Vec<i32>>> {
    let subject = require_subject(schemas, name, true)?;
    let name = name.to_owned();
    let selected = match version {
        None => None,
        Some(VersionSelector::Latest) => Some(subject.latest().ok_or(Error::VersionNotFound(-1))?),
        Some(VersionSelector::Number(number)) => Some(subject.version(number).ok_or(Error::VersionNotFound(number))?),
    };
    let versions = match selected {
        Some(it) if it.is_deleted && !is_permanent => return Err(Error::VersionSoftDeleted(name, it.version)),
        Some(it) if !it.is_deleted && is_permanent => return Err(Error::VersionNotSoftDeleted(name, it.version)),
        Some(it) => vec![it.version],
        None if subject.latest().is_none() && !is_permanent => return Err(Error::SubjectSoftDeleted(name)),
        None if subject.latest().is_some() && is_permanent => return Err(Error::SubjectNotSoftDeleted(name)),
        None => subject.versions.iter().filter(|it| it.is_deleted == is_permanent).map(|it| it.version).collect(),
    };
    Mode::in_effect(schemas, Some(&name)).check_writable(Some(&name))?;
    let record =
        SchemaVersionsDeleted { subject: name, revision: schemas.revision(), versions: versions.clone(), is_permanent };
    Ok((versions, Some(Kind::SchemaVersionsDeleted(record))))
}
