//! Raises the cluster's feature level. There is one feature, `leat.version`.

use leat_authorizer::operation::Alter;
use leat_authorizer::{Authorized, Caller, Cluster};
use leat_metadata::record::{FeatureSet, Kind, Record};
use leat_metadata::{Image, LEAT_FEATURE_NAME};
use leat_protocol::ErrorCode;

use crate::audit::Changes;
use crate::plan::{Change, Plan};
use crate::{Admin, Error, Result};

/// The level to finalize for a feature.
#[derive(Debug, Clone, Copy)]
pub struct FeatureUpdate<'a> {
    pub feature: &'a str,
    pub level: i16,
}

impl Admin<'_> {
    /// Applies all updates or none. Needs Alter on the cluster.
    pub async fn update_features(
        self,
        caller: &Caller,
        updates: &[FeatureUpdate<'_>],
        validate_only: bool,
    ) -> Result<()> {
        let mut changes = Changes::default();
        let result = match self.authorize_cluster(caller) {
            Ok(cluster) => self
                .commit(&mut changes, |image| plan(&cluster, image, updates).validate_only(validate_only))
                .await
                .remove(0),
            Err(error) => Err(error),
        };
        self.audit(
            caller,
            "UpdateFeatures",
            updates.iter().map(|update| update.feature),
            result.as_ref().err(),
            changes,
        );
        result
    }
}

pub(crate) fn plan(_: &Authorized<Alter, Cluster>, image: &Image, updates: &[FeatureUpdate<'_>]) -> Plan<()> {
    Plan::from_changes([plan_upgrade(image, updates)])
}

fn plan_upgrade(image: &Image, updates: &[FeatureUpdate<'_>]) -> Result<Change<()>> {
    let level = match updates {
        [] => return Ok(((), Vec::new())),
        [update] if update.feature == LEAT_FEATURE_NAME => u32::try_from(update.level).unwrap_or(0),
        _ => {
            return Err(Error::rejected(
                ErrorCode::INVALID_UPDATE_VERSION,
                format!("Only {LEAT_FEATURE_NAME} can be upgraded."),
            ));
        }
    };
    let record = Record::from(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }));
    // Apply the record to a clone of the image, which is cheap, to check whether it would be
    // rejected.
    image.clone().apply(&record)?;
    Ok(((), vec![record]))
}
