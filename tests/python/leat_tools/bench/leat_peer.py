"""A `leat` binary as a benchmark peer, with the interface of `KafkaPeer`."""

import subprocess
from collections.abc import Mapping
from pathlib import Path

from ..leat import Leat
from ..ports import free_port
from ..workspace import ROOT, leat_binary
from .machine import BROKER_CPU, log_progress

# The address for SQL statements and metrics, in benchmarks that need them.
HTTP_PORT = free_port()
HTTP = f"127.0.0.1:{HTTP_PORT}"


def build() -> None:
    log_progress("building leat and floor")
    subprocess.run(["cargo", "build", "--release", "-p", "leat", "-p", "leat-bench"], cwd=ROOT, check=True)


class LeatPeer:
    name = "Leat"
    key = "leat"
    # Set by `start`.
    server: Leat

    def __init__(self, root: Path | str, http: str = "", binary: Path | None = None, cpu: str | None = BROKER_CPU) -> None:
        self.root, self.port, self.http, self.cpu = Path(root) / "leat", free_port(), http, cpu
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.binary = binary or leat_binary()

    @property
    def version(self) -> str:
        return subprocess.check_output([self.binary, "version"], text=True).split()[1]

    def start(self, data: str = "data", settings: Mapping[str, object] | None = None) -> Leat:
        """Defaults to page-cache durability, as Kafka does. The rows with fsync measure Leat's own default."""
        settings = {"log.flush.interval.messages": 2**63 - 1, **(settings or {})}
        self.server = Leat(
            self.root / data, listen=self.bootstrap, http=self.http, settings=settings, binary=self.binary, cpu=self.cpu, own_session=True)
        return self.server
