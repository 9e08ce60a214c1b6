//! Commits and aborts transactions. Each attempt runs in a separate task, one at a time. If an
//! attempt leaves the outcome unknown, the next one continues it.

use std::sync::Arc;

use leat_protocol::ErrorCode;

use super::{Phase, Sender, TransactionManager};
use crate::Error;

impl TransactionManager {
    /// Whether the commit was already sent or the transaction has ended, so that a commit needs at
    /// most the coordinator's response.
    pub(super) fn is_committing_or_ended(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Committing | Phase::Ended { .. })
    }

    /// The number and the phase of the current transaction.
    pub(super) fn current(&self) -> (u64, Phase) {
        let state = self.state.lock();
        (state.number, state.phase.clone())
    }

    /// Commits the transaction, provided that all its records were delivered.
    pub(super) async fn commit(&self, number: u64, sender: &Sender) -> Result<(), Error> {
        let _end_guard = self.end_lock.lock().await;
        {
            let mut state = self.state.lock();
            state.check_current(number)?;
            match &state.phase {
                Phase::Ended { committed: true } => return Ok(()),
                Phase::Committing => {}
                _ => {
                    state.phase.check_open()?;
                    if state.records_sent != state.records_delivered {
                        let (sent, delivered) = (state.records_sent, state.records_delivered);
                        let reason = format!("{} of {sent} records were not delivered", sent.saturating_sub(delivered));
                        return Err(state.set_abort_only(Error::Invalid(reason)));
                    }
                    if !state.is_started {
                        state.mark_ended(true);
                        return Ok(());
                    }
                    state.phase = Phase::Committing;
                }
            }
        }
        let mut result = self.end(sender, true).await;
        let mut state = self.state.lock();
        match (&mut result, &state.phase) {
            (Ok(()), _) => state.mark_ended(true),
            // This code does not say whether the commit took effect.
            (Err(Error::Broker { code: ErrorCode::UNKNOWN_SERVER_ERROR, .. }), _) => {}
            // The coordinator rejected the commit, so the transaction is not committed and never
            // will be.
            (Err(error @ Error::Broker { .. }), Phase::Committing) => {
                error.set_requires_abort();
                state.phase = Phase::AbortableError(error.clone());
            }
            (Err(_), _) => {}
        }
        result
    }

    /// Aborts the open transaction. Pending deliveries fail.
    pub(super) async fn abort(&self, number: u64, sender: &Arc<Sender>) -> Result<(), Error> {
        let _end_guard = self.end_lock.lock().await;
        let mut is_clean = {
            let mut state = self.state.lock();
            state.check_current(number)?;
            let is_clean = match &state.phase {
                Phase::Ready => return Err(Error::Invalid("no transaction is open".to_owned())),
                Phase::Fatal(error) => return Err(error.clone()),
                Phase::Ended { committed: false } => return Ok(()),
                Phase::Ended { committed: true } => return Err(already_committed()),
                Phase::InTransaction => true,
                Phase::AbortableError(_) | Phase::Committing => false,
            };
            if is_clean {
                state.phase = Phase::AbortableError(aborted());
            }
            is_clean
        };
        sender.flush().await;
        self.wait_until_added().await;
        let mut has_new_epoch = false;
        if self.state.lock().is_started {
            let result = self.end(sender, false).await;
            let was_committing = matches!(self.state.lock().phase, Phase::Committing);
            match result {
                Ok(()) => has_new_epoch = self.is_v2(),
                // The coordinator has no open transaction: it was committed or never started. The
                // id may even have expired.
                Err(error) if is_no_transaction(&error) => {
                    is_clean &= error.code() == Some(ErrorCode::INVALID_TXN_STATE);
                    if was_committing {
                        if self.is_v2() {
                            // The lost commit response carried the producer's new epoch, so repeat
                            // the commit to get it.
                            self.end(sender, true).await?;
                        }
                        self.state.lock().mark_ended(true);
                        return Err(already_committed());
                    }
                }
                Err(error) => return Err(error),
            }
            let mut state = self.state.lock();
            state.is_started = false;
            if was_committing {
                state.phase = Phase::AbortableError(aborted());
            }
        }
        let is_clean = {
            let state = self.state.lock();
            is_clean && state.records_sent == state.records_delivered
        };
        // After an unclean abort, sequences may have a gap, a request of this transaction may still
        // be in flight, or the coordinator may no longer know the producer, so a new epoch is
        // needed. A closing producer needs none.
        if !is_clean && !has_new_epoch && !sender.is_closing() {
            self.init(sender).await?;
        }
        self.state.lock().mark_ended(false);
        Ok(())
    }

    /// Called when the producer is closed: completes a commit in progress, or aborts an open
    /// transaction.
    pub(in super::super) async fn close(&self, sender: &Arc<Sender>) {
        let (number, phase) = self.current();
        let result = match phase {
            Phase::Ready | Phase::Ended { .. } | Phase::Fatal(_) => Ok(()),
            Phase::Committing => self.commit(number, sender).await,
            Phase::InTransaction | Phase::AbortableError(_) => self.abort(number, sender).await,
        };
        if let Err(error) = result {
            tracing::warn!(%error, id = %self.id(), "a transaction could not be ended before the producer was closed");
        }
    }

    /// Called once the application has seen the transaction's outcome.
    pub(super) fn clear_ended(&self) {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Ended { .. }) {
            state.phase = Phase::Ready;
        }
    }
}

fn is_no_transaction(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::INVALID_TXN_STATE | ErrorCode::INVALID_PRODUCER_ID_MAPPING))
}

fn aborted() -> Error {
    Error::Invalid("the transaction was aborted".to_owned())
}

fn already_committed() -> Error {
    Error::Invalid("the transaction is already committed".to_owned())
}
