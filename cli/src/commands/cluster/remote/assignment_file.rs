//! Kafka's reassignment JSON, as `kafka-reassign-partitions` reads and generates it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use leat_client::cluster_api::Assignment;
use leat_client::cluster_api::wire::REQUEST_BYTES_MAX;
use serde::Deserialize;

use crate::terminal::error::{Error, Result};

const EXAMPLE: &str = r#"{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[2,3,4]}]}"#;

#[derive(Deserialize)]
#[serde(expecting = "an object with \"partitions\"")]
struct Document {
    version: Option<i64>,
    partitions: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with \"topic\", \"partition\" and \"replicas\"")]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

/// Reads a file, or standard input for `-`.
pub(super) fn read(path: &Path) -> Result<Vec<Assignment>> {
    let mut bytes = Vec::new();
    let mut read_from = |input: &mut dyn Read| input.take(REQUEST_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    let read = match path == Path::new("-") {
        true => read_from(&mut io::stdin()),
        false => File::open(path).and_then(|mut file| read_from(&mut file)),
    };
    read.map_err(|error| Error::file(path.display(), &error))?;
    parse(&bytes).map_err(|reason| Error::Failed(format!("{}: {reason}", path.display())))
}

fn parse(bytes: &[u8]) -> Result<Vec<Assignment>, String> {
    if bytes.len() > REQUEST_BYTES_MAX {
        return Err(format!("the file is larger than {} MiB; split it", REQUEST_BYTES_MAX >> 20));
    }
    // Honors a byte order mark: Windows PowerShell redirects output as UTF-16.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        return Err("the file is not UTF-8 text".to_owned());
    }
    let document: Document =
        serde_json::from_str(&text).map_err(|error| format!("{error}. The format is {EXAMPLE}"))?;
    if let Some(version) = document.version.filter(|version| *version != 1) {
        return Err(format!("version {version} is not supported; the only version is 1"));
    }
    if document.partitions.is_empty() {
        return Err("the file lists no partition".to_owned());
    }
    let mut listed = BTreeSet::new();
    for Entry { topic, partition, replicas, log_dirs } in &document.partitions {
        if !listed.insert((topic, partition)) {
            return Err(format!("{topic}-{partition} is listed twice"));
        }
        if replicas.is_empty() {
            return Err(format!("{topic}-{partition} has no replicas"));
        }
        if let Some(directory) = log_dirs.iter().find(|directory| *directory != "any") {
            return Err(format!(
                "{topic}-{partition} has the log directory {directory:?}, but a broker has only one: write \"any\", or \
                 omit log_dirs"
            ));
        }
    }
    let assignment = |Entry { topic, partition, replicas, .. }| Assignment { topic, partition, replicas };
    Ok(document.partitions.into_iter().map(assignment).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_from_kafka_and_from_windows_are_read() {
        let expected = vec![Assignment { topic: "orders".to_owned(), partition: 0, replicas: vec![2, 3, 4] }];
        let windows = format!("\u{feff}{}\r\n", EXAMPLE.replace("4]", "4],\r\n\"log_dirs\":[\"any\",\"any\",\"any\"]"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [EXAMPLE.as_bytes(), windows.as_bytes(), &utf16] {
            assert_eq!(parse(bytes).as_ref(), Ok(&expected));
        }
    }

    #[test]
    fn invalid_files_are_rejected_with_the_cause() {
        let twice = EXAMPLE.replace("]}]", r#"]},{"topic":"orders","partition":0,"replicas":[1]}]"#);
        for (text, cause) in [
            (String::new(), "The format is"),
            (r#"{"topics":[{"topic":"orders"}],"version":1}"#.to_owned(), "missing field `partitions`"),
            (r#"{"partitions":[]}"#.to_owned(), "no partition"),
            (EXAMPLE.replace(":1,", ":2,"), "version 2"),
            (EXAMPLE.replace("2,3,4", ""), "orders-0 has no replicas"),
            (EXAMPLE.replace("2,3,4", "\"2\""), "line 1 column"),
            (EXAMPLE.replace("4]", r#"4],"log_dirs":["any","/disk2","any"]"#), "/disk2"),
            (twice, "orders-0 is listed twice"),
            (" ".repeat(REQUEST_BYTES_MAX + 1), "larger than 8 MiB"),
        ] {
            let error = parse(text.as_bytes()).unwrap_err();
            assert!(error.contains(cause), "{cause}: {error}");
        }
        assert!(parse(b"\xff{}").unwrap_err().contains("not UTF-8"));
    }
}
