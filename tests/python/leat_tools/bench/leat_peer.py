"""A `leat` binary as a benchmark peer, with the interface of `KafkaPeer`."""

from collections.abc import Mapping
from pathlib import Path

from ..leat import Leat
from ..ports import free_port
from ..workspace import leat_binary
from .machine import BROKER_CPU


class LeatPeer:
    # Set by `start`.
    server: Leat

    def __init__(self, root: Path | str, binary: Path | None = None, cpu: str | None = BROKER_CPU) -> None:
        self.root, self.port, self.cpu = Path(root) / "leat", free_port(), cpu
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.binary = binary or leat_binary()

    def start(self, data: str = "data", settings: Mapping[str, object] | None = None) -> Leat:
        """Defaults to page-cache durability, as Kafka does. The rows with fsync measure Leat's own default."""
        settings = {"log.flush.interval.messages": 2**63 - 1, **(settings or {})}
        self.server = Leat(
            self.root / data, listen=self.bootstrap, settings=settings, binary=self.binary, cpu=self.cpu, own_session=True)
        return self.server
