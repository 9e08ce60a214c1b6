//! `--port-file`: publishes the broker's port for scripts.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::terminal::error::{Error, Result};

/// Writes the port atomically. Replaces only a file that is empty or contains a port.
pub(super) fn write(path: &Path, port: u16) -> Result<()> {
    let failed = |error: io::Error| Error::file(path.display(), &error);
    match fs::read(path) {
        Ok(existing) if !is_port(&existing) => {
            let path = path.display();
            return Err(Error::Failed(format!(
                "--port-file {path}: the file exists and does not contain a port; choose another file, or remove it"
            )));
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let created = tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(directory);
    let mut file = created.map_err(failed)?;
    writeln!(file, "{port}").map_err(failed)?;
    file.persist(path).map_err(|error| failed(error.error)).map(drop)
}

fn is_port(text: &[u8]) -> bool {
    let text = str::from_utf8(text).map(str::trim);
    text.is_ok_and(|text| text.is_empty() || text.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_holds_a_port_is_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("port");
        for existing in [None, Some(""), Some("9092"), Some("9092\n"), Some("\n")] {
            existing.inspect(|text| fs::write(&path, text).unwrap());
            write(&path, 4711).unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"4711\n", "{existing:?}");
            fs::remove_file(&path).unwrap();
        }
        for existing in ["notes", "99999", "9092 9093", "-1", "port=9092"] {
            fs::write(&path, existing).unwrap();
            let error = write(&path, 4711).unwrap_err().to_string();
            assert!(error.contains("does not contain a port"), "{error}");
            assert_eq!(fs::read(&path).unwrap(), existing.as_bytes());
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "no temporary file is left");
    }
}
