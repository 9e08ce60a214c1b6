//! Ctrl-C and SIGTERM handling, for commands that must clean up before they exit.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::terminal::error::{Error, Result};

/// Catches signals from its creation on, so that none is lost before the first wait.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the handlers. Must be called within a runtime.
    pub(crate) fn catch() -> Result<Self> {
        let catch =
            |kind| signal(kind).map_err(|error| Error::Failed(format!("failed to install signal handlers: {error}")));
        Ok(Signals { interrupt: catch(SignalKind::interrupt())?, terminate: catch(SignalKind::terminate())? })
    }

    /// Waits for the next signal and returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}
