"""Measures the CPU time that the client crate and librdkafka need to produce to and consume from
one broker. Each load lasts only a second or two, so the clients take several turns in alternating
order."""

from collections.abc import Mapping
from pathlib import Path

from .. import rdkafka
from ..leat_peer import LeatPeer
from ..machine import run_client
from ..section import Section
from ..steal import Figures
from ..wire import Connection, first_acknowledged
from .log import FLAT, PARTITIONS

# Record counts by value size.
RECORDS = {1024: 1_000_000, 100: 3_000_000}


def turn(broker: LeatPeer, topic: str, size: int, records: int, clients: Mapping[str, Path | None]) -> Figures:
    """Returns the process's CPU seconds per GB. Each client is a `leat` binary, except for `librdkafka`,
    whose records they all read."""
    source, cpu_s = f"{topic}-librdkafka", {}

    def crate(binary: Path, *words: object) -> float:
        return run_client([binary, "bench", *words, "-b", broker.bootstrap, "--records", records]).cpu

    with Connection(broker.port) as connection:
        for client in clients:
            connection.create_topic(f"{topic}-{client}", PARTITIONS, None)
    for client, binary in clients.items():
        cpu_s[f"produce {size} {client}"] = (
            crate(binary, "produce", f"{topic}-{client}", "--size", size, *FLAT) if binary
            else rdkafka.produce(broker.bootstrap, source, records, size))
    for client, binary in clients.items():
        cpu_s[f"consume {size} {client}"] = (
            crate(binary, "consume", source) if binary else rdkafka.consume(broker.bootstrap, source, records, PARTITIONS))
    with Connection(broker.port) as connection:
        for client in clients:
            connection.delete_topic(f"{topic}-{client}")
    return {name: seconds * 1e9 / (records * size) for name, seconds in cpu_s.items()}


def measure(section: Section) -> None:
    records = {size: count * section.sizes.load_records // RECORDS[1024] for size, count in RECORDS.items()}
    clients = {"leat": section.binary, **({"baseline": section.baseline} if section.baseline else {}), "librdkafka": None}
    section.versions["librdkafka"] = rdkafka.version()
    broker = LeatPeer(section.directory)
    with broker.start() as server:
        first_acknowledged(server, broker.port, [("first", 0)])
        for number in range(section.sizes.rounds):
            found = [turn(broker, f"turn-{number}-{size}", size, count, clients) for size, count in records.items()]
            section.record("clients", "cpu_s_per_gb", {name: cpu for figures in found for name, cpu in figures.items()})
            clients = dict(reversed(clients.items()))
