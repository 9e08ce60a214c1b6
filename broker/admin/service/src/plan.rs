//! A planned metadata change: the records to commit, and the results that depend on them.

use leat_metadata::{ApiError, Outcomes, Record};
use leat_protocol::ErrorCode;

use crate::{Error, Result};

/// The metadata records to commit as one log entry, and the result that each request entry gets if
/// its records apply.
#[derive(Debug)]
pub(crate) struct Plan<T> {
    pub(crate) records: Vec<Record>,
    /// For each record, the index of the result that depends on it.
    result_indexes: Vec<usize>,
    results: Vec<Result<T>>,
    /// A rejection with this code counts as success: the record's change has already taken effect.
    tolerated_error: Option<ErrorCode>,
}

/// The result of one entry, and the records that it needs.
pub(crate) type Change<T> = (T, Vec<Record>);

impl<T> Plan<T> {
    /// Plans each entry that has passed the earlier steps (deduplication, authorization and quota).
    /// The others keep their error.
    pub(crate) fn for_entries<'a, E>(
        entries: &'a [Result<E>],
        mut plan_entry: impl FnMut(&'a E) -> Result<Change<T>>,
    ) -> Self {
        Plan::from_changes(entries.iter().map(|entry| entry.as_ref().map_err(Error::clone).and_then(&mut plan_entry)))
    }

    pub(crate) fn from_changes(changes: impl IntoIterator<Item = Result<Change<T>>>) -> Self {
        let mut plan =
            Plan { records: Vec::new(), result_indexes: Vec::new(), results: Vec::new(), tolerated_error: None };
        for (index, change) in changes.into_iter().enumerate() {
            let result = change.map(|(result, records)| {
                plan.result_indexes.extend(records.iter().map(|_| index));
                plan.records.extend(records);
                result
            });
            plan.results.push(result);
        }
        plan
    }

    /// Drops the records if the request only validates.
    pub(crate) fn validate_only(mut self, validate_only: bool) -> Self {
        if validate_only {
            (self.records, self.result_indexes) = (Vec::new(), Vec::new());
        }
        self
    }

    /// The records, or the index and error of the first entry that has failed.
    pub(crate) fn into_records(self) -> std::result::Result<Vec<Record>, (usize, Error)> {
        let failure = self.results.into_iter().enumerate().find_map(|(index, result)| Some((index, result.err()?)));
        failure.map_or(Ok(self.records), Err)
    }

    pub(crate) fn with_tolerated_error(self, code: ErrorCode) -> Self {
        Plan { tolerated_error: Some(code), ..self }
    }

    /// The final results, given one outcome per record or the reason why nothing was committed.
    pub(crate) fn finish(mut self, committed: std::result::Result<Outcomes, ApiError>) -> Vec<Result<T>> {
        let mut outcomes = committed.map(Vec::into_iter);
        for result_index in self.result_indexes {
            let error = match outcomes.as_mut().map(Iterator::next) {
                Ok(Some(Ok(_))) => continue,
                Ok(Some(Err(rejection))) if Some(rejection.error_code()) == self.tolerated_error => continue,
                Ok(Some(Err(rejection))) => rejection.into(),
                Ok(None) => ErrorCode::REQUEST_TIMED_OUT.into(),
                Err(error) => Error::Uncommitted { code: error.code, reason: error.message.as_str().into() },
            };
            self.results[result_index] = Err(error);
        }
        self.results
    }
}
