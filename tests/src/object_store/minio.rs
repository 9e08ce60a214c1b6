//! A MinIO process with one empty bucket, in a temporary directory.

use std::env;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::port::free_port;
use crate::wait::wait_until;

pub const BUCKET: &str = "bucket";
pub const ACCESS_KEY: &str = "testkey";
pub const SECRET_KEY: &str = "testsecret";

/// The credentials, as a value of `leat.remote.options`. Without any, a client would contact the
/// cloud's instance metadata service.
pub const OPTIONS: &str = "aws_access_key_id=testkey,aws_secret_access_key=testsecret";

/// Killed, and its data removed, when it is dropped.
#[derive(Debug)]
pub struct Minio {
    process: Child,
    address: SocketAddr,
    directory: PathBuf,
}

impl Minio {
    /// Starts `minio` from `PATH`.
    ///
    /// # Panics
    ///
    /// If the server does not start.
    pub fn start() -> Minio {
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let directory = env::temp_dir().join(format!("leat-minio-{}-{}", std::process::id(), address.port()));
        // On a single drive, MinIO takes a directory for a bucket.
        fs::create_dir_all(directory.join("data").join(BUCKET)).expect("a directory for MinIO");
        let process = command(&directory, address).spawn().inspect_err(|_| drop(fs::remove_dir_all(&directory)));
        let mut minio = Minio { process: process.expect("`minio` on PATH"), address, directory };
        wait_until("MinIO is ready", || {
            let log = fs::read_to_string(minio.directory.join("log")).unwrap_or_default();
            assert_eq!(minio.process.try_wait().expect("the status of MinIO"), None, "MinIO has exited:\n{log}");
            log.contains("API: ") && minio.is_healthy().unwrap_or(false)
        });
        minio
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The value of `leat.remote.endpoint`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The number of objects in the bucket. MinIO keeps each in a directory with a file `xl.meta`.
    pub fn object_count(&self) -> usize {
        let (mut pending, mut count) = (vec![self.directory.join("data").join(BUCKET)], 0);
        while let Some(directory) = pending.pop() {
            count += usize::from(directory.join("xl.meta").exists());
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            pending.extend(entries.map(|entry| entry.path()).filter(|path| path.is_dir()));
        }
        count
    }

    fn is_healthy(&self) -> std::io::Result<bool> {
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        stream.write_all(b"GET /minio/health/cluster HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(status.ends_with(b" 200"))
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn command(directory: &Path, address: SocketAddr) -> Command {
    let log = File::create(directory.join("log")).expect("a log file");
    let mut command = Command::new("minio");
    command.arg("server").arg(directory.join("data")).arg("--address").arg(address.to_string());
    command.arg("--certs-dir").arg(directory.join("certs"));
    command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default()).env("HOME", directory);
    // Without the update check, it contacts no other host.
    command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
    command.envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
    command.stdin(Stdio::null()).stdout(log.try_clone().expect("a log file")).stderr(log);
    command
}
