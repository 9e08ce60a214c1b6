"""Follows the brokers' logs."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

FAILURE = re.compile(r"panicked|^\S+\s+ERROR ")
# A backup needs its coordinator and all leaders. `Backups` fails the run unless a later one succeeds.
EXPECTED = re.compile(r"a backup failed error=.*(metadata leader|has no leader|confirmed its leader|broker \d is unreachable)")
# Release 0.3.0 logs this while a snapshot replaces a coordinator's log, and then loads it.
EXPECTED_BEFORE_UPGRADE = re.compile(r"could not load a coordinator .* reason=its partition is not open $")
# While the store is cut off, a snapshot cannot replace a tiered log without leaving it to the operator.
UNVERIFIED = re.compile(r"could not verify the chunks of a log partition=(\S+) error=cannot read s3://")
KEPT = re.compile(r'keeping a replaced log, .* partition="(.+)"')


class Logs:
    def __init__(self, root: Path) -> None:
        self.root, self.positions = root, Counter[Path]()
        self.upgraded: set[Path] = set()
        self.unverified: set[tuple[Path, str]] = set()

    def failures(self) -> Iterator[str]:
        """The panics and errors since the last call."""
        for path in sorted(self.root.glob("*/node-*.log")):
            with open(path, "rb") as log:
                log.seek(self.positions[path])
                complete = log.read().rpartition(b"\n")[0]
            self.positions[path] += len(complete)
            for line in complete.decode(errors="replace").splitlines():
                if not self._is_expected(path, line) and FAILURE.search(line):
                    yield f"{path.relative_to(self.root)}: {line}"

    def _is_expected(self, path: Path, line: str) -> bool:
        """Call it for every line, since that depends on the earlier ones."""
        # Only an upgraded broker has this listener.
        if line.startswith("postgres="):
            self.upgraded.add(path)
        if match := UNVERIFIED.search(line):
            self.unverified.add((path, match[1]))
        if (match := KEPT.search(line)) and (path, match[1]) in self.unverified:
            self.unverified.remove((path, match[1]))
            return True
        return bool(EXPECTED.search(line) or (path not in self.upgraded and EXPECTED_BEFORE_UPGRADE.search(line)))
