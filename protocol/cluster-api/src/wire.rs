//! Cluster operations on a Kafka connection (docs/reference/protocol.md). The body of a request and of a
//! response is one JSON document.

use serde::{Deserialize, Serialize};

use crate::{BackupRequest, BackupResponse, Change, ClusterStatus, Details, Health, Plan, RestartCheck};

/// The API key, far above Kafka's. It has version 0 only, and the headers of a version that is not
/// flexible.
pub const API_KEY: i16 = 32_000;

/// The largest request body.
pub const REQUEST_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    Health,
    /// With a topic, reports only that topic's moves.
    Status {
        topic: Option<String>,
    },
    RestoreTopic(crate::RestoreTopic),
    PollRestore {
        topic_id: String,
    },
    CheckRestart {
        broker: i32,
    },
    Change {
        change: Change,
        execute: bool,
    },
    Backup(BackupRequest),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    Health(Health),
    Status(ClusterStatus),
    RestoreTopic(crate::TopicRestore),
    PollRestore(crate::RestoreProgress),
    CheckRestart(RestartCheck),
    Change(Plan),
    Backup(BackupResponse),
    /// `code` is one of Kafka's error codes.
    Error {
        code: i16,
        message: String,
    },
}

/// The requests that were added after [`Request`] was released.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ExtendedRequest {
    /// As [`BackupRequest::Create`], but leaves out what is unavailable or lost.
    CreatePartialBackup {
        job: String,
        full: bool,
    },
    /// As [`Request::PollRestore`], but leaves out the records of missing and damaged objects.
    PollPartialRestore {
        topic_id: String,
    },
    Mirror(crate::MirrorRequest),
}

/// The responses that have [`Details`]. A [`Response`] decodes from the same JSON, without them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExtendedResponse {
    PollRestore(Details<crate::RestoreProgress>),
    Backup(ExtendedBackupResponse),
    Mirror(Vec<crate::MirrorDescription>),
}

/// A [`BackupResponse`] with [`Details`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExtendedBackupResponse {
    Job(Details<crate::BackupJob>),
    List(Vec<Details<crate::RestorePoint>>),
    Describe(Details<crate::RestorePoint>),
    Deleted,
}

impl ExtendedRequest {
    /// Returns `None` for any other request.
    pub fn decode(body: &[u8]) -> Option<Self> {
        serde_json::from_slice(body).ok()
    }
}

impl ExtendedResponse {
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}

impl Request {
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// # Errors
    /// The body is too large, or is not a request that this release knows.
    pub fn decode(body: &[u8]) -> Result<Self, String> {
        if body.len() > REQUEST_BYTES_MAX {
            return Err(format!("the request has {} bytes, the limit is {REQUEST_BYTES_MAX}; split it", body.len()));
        }
        serde_json::from_slice(body).map_err(|error| error.to_string())
    }
}

impl Response {
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// # Errors
    /// The body is not a response that this release knows.
    pub fn decode(body: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(body).map_err(|error| error.to_string())
    }
}
