//! Reads the steps of a procedure from docs/guides/security.md.

use std::fs;
use std::sync::LazyLock;

static PAGE: LazyLock<String> =
    LazyLock::new(|| fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guides/security.md")).unwrap());

/// One instruction to the reader.
#[derive(Debug)]
pub(super) enum Step {
    /// A block after "Save this as `NAME`".
    Save { name: String, contents: String },
    /// An `sh` block.
    Run(String),
    /// A `text` block: a command after its prompt, and a part of what it prints.
    Output { command: String, excerpt: String },
    /// A `diff` block, or a `toml` block as added lines: a change to every broker's configuration.
    Configure(String),
    /// "Start the clients with `FILE`", or "Restart".
    StartClients(String),
}

fn heading(line: &str) -> Option<&str> {
    line.strip_prefix("## ").or_else(|| line.strip_prefix("### "))
}

pub(super) fn headings() -> impl Iterator<Item = &'static str> {
    PAGE.lines().filter_map(heading)
}

/// The code span that follows `words` in `prose`.
fn code_after(prose: &str, words: &str) -> Option<String> {
    let (_, rest) = prose.split_once(&format!("{words} `"))?;
    rest.split('`').next().map(str::to_owned)
}

/// The steps between a heading and the next one.
pub(super) fn steps(section: &str) -> Vec<Step> {
    let from_heading = PAGE.lines().skip_while(|line| heading(line) != Some(section));
    let mut lines = from_heading.skip(1).take_while(|line| heading(line).is_none());
    let (mut steps, mut prose) = (Vec::new(), String::new());
    while let Some(line) = lines.next() {
        let Some((indent, language)) = line.split_once("```") else {
            prose = format!("{prose} {}", line.trim());
            continue;
        };
        let block = lines.by_ref().take_while(|line| line.trim() != "```");
        let block: String = block.map(|line| format!("{}\n", line.strip_prefix(indent).unwrap_or(line))).collect();
        steps.extend(code_after(&prose, "the clients with").map(Step::StartClients));
        steps.extend(match (code_after(&prose, "Save this as"), language) {
            (Some(name), _) => Some(Step::Save { name, contents: block }),
            (None, "sh") => Some(Step::Run(block)),
            (None, "diff") => Some(Step::Configure(block)),
            (None, "toml") => Some(Step::Configure(block.lines().map(|line| format!("+{line}\n")).collect())),
            (None, "text") => {
                let (command, excerpt) = block.strip_prefix("$ ").and_then(|text| text.split_once('\n')).unwrap();
                Some(Step::Output { command: command.to_owned(), excerpt: excerpt.replace("...\n", "") })
            }
            (None, "console") => None,
            (None, other) => panic!("`{section}` has a `{other}` block, which no test runs"),
        });
        prose.clear();
    }
    steps.extend(code_after(&prose, "the clients with").map(Step::StartClients));
    steps
}
