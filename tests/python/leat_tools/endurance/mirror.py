"""A topic that a mirror copies from a broker outside the cluster."""

import json

from ..cluster import Cluster
from ..leat import run_leat
from .brokers import RETENTION_S, Brokers
from .model import LANES, amount
from .workload import Workload, retry, send


class Mirrored(Workload):
    """Writes to the source. A `Reader` checks the copy."""

    end = 0

    def __init__(self, name: str, brokers: Brokers, source: Cluster) -> None:
        super().__init__(name, brokers)
        self.source = source

    def create(self) -> None:
        source = self.source.bootstrap
        # The copy gets the source's retention, and not the default of its own cluster.
        configs = (f"-cretention.ms={2 * RETENTION_S * 1000}", f"-csegment.ms={RETENTION_S * 250}")
        run_leat("topic", "create", self.name, "-p", LANES, *configs, "-b", source)
        retry(self.brokers.command, "mirror", "create", self.name, "--source", source, "--topics", self.name, applied=("exists",))

    def connect(self) -> None:
        self.writer = self.producer({"bootstrap.servers": self.source.bootstrap, "security.protocol": "PLAINTEXT"})

    def step(self) -> None:
        ids = range(self.end, self.end + LANES)
        send(self.writer, self.name, [{"value": json.dumps({"id": id, "amount": amount(id)}), "partition": id % LANES} for id in ids])
        self.end += LANES
        self.checked()

    def check_restored(self) -> None:
        # A restored mirror does not run, so only what it had copied is due.
        self.end = 0
