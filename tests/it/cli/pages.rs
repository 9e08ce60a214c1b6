//! Runs the commands of the README, the tour, the security page and the examples in order, and
//! checks that each prints the output shown.
//!
//! Retention runs continuously, so output that would be valid only for a few minutes fails here
//! too. `LEAT_WRITE_DOCS=1` writes the actual outputs into the pages.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use tempfile::TempDir;

/// The ports in the pages: a broker's Kafka and HTTP ports, and those of a three-node cluster.
const DOCUMENTED_PORTS: [u16; 11] = [9092, 9644, 19092, 19093, 19094, 19192, 19193, 19194, 19292, 19293, 19294];

/// Optional programs. Commands that need a missing one are skipped.
const OPTIONAL_PROGRAMS: [&str; 4] = ["curl", "jq", "kcat", "zcat"];

/// The retention check interval.
const RETENTION_INTERVAL: Duration = Duration::from_millis(50);

/// A simulated terminal session, in a copy of the repository's pages and data.
struct DocSession {
    directory: TempDir,
    /// The actual ports that replace [`DOCUMENTED_PORTS`].
    ports: Vec<u16>,
    brokers: Vec<Child>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Free ports, spaced like those in the pages.
fn free_ports() -> Vec<u16> {
    let first = u16::try_from(std::process::id() % 15_000).unwrap();
    let near = |base: u16| -> Vec<u16> {
        let own = [base, base + 1].into_iter();
        own.chain(DOCUMENTED_PORTS[2..].iter().map(|port| port - DOCUMENTED_PORTS[2] + base + 2)).collect()
    };
    // The tour prints 27004 as a count, which must not be taken for a port.
    let is_free = |ports: &Vec<u16>| ports.iter().all(|port| *port != 27_004 && crate::leat::is_port_free(*port));
    // Never reuse a step: a port that one test found free is about to be used.
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let steps = std::iter::repeat_with(|| NEXT.fetch_add(1, Ordering::Relaxed) % 80);
    steps.map(|step| near(12_000 + (first + step * 211) % 18_000)).find(is_free).unwrap()
}

/// Replaces the ports `from` with the ports `to`.
fn replace_ports(text: &str, from: &[u16], to: &[u16]) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(|char: char| char.is_ascii_digit()) {
        let end = rest[at..].find(|char: char| !char.is_ascii_digit()).map_or(rest.len(), |length| at + length);
        let known = rest[at..end].parse().ok().and_then(|port: u16| from.iter().position(|known| *known == port));
        out.push_str(&rest[..at]);
        out.push_str(&known.map_or_else(|| rest[at..end].to_owned(), |known| to[known].to_string()));
        rest = &rest[end..];
    }
    out + rest
}

/// Masks what differs between runs: times, topic ids, pids, the state of cluster nodes, and the
/// size of a log, which depends on how its records were batched.
fn normalize(line: &str) -> Vec<&str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_number = |word: &str| word.trim_end_matches([')', ',']).parse::<f64>().is_ok();
    let is_node = words.iter().any(|word| word.starts_with("127.0.0.1:"));
    let differs = |at: usize| {
        let (before, word, after) = (at.checked_sub(1).map_or("", |at| words[at]), words[at], words.get(at + 1));
        let is_time = word.contains('.') && after.is_some_and(|unit| ["s", "s.", "ms"].contains(unit));
        let is_id = word.len() == 36 && word.matches('-').count() == 4;
        let is_instant = word.len() >= 20 && word.matches(['-', 'T', ':', 'Z']).count() >= 6;
        is_id
            || is_instant
            || is_number(word) && (is_time || after == Some(&"bytes:") || before == "(pid" || is_node && at > 0)
            || is_node && word == "-"
    };
    (0..words.len()).map(|at| if differs(at) { "..." } else { words[at] }).collect()
}

impl DocSession {
    fn new() -> DocSession {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("bin")).unwrap();
        symlink(env!("CARGO_BIN_EXE_leat"), directory.path().join("bin/leat")).unwrap();
        for shown in ["cli", "docs"] {
            symlink(root().join(shown), directory.path().join(shown)).unwrap();
        }
        DocSession { directory, ports: free_ports(), brokers: Vec::new() }
    }

    /// A shell that inherits the variables exported by earlier ones.
    fn shell(&self, working_dir: &str, command: &str) -> Command {
        let env_file = self.directory.path().join("known").display().to_string();
        let command = replace_ports(command, &DOCUMENTED_PORTS, &self.ports);
        let script =
            format!("[ -f {env_file} ] && . {env_file}; {command}\nended=$?; export -p > {env_file}; exit $ended");
        let mut shell = Command::new("bash");
        shell.args(["-c", &script]).current_dir(self.directory.path().join(working_dir)).stdin(Stdio::null());
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("LEAT_")) {
            shell.env_remove(name);
        }
        let path = format!("{}:{}", self.directory.path().join("bin").display(), std::env::var("PATH").unwrap());
        shell.env("PATH", path).env("LEAT_BOOTSTRAP_SERVER", format!("127.0.0.1:{}", self.ports[0]));
        shell
    }

    /// Runs a command and returns its output. Retries an incomplete query, since a busy machine may
    /// exceed the query's wait time.
    fn run(&mut self, working_dir: &str, command: &str) -> String {
        let mut text = self.run_once(working_dir, command);
        while text.contains(" is not complete. Pipeline ") {
            text = self.run_once(working_dir, command);
        }
        text
    }

    fn run_once(&mut self, working_dir: &str, command: &str) -> String {
        if command.starts_with("leat broker") {
            return self.start(&format!("exec {command}"));
        }
        std::thread::sleep(2 * RETENTION_INTERVAL);
        let output = self.shell(working_dir, &format!("{{ {command}\n}} 2>&1")).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{command}\n{text}{}", String::from_utf8_lossy(&output.stderr));
        replace_ports(&text, &self.ports, &DOCUMENTED_PORTS)
    }

    fn start(&mut self, command: &str) -> String {
        let mut shell = self.shell("", command);
        shell.env("LEAT_LISTENERS", format!("PLAINTEXT://127.0.0.1:{}", self.ports[0]));
        shell.env("LEAT_HTTP_LISTEN", format!("127.0.0.1:{}", self.ports[1]));
        shell
            .env("LEAT_LOG_RETENTION_CHECK_INTERVAL_MS", RETENTION_INTERVAL.as_millis().to_string())
            .env("LEAT_LOG", "warn");
        let mut child = shell.stdout(Stdio::piped()).spawn().unwrap();
        // A secured broker also prints two example commands.
        let count = if command.contains("--secure") { 5 } else { 3 };
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap).take(count);
        let text: String = lines.map(|line| line + "\n").collect();
        self.brokers.push(child);
        replace_ports(&text, &self.ports, &DOCUMENTED_PORTS)
    }

    /// Runs a page's commands in `working_dir`, and returns the page with their actual outputs.
    fn read(&mut self, page: &str, working_dir: &str, runs_scripts: bool) -> String {
        let (mut block, mut file, mut read) = ("", None, String::new());
        let mut lines = page.lines().peekable();
        while let Some(line) = lines.next() {
            read += &format!("{line}\n");
            match (block, line.strip_prefix("```")) {
                ("", Some(kind)) => block = kind,
                (_, Some(_)) => (block, file) = ("", None),
                ("", None) if line.starts_with("Save ") => file = line.split('`').nth(1),
                ("sql" | "json", None) if file.is_some() => {
                    let path = self.directory.path().join(working_dir).join(file.unwrap());
                    let text = fs::read_to_string(&path).unwrap_or_default();
                    fs::write(path, text + line + "\n").unwrap();
                }
                ("sh", None) if runs_scripts => _ = self.run(working_dir, line),
                ("console", None) => {
                    let command = line.strip_prefix("$ ").unwrap_or_else(|| panic!("{line} has no prompt"));
                    let mut shown = String::new();
                    while let Some(line) = lines.next_if(|line| !line.starts_with("$ ") && !line.starts_with("```")) {
                        shown += &format!("{line}\n");
                    }
                    let is_installed = |program: &&str| Command::new(program).arg("--version").output().is_ok();
                    let actual = match OPTIONAL_PROGRAMS
                        .iter()
                        .filter(|program| command.contains(**program))
                        .all(is_installed)
                    {
                        true => self.run(working_dir, command),
                        false => shown.clone(),
                    };
                    let is_same = shown.lines().map(normalize).eq(actual.lines().map(normalize));
                    read += if is_same { &shown } else { &actual };
                }
                _ => {}
            }
        }
        read
    }

    #[track_caller]
    fn check(&mut self, path: &str, working_dir: &str, runs_scripts: bool) {
        let path = root().join(path);
        let page = fs::read_to_string(&path).unwrap();
        let read = self.read(&page, working_dir, runs_scripts);
        if std::env::var_os("LEAT_WRITE_DOCS").is_some() {
            return fs::write(path, read).unwrap();
        }
        let differs = page.lines().zip(read.lines()).find(|(shown, actual)| shown != actual);
        assert!(page == read, "{}: the page shows, and a reader gets:\n{differs:#?}\n{read}", path.display());
    }
}

impl Drop for DocSession {
    fn drop(&mut self) {
        for broker in &mut self.brokers {
            _ = broker.kill();
            _ = broker.wait();
        }
        if self.directory.path().join("leat-cluster/cluster.json").exists() {
            _ = self.shell("", "leat cluster down").output();
        }
    }
}

#[test]
fn the_tour_matches_actual_output() {
    DocSession::new().check("docs/tour.md", "", false);
}

#[test]
fn the_security_page_matches_actual_output() {
    DocSession::new().check("docs/security.md", "", false);
}

/// A reader tries the examples on the README's broker, so their names must not collide.
#[test]
fn the_readme_and_then_the_examples_match_actual_output() {
    let mut session = DocSession::new();
    session.check("README.md", "", false);
    let entries = fs::read_dir(root().join("docs/examples")).unwrap().map(|entry| entry.unwrap().path());
    let mut directories: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    directories.sort();
    for directory in directories {
        let working_dir = format!("docs/examples/{}", directory.file_name().unwrap().to_str().unwrap());
        session.check(&format!("{working_dir}/README.md"), &working_dir, true);
    }
}
