"""Measures the CPU time that the client crate and librdkafka need to produce to and consume from
one broker. Each load lasts only a second or two, so the clients take several turns in alternating
order."""

import statistics
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from ..workspace import leat_binary
from .leat_peer import LeatPeer
from .machine import run_client
from .rdkafka import RdKafka
from .session import FLAT, PARTITIONS
from .wire import Connection, first_acknowledged

# Record counts by value size.
RECORDS = {1024: 1_000_000, 100: 3_000_000}
Figures = dict[str, float]


def turn(broker: LeatPeer, topic: str, size: int, records: int, clients: Mapping[str, Path | None]) -> Figures:
    """Returns the process's CPU seconds per GB. Each client is a `leat` binary, except for `librdkafka`,
    whose records they all read."""
    rdkafka, source, cpu_s = RdKafka(), f"{topic}-librdkafka", {}

    def crate(binary: Path, *words: object) -> float:
        return run_client([binary, "bench", *words, "-b", broker.bootstrap, "--records", records]).cpu

    with Connection(broker.port) as connection:
        for client in clients:
            connection.create_topic(f"{topic}-{client}", PARTITIONS, None)
    for client, binary in clients.items():
        cpu_s[f"produce {size} {client}"] = (
            crate(binary, "produce", f"{topic}-{client}", "--size", size, *FLAT) if binary
            else rdkafka.produce(broker, source, records, size)["client_cpu_s"])
    for client, binary in clients.items():
        cpu_s[f"consume {size} {client}"] = (
            crate(binary, "consume", source) if binary else rdkafka.consume(broker, source, records, size, PARTITIONS)["client_cpu_s"])
    with Connection(broker.port) as connection:
        for client in clients:
            connection.delete_topic(f"{topic}-{client}")
    return {name: seconds * 1e9 / (records * size) for name, seconds in cpu_s.items()}


def rounds(root: Path, turns: int, records: Mapping[int, int], crates: Mapping[str, Path]) -> Iterator[Figures]:
    clients: dict[str, Path | None] = {**crates, "librdkafka": None}
    with tempfile.TemporaryDirectory(dir=root) as directory:
        broker = LeatPeer(directory)
        server = broker.start()
        try:
            first_acknowledged(server, broker.port, [("first", 0)])
            for number in range(turns):
                found = [turn(broker, f"turn-{number}-{size}", size, count, clients) for size, count in records.items()]
                yield {name: cpu for figures in found for name, cpu in figures.items()}
                clients = dict(reversed(clients.items()))
        finally:
            server.stop(kill=True)


def measure(root: Path, turns: int) -> Figures:
    """Returns the medians of the turns."""
    found = list(rounds(root, turns, RECORDS, {"crate": leat_binary()}))
    return {name: statistics.median(one[name] for one in found) for name in found[0]}
