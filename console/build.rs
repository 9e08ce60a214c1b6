//! Lists the files of `ui/` in a table of `include_bytes!`.

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=ui");
    let mut paths = Vec::new();
    list(Path::new("ui"), &mut paths)?;
    paths.sort();
    let mut table = String::from("&[");
    for path in paths {
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(&path)?);
        let (name, etag) = (path.strip_prefix("ui")?, format!("\"{:x}\"", hasher.finish()));
        let bytes = format!(r#"include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/", {path:?}))"#);
        writeln!(table, "Asset {{ path: {name:?}, etag: {etag:?}, bytes: {bytes} }},")?;
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("assets.rs"), table + "]")?)
}

fn list(directory: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            list(&path, paths)?;
        } else if path.extension().is_some_and(|it| ["html", "js", "css", "svg"].iter().any(|known| it == *known)) {
            paths.push(path);
        }
    }
    Ok(())
}
