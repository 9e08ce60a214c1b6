"""Follows the brokers' logs."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

FAILURE = re.compile(r"panicked|^\S+\s+ERROR ")
# A backup needs its coordinator and all leaders. `Backups` fails the run unless a later one succeeds.
EXPECTED = re.compile(r"a backup failed error=.*(metadata leader|has no leader|confirmed its leader|broker \d is unreachable)")


class Logs:
    def __init__(self, root: Path) -> None:
        self.root, self.positions = root, Counter[Path]()

    def failures(self) -> Iterator[str]:
        """The panics and errors since the last call."""
        for path in sorted(self.root.glob("*/node-*.log")):
            with open(path, "rb") as log:
                log.seek(self.positions[path])
                complete = log.read().rpartition(b"\n")[0]
            self.positions[path] += len(complete)
            for line in complete.decode(errors="replace").splitlines():
                if FAILURE.search(line) and not EXPECTED.search(line):
                    yield f"{path.relative_to(self.root)}: {line}"
