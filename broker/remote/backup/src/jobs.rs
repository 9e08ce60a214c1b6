//! The backups and verifications that this broker has accepted as metadata leader. They exist only
//! in its memory.

use std::cell::RefCell;
use std::collections::VecDeque;

use leat_cluster_api::{BackupJob, JobState};

use crate::{Error, Result};

const UNFINISHED_JOBS_MAX: usize = 8;

/// Finished jobs are retained until their clients have had ample time to poll.
const JOBS_MAX: usize = 64;

const ID_BYTES_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Jobs(RefCell<VecDeque<BackupJob>>);

impl Jobs {
    /// Adds a queued job. Returns false if it already exists.
    pub(crate) fn add(&self, id: &str) -> Result<bool> {
        let mut jobs = self.0.borrow_mut();
        if jobs.iter().any(|job| job.id == id) {
            return Ok(false);
        }
        if id.len() > ID_BYTES_MAX {
            return Err(Error::Failed(format!("a job's id has at most {ID_BYTES_MAX} bytes")));
        }
        let is_unfinished = |job: &BackupJob| matches!(job.state, JobState::Queued | JobState::Running { .. });
        if jobs.iter().filter(|job| is_unfinished(job)).count() >= UNFINISHED_JOBS_MAX {
            let reason = format!("{UNFINISHED_JOBS_MAX} backups and verifications are unfinished; try again later");
            return Err(Error::Failed(reason));
        }
        if let Some(oldest) = jobs.iter().position(|job| !is_unfinished(job)).filter(|_| jobs.len() >= JOBS_MAX) {
            jobs.remove(oldest);
        }
        jobs.push_back(BackupJob { id: id.to_owned(), state: JobState::Queued });
        Ok(true)
    }

    pub(crate) fn get(&self, id: &str) -> Option<BackupJob> {
        self.0.borrow().iter().find(|job| job.id == id).cloned()
    }

    pub(crate) fn set(&self, id: &str, state: JobState) {
        if let Some(job) = self.0.borrow_mut().iter_mut().find(|job| job.id == id) {
            job.state = state;
        }
    }
}
