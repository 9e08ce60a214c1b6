//! A request as handlers receive it, and the state of its connection.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use axum::body::Bytes;
use axum::http::request::Parts;
use axum::response::Response;
use leat_admin::authentication::{Peer, Session};
use leat_api::Upload;
use leat_api::services::Services;

use crate::activity::Activity;
use crate::error::ApiError;

/// An authenticated request with its whole body, as a handler receives it.
#[derive(Debug)]
pub(crate) struct ApiRequest {
    pub(crate) services: Services,
    pub(crate) session: Session,
    pub(crate) parts: Parts,
    pub(crate) body: Bytes,
    /// Instead of `body`, if the operation takes an upload.
    pub(crate) upload: Option<Upload>,
}

pub(crate) type ApiResult = Result<Response, ApiError>;

/// What the requests of one connection share. Each request has it as an extension.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) peer: Peer,
    pub(crate) activity: Arc<Activity>,
    /// Whether the connection has been charged to `connection_creation_rate`.
    pub(crate) is_charged: AtomicBool,
    /// The principal whose authentication was audited last.
    pub(crate) audited_principal: Mutex<String>,
}
