//! Runs the commands of the README and of pages of the manual in order, and checks that each prints the
//! output shown. On some pages, it also runs each `sql` block, whose output is a `text` block right after it.
//!
//! Retention runs continuously, so output that would be valid only for a few minutes fails here
//! too. `LEAT_WRITE_DOCS=1` writes the actual outputs into the pages.

use std::fs;
use std::iter::Peekable;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::str::Lines;
use std::time::Duration;

use tempfile::TempDir;

use crate::harness::{Process, free_base_port, free_port, shell_command, wait_until};

/// The ports in the pages: a broker's Kafka and HTTP ports, and those of a three-node cluster.
const DOCUMENTED_PORTS: [u16; 12] = [9092, 9644, 19092, 19093, 19094, 19192, 19193, 19194, 19292, 19293, 19294, 19432];

/// The retention check interval.
const RETENTION_INTERVAL: Duration = Duration::from_millis(50);

/// A simulated terminal session, in a copy of the repository's pages and data.
struct DocSession {
    brokers: Vec<Process>,
    directory: TempDir,
    /// The actual ports that replace [`DOCUMENTED_PORTS`].
    ports: Vec<u16>,
    runs_sql: bool,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Free ports, spaced like those in the pages.
fn allocate_ports() -> Vec<u16> {
    let base_port = free_base_port();
    let cluster = DOCUMENTED_PORTS[2..].iter().map(|port| port - DOCUMENTED_PORTS[2] + base_port);
    [free_port(), free_port()].into_iter().chain(cluster).collect()
}

/// Replaces the ports `from` with the ports `to`. A count that equals a port stays.
fn replace_ports(text: &str, from: &[u16], to: &[u16]) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(|char: char| char.is_ascii_digit()) {
        let end = rest[at..].find(|char: char| !char.is_ascii_digit()).map_or(rest.len(), |length| at + length);
        let known = rest[at..end].parse().ok().and_then(|port: u16| from.iter().position(|known| *known == port));
        out.push_str(&rest[..at]);
        let known = known.filter(|_| ["127.0.0.1:", "localhost:", "port "].iter().any(|prefix| out.ends_with(prefix)));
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
        for shown in ["cli", "docs"] {
            symlink(root().join(shown), directory.path().join(shown)).unwrap();
        }
        DocSession { brokers: Vec::new(), directory, ports: allocate_ports(), runs_sql: false }
    }

    fn with_sql() -> DocSession {
        let mut session = DocSession::new();
        session.runs_sql = true;
        session
    }

    /// A shell that inherits the variables exported by earlier ones.
    fn shell(&self, working_dir: &str, command: &str) -> Command {
        let env_file = self.directory.path().join("known").display().to_string();
        let command = replace_ports(command, &DOCUMENTED_PORTS, &self.ports);
        let script =
            format!("[ -f {env_file} ] && . {env_file}; {command}\nended=$?; export -p > {env_file}; exit $ended");
        let mut shell = shell_command("sh", self.directory.path());
        shell.args(["-c", &script]).current_dir(self.directory.path().join(working_dir));
        shell.env("LEAT_BOOTSTRAP_SERVER", format!("127.0.0.1:{}", self.ports[0]));
        shell
    }

    /// Runs a command and returns its output. Retries an incomplete query, since a busy machine may
    /// exceed the query's wait time.
    fn run(&mut self, working_dir: &str, command: &str) -> String {
        wait_until(&format!("`{command}` is complete"), || {
            Some(self.run_once(working_dir, command)).filter(|text| !text.contains(" is not complete. Pipeline "))
        })
    }

    fn run_once(&mut self, working_dir: &str, command: &str) -> String {
        if command.starts_with("leat broker") {
            return self.start(&format!("exec {command}"));
        }
        // Gives retention the time to delete what it must not.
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
        let broker = Process::serve(&mut shell);
        // A secured broker also prints two example commands.
        let count = if command.contains("--secure") { 5 } else { 3 };
        wait_until("the broker has printed its hints", || broker.output().matches('\n').count() >= count);
        let text: String = broker.output().split_inclusive('\n').take(count).collect();
        self.brokers.push(broker);
        replace_ports(&text, &self.ports, &DOCUMENTED_PORTS)
    }

    /// Runs a page's commands in `working_dir`, and returns the page with their actual outputs.
    fn read(&mut self, page: &str, working_dir: &str, runs_scripts: bool) -> String {
        let (mut block, mut file, mut read) = ("", None, String::new());
        let mut lines = page.lines().peekable();
        while let Some(line) = lines.next() {
            read += &format!("{line}\n");
            match (block, line.strip_prefix("```")) {
                ("", Some("sql")) if self.runs_sql && file.is_none() => read += &self.read_sql(&mut lines, working_dir),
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
                    let actual = self.run(working_dir, command);
                    let is_same = shown.lines().map(normalize).eq(actual.lines().map(normalize));
                    read += if is_same { &shown } else { &actual };
                }
                _ => {}
            }
        }
        read
    }

    /// Runs the rest of an `sql` block, and returns it with its actual output if the page shows one.
    fn read_sql(&mut self, lines: &mut Peekable<Lines<'_>>, working_dir: &str) -> String {
        let rest_of_block = |lines: &mut Peekable<Lines<'_>>| -> String {
            lines.take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect()
        };
        let (script, path) = (rest_of_block(lines), self.directory.path().join("block.sql"));
        fs::write(&path, &script).unwrap();
        println!("{script}");
        let actual = self.run(working_dir, &format!("timeout 120 leat sql --file {}", path.display()));
        if !lines.clone().take(2).eq(["", "```text"]) {
            return format!("{script}```\n");
        }
        lines.nth(1);
        let shown = rest_of_block(lines);
        let is_same = shown.lines().map(str::trim_end).eq(actual.lines().map(str::trim_end));
        format!("{script}```\n\n```text\n{}```\n", if is_same { shown } else { actual })
    }

    #[track_caller]
    fn check(&mut self, path: &str, working_dir: &str, runs_scripts: bool) {
        let path = root().join(path);
        let page = fs::read_to_string(&path).unwrap();
        let read = self.read(&page, working_dir, runs_scripts);
        if std::env::var_os("LEAT_WRITE_DOCS").is_some() {
            if page != read {
                fs::write(path, read).unwrap();
            }
            return;
        }
        let differs = page.lines().zip(read.lines()).find(|(shown, actual)| shown != actual);
        assert!(page == read, "{}: the page shows, and a reader gets:\n{differs:#?}\n{read}", path.display());
    }
}

impl Drop for DocSession {
    fn drop(&mut self) {
        if self.directory.path().join("leat-cluster/cluster.json").exists() {
            _ = self.shell("", "leat cluster down").output();
        }
    }
}

#[test]
#[ignore = "needs curl, grep, jq and kcat"]
fn the_tour_matches_actual_output() {
    DocSession::new().check("docs/start/tour.md", "", false);
}

#[test]
fn the_security_page_matches_actual_output() {
    DocSession::new().check("docs/guides/security.md", "", false);
}

#[test]
#[ignore = "needs psql"]
fn the_tutorial_matches_actual_output() {
    DocSession::with_sql().check("docs/start/tutorial.md", "", false);
}

/// Each page that links to the sample data gets a broker with it. `LEAT_TEST_PAGE` selects pages by a part of their path.
#[test]
fn the_sql_pages_match_actual_output() {
    const SAMPLE_DATA: &str = "docs/reference/sql/sample-data.md";
    let (root, selected) = (root(), std::env::var("LEAT_TEST_PAGE").unwrap_or_default());
    let mut pages = crate::documents::pages_in(&root.join("docs/reference/sql"));
    pages.retain(|path| {
        path.to_string_lossy().contains(&selected) && fs::read_to_string(path).unwrap().contains("](sample-data.md")
    });
    assert!(pages.len() > 5 || !selected.is_empty(), "{pages:?}");
    for path in pages {
        let mut session = DocSession::with_sql();
        session.run("", "leat broker --data-dir data");
        session.check(SAMPLE_DATA, "", false);
        session.check(path.strip_prefix(&root).unwrap().to_str().unwrap(), "", false);
    }
}

#[test]
fn the_readme_matches_actual_output() {
    DocSession::with_sql().check("README.md", "", false);
}

/// A reader tries all examples on one broker, so their names must not collide.
#[test]
fn the_examples_match_actual_output() {
    let mut session = DocSession::new();
    session.run("", "leat broker --data-dir data");
    let entries = fs::read_dir(root().join("docs/guides/examples")).unwrap().map(|entry| entry.unwrap().path());
    let mut directories: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    directories.sort();
    for directory in directories {
        let working_dir = format!("docs/guides/examples/{}", directory.file_name().unwrap().to_str().unwrap());
        session.check(&format!("{working_dir}/README.md"), &working_dir, true);
    }
}
