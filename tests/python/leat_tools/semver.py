"""Checks the public crates against the APIs of all releases with cargo-semver-checks.
Builds the tool from crates.io on first use, and caches it with the releases' rustdoc output."""

import argparse
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from .cache import run_quietly, tools_cache
from .releases import RELEASES, extract_source
from .workspace import ROOT, target_dir

# The tool must support the rustdoc JSON format of the Rust toolchain in use.
TOOL_VERSION = "0.51.0"
CRATES = ("leat_protocol", "leat_client", "leat_broker")
# The tool cannot follow re-exports from other crates, and reports them as removed. These items are
# checked by compiling tests/api/leat_broker.rs instead.
REEXPORTS = re.compile(
    r"(enum|struct|function|module)_missing: \w+ leat_broker::(Config|Error|Survived|Survivor|open_log_levels|fetch_session(::\w+)?)"
)
RUSTDOC_FLAGS = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow"


def install() -> Path:
    """Builds without optimization, because an optimized build takes longer than all the checks."""
    root = tools_cache() / f"cargo-semver-checks-{TOOL_VERSION}"
    tool = root / "bin/cargo-semver-checks"
    if not tool.exists():
        profile = ("--debug", "--config", "profile.dev.debug=false", "--config", 'profile.dev.package."*".opt-level=0')
        with tempfile.TemporaryDirectory() as target:
            run_quietly("cargo", "install", "--locked", *profile, "--target-dir", target, "--root", root,
                        f"cargo-semver-checks@{TOOL_VERSION}", env={"CARGO_INCREMENTAL": 0})
    return tool


def document(source: Path, output: Path) -> Path:
    """Writes the rustdoc JSON of the public crates. All source trees share one target directory and the
    same flags, so that their dependencies are checked once."""
    target = target_dir() / "semver"
    packages = [f"--package={crate.replace('_', '-')}" for crate in CRATES]
    shutil.rmtree(target / "doc", ignore_errors=True)
    run_quietly("cargo", "doc", "--locked", "--no-deps", "--lib", *packages, "--target-dir", target,
                cwd=source, env={"RUSTC_BOOTSTRAP": 1, "RUSTFLAGS": "", "RUSTDOCFLAGS": RUSTDOC_FLAGS})
    shutil.rmtree(output, ignore_errors=True)
    return Path(shutil.move(target / "doc", output))


def document_release(commit: str) -> Path:
    rustc = subprocess.check_output(["rustc", "--version"], text=True).split()[1]
    output = tools_cache() / f"rustdoc-{commit}-{rustc}"
    if all((output / f"{crate}.json").exists() for crate in CRATES):
        return output
    with tempfile.TemporaryDirectory() as source:
        extract_source(commit, Path(source))
        return document(Path(source), output)


def parse_findings(report: str) -> set[str]:
    """Returns `lint: item` for each failure in the tool's report, without source locations."""
    findings = set()
    for lint, items in re.findall(r"^--- failure (\w+):.*?^Failed in:\n((?:  [^\n]*\n?)+)", report, re.MULTILINE | re.DOTALL):
        findings |= {f"{lint}: " + re.sub(r",? (previously )?(in|at)( file)? \S+:\d+", "", item.strip()) for item in items.splitlines()}
    return findings


def breaking_changes(tool: Path, crate: str, old: Path, new: Path) -> set[str]:
    inputs = (f"--baseline-rustdoc={old / crate}.json", f"--current-rustdoc={new / crate}.json")
    command: list[Path | str] = [tool, "semver-checks", *inputs, "--release-type", "minor", "--color", "never"]
    result = subprocess.run(command, capture_output=True, text=True, env=os.environ | {"NO_COLOR": "1"})
    findings = parse_findings(result.stdout)
    if result.returncode != 0 and not findings:
        raise SystemExit(f"cargo-semver-checks failed on {crate}:\n{result.stdout}{result.stderr}")
    return {finding for finding in findings if not REEXPORTS.fullmatch(finding)}


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    tool = install()
    releases = {commit: document_release(commit) for commit in RELEASES}
    current = document(ROOT, target_dir() / "semver/current")
    latest, total = RELEASES[-1], 0
    for crate in CRATES:
        for commit, docs in releases.items():
            changes = breaking_changes(tool, crate, docs, current)
            # Where two releases contradict each other, only the latest can be matched.
            released = changes & breaking_changes(tool, crate, docs, releases[latest]) if changes and commit != latest else set()
            print(f"{crate} against {commit}: {len(changes - released)} breaking changes", flush=True)
            for change in sorted(changes):
                print(f"  {change}" + (f" (already released in {latest})" if change in released else ""))
            total += len(changes - released)
    return int(total > 0)
