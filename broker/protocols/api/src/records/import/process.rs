//! The process that reads an imported file. It is killed when its handle is dropped.

use std::io;
use std::process::Child;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::OwnedSemaphorePermit;

use crate::error::Error;
use crate::import::{COMMAND, ImportParameters, MEMORY_BYTES_MAX, Message, ROW_BYTES_MAX, ReleasedForms};
use crate::upload::Upload;

/// An escape takes up to six bytes.
const MESSAGE_BYTES_MAX: u64 = 7 * ROW_BYTES_MAX as u64;

pub(super) struct Process {
    child: Option<(Child, OwnedSemaphorePermit)>,
    output: BufReader<pipe::Receiver>,
    line: Vec<u8>,
}

impl Process {
    /// Returns when the process has the whole file.
    pub(super) async fn start(
        permit: OwnedSemaphorePermit,
        parameters: &ImportParameters,
        forms: ReleasedForms,
        upload: &mut Upload,
    ) -> Result<Process, Error> {
        let embedded = || Error::new(501, "a broker inside another program cannot import files; use `leat load`");
        let mut command = COMMAND.get().ok_or_else(embedded)?();
        let spawn = move || -> io::Result<_> {
            let ((input, stdin), (stdout, output)) = (pipe::pipe()?, pipe::pipe()?);
            command.stdin(stdin.into_blocking_fd()?).stdout(stdout.into_blocking_fd()?);
            let child = Some((command.stderr(std::process::Stdio::null()).spawn()?, permit));
            Ok((input, Process { child, output: BufReader::with_capacity(64 << 10, output), line: Vec::new() }))
        };
        let (mut input, process) =
            spawn().map_err(|error| Error::unavailable(format!("cannot start a process to read the file: {error}")))?;
        let mut next = Some(bytes::Bytes::from(format!("{}\n", serde_json::json!([parameters, forms]))));
        // If the process fails meanwhile, its output has the reason.
        while let Some(chunk) = next {
            next = if input.write_all(&chunk).await.is_ok() { upload.next().await? } else { None };
        }
        Ok(process)
    }

    /// Returns a failure as an error.
    pub(super) async fn next(&mut self) -> Result<Message, Error> {
        self.line.clear();
        let read = (&mut self.output).take(MESSAGE_BYTES_MAX).read_until(b'\n', &mut self.line).await;
        match read.ok().and_then(|_| serde_json::from_slice(&self.line).ok()) {
            Some(Message::Failure(reason)) => Err(Error::invalid(format!("{reason:.4000}"))),
            Some(Message::StorageFailure(reason)) => Err(Error::new(
                507,
                format!("the broker cannot copy the file to its TMPDIR: {reason}; use `leat load`"),
            )),
            Some(message) => Ok(message),
            None => Err(Error::invalid(format!(
                "the file is corrupt, or takes more than {} MiB of memory or 10 minutes to read; try `leat load`",
                MEMORY_BYTES_MAX >> 20
            ))),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let Some((mut child, permit)) = self.child.take() else { return };
        let _ = child.kill();
        // Freeing a large file takes time, and the import counts until then.
        let _ = std::thread::Builder::new().name("leat-import".to_owned()).spawn(move || drop((child.wait(), permit)));
    }
}
