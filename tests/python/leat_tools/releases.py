"""Tests this build against an earlier release. RELEASE is a commit or tag, which is built from the
history, or the path of a `leat` binary."""

import argparse
import os
import subprocess
import tempfile
from pathlib import Path

from .cache import tools_cache
from .workspace import ROOT, target_dir

# As named in tests/released, oldest first.
RELEASES = ("b63ded3", "b81221a", "be43a59", "b78a4722")


def commit_of(release: str) -> str:
    """Has a fixed length, unlike Git's abbreviation, which grows with the repository."""
    return subprocess.check_output(["git", "rev-parse", "--verify", f"{release}^{{commit}}"], cwd=ROOT, text=True)[:8]


def extract_source(commit: str, directory: Path) -> None:
    # `--touch` makes Cargo rebuild crates that another tree has left in the target directory.
    subprocess.run(["tar", "--extract", "--touch"], input=subprocess.check_output(["git", "archive", commit], cwd=ROOT), cwd=directory, check=True)


def optimized_path(commit: str) -> Path:
    return tools_cache() / "releases" / commit / "leat"


def build_optimized(commit: str) -> Path:
    """Builds with the commit's own release profile, unless the cache has the binary. Keeps nothing else."""
    binary = optimized_path(commit)
    if not binary.exists():
        binary.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=binary.parent) as source:
            extract_source(commit, Path(source))
            subprocess.run(["cargo", "build", "--locked", "--release", "--package", "leat", "--target-dir", "target"], cwd=source, check=True)
            Path(source, "target/release/leat").rename(binary)
    return binary


def release_binary(release: str) -> str:
    """The optimized binary if it is cached, or else a debug build, which takes less time."""
    if os.path.isfile(release) and os.access(release, os.X_OK):
        return str(Path(release).resolve())
    commit = commit_of(release)
    if optimized_path(commit).exists():
        return str(optimized_path(commit))
    directory = target_dir() / "releases" / commit
    source, target = directory / "source", directory / "target"
    if not (source / "Cargo.toml").exists():
        subprocess.run(["git", "worktree", "prune"], cwd=ROOT, check=True)
        subprocess.run(["git", "worktree", "add", "--quiet", "--detach", source, commit], cwd=ROOT, check=True)
    subprocess.run(["cargo", "build", "--quiet", "--package", "leat", "--target-dir", target], cwd=source, check=True)
    return str(target / "debug/leat")


def run_ignored_test(pattern: str, **env: str) -> int:
    command = ["cargo", "test", "--quiet", "--workspace", "--test", "it", pattern, "--", "--ignored", "--nocapture"]
    return subprocess.run(command, cwd=ROOT, env=os.environ | env).returncode


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    actions = parser.add_subparsers(dest="action", required=True)
    keep = actions.add_parser("keep", help="archive the release's data directories in tests/released/NAME")
    keep.add_argument("name", metavar="NAME", help="name of the release")
    keep.add_argument("release", metavar="RELEASE", nargs="?", help="default: NAME")
    upgrade = actions.add_parser("upgrade", help="upgrade three brokers under load, roll them back, and upgrade them again")
    upgrade.add_argument("release", metavar="RELEASE", nargs="?", default=RELEASES[-1], help="the release to upgrade from, at least 0.4.0; default: %(default)s")
    build = actions.add_parser("build", help="build the release's optimized binary into the user's cache, and print its path")
    build.add_argument("commit", metavar="COMMIT", nargs="?", default=RELEASES[-1], help="a commit or tag; default: %(default)s")
    args = parser.parse_args()
    if args.action == "build":
        print(build_optimized(commit_of(args.commit)))
        return 0
    if args.action == "upgrade":
        return run_ignored_test("::previous_binary_", LEAT_TEST_FROM=release_binary(args.release))
    return run_ignored_test("released::generate::", LEAT_BIN=release_binary(args.release or args.name), LEAT_TEST_RELEASE=args.name)
