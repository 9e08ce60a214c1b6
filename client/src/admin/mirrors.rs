//! Mirrors of other clusters, which only Leat has.

use leat_cluster_api::wire::{ExtendedRequest, ExtendedResponse};
use leat_cluster_api::{MirrorDescription, MirrorRequest};

use super::Admin;
use super::operations::unexpected_response;
use crate::Error;

impl Admin {
    /// Changes or describes mirrors, and returns those that the request concerns. Repeating a request is safe.
    ///
    /// # Errors
    /// The request is refused, the caller lacks Alter on the cluster, or as [`Admin::cluster_health`].
    /// `OPERATION_NOT_ATTEMPTED` means that a promotion has to wait: repeat the call.
    pub async fn mirror(&self, request: &MirrorRequest) -> Result<Vec<MirrorDescription>, Error> {
        match self.operate_as(ExtendedRequest::Mirror(request.clone())).await? {
            ExtendedResponse::Mirror(mirrors) => Ok(mirrors),
            _ => Err(unexpected_response()),
        }
    }
}
