"""The Iceberg sink, with a directory as its warehouse: its CPU time beside that of Iceberg's sink on Kafka Connect, its memory
for many keys, and DuckDB's time for a table of many small commits."""

import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from importlib.metadata import version
from itertools import chain
from pathlib import Path
from typing import IO

from ...compat.systems import jars
from ...connectors.rig import Brokers
from ...connectors.transactions import repeating
from ...iceberg import duck
from ...java import kafka_classpath
from ...ports import free_address
from ...process import Server, broker_environment
from ...wait import wait_until
from ..kafka import JVM
from ..section import Section
from .partitions import jit_cpu

CONNECT_VERSION = "1.12.0"
COLUMNS = "id BIGINT, customer BIGINT, product STRING, amount DOUBLE, note STRING"
PARTITIONS, BUDGET_MIB, ROWS_PER_COMMIT, TIMEOUT_S = 4, 512, 500, 900
COMMIT_INTERVAL_MS = 5000
QUERY = "SELECT COUNT(*), SUM(id), COUNT(DISTINCT product), MAX(note), MAX(amount), MAX(customer) FROM iceberg_scan('{}')"


def row(number: int, key: int) -> str:
    mixed = number * 2654435761 % 2**32
    return f'{{"id":{key},"customer":{mixed % 100_000},"product":"product {mixed % 997}","amount":{mixed % 9973 / 100},"note":"note {mixed:08x}"}}\n'


class Warehouse:
    """A broker, and the directory of its tables."""

    def __init__(self, leat: Brokers, path: Path) -> None:
        self.leat, self.path = leat, path

    def location(self, table: str) -> Path:
        return self.path / "default" / table

    def create_stream(self, name: str, partitions: int = PARTITIONS) -> None:
        self.leat.sql(f"CREATE STREAM {name} ({COLUMNS}) WITH (kafka_topic='{name}', value_format='json', dialect='standard', partitions={partitions})")

    def create_sink(self, name: str, source: str, interval_ms: int = COMMIT_INTERVAL_MS) -> None:
        self.leat.sql(f"CREATE TABLE {name} FROM {source} WITH ('connector'='iceberg', 'commit-interval'='{interval_ms} ms')")

    def produce(self, topic: str, lines: Iterator[str], *flags: str) -> None:
        with self.producer(topic, *flags) as pipe:
            pipe.writelines(lines)

    @contextmanager
    def producer(self, topic: str, *flags: str) -> Iterator[IO[str]]:
        command = [str(self.leat.binary), "produce", topic, "-q", "-b", self.leat.bootstrap, *flags]
        with subprocess.Popen(command, stdin=subprocess.PIPE, text=True, env=broker_environment()) as process:
            assert process.stdin
            yield process.stdin
        assert process.returncode == 0, "the producer has failed"

    def row_count(self, table: str) -> int:
        """From the summary of the current snapshot. Hadoop replaces the version hint in two steps."""
        directory = self.location(table) / "metadata"
        try:
            metadata = json.loads((directory / f"v{(directory / 'version-hint.text').read_text().strip()}.metadata.json").read_bytes())
        except FileNotFoundError:
            return 0
        current = [each["summary"] for each in metadata.get("snapshots", []) if each["snapshot-id"] == metadata["current-snapshot-id"]]
        return sum(int(summary["total-records"]) - int(summary.get("total-position-deletes", 0)) for summary in current)

    def wait_rows(self, table: str, count: int, interval_s: float = 0.05) -> None:
        wait_until(lambda: f"{table} has {self.row_count(table)} of {count} rows", lambda: self.row_count(table) >= count, TIMEOUT_S, interval_s=interval_s)

    def check(self, table: str, count: int) -> None:
        """The table must have each id below `count` once."""
        with duck.connect() as connection:
            [found] = connection.execute(QUERY.format(self.location(table))).fetchall()
        assert found[:2] == (count, count * (count - 1) // 2), found


@contextmanager
def warehouse(section: Section, settings: Mapping[str, object] | None = None) -> Iterator[Warehouse]:
    with tempfile.TemporaryDirectory(dir=section.directory) as directory:
        (path := Path(directory, "lake")).mkdir()
        with Brokers(Path(directory), 1, binary=section.binary, settings={"leat.iceberg.url": path, **(settings or {})}) as leat:
            yield Warehouse(leat, path)


def start_connect(stack: ExitStack, lake: Warehouse, name: str) -> Server:
    """A standalone worker with one task, which appends the topic `name` to the table of that name."""
    converter, directory = "org.apache.kafka.connect.json.JsonConverter", lake.path.parent
    lake.leat.command("topic", "create", "control-iceberg", "--partitions", 1)
    files = {
        directory / "worker.properties": {
            "bootstrap.servers": lake.leat.bootstrap, "listeners": f"http://{free_address()}", "plugin.path": jars("iceberg"),
            "plugin.discovery": "service_load", "offset.storage.file.filename": directory / "offsets",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter", "value.converter": converter,
            "value.converter.schemas.enable": "false",
            # An idle task takes part in a commit only this often.
            "offset.flush.interval.ms": 1000,
        },
        directory / "sink.properties": {
            "name": name, "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "tasks.max": 1, "topics": name,
            "iceberg.tables": f"default.{name}", "iceberg.tables.auto-create-enabled": "true", "iceberg.catalog.type": "hadoop",
            "iceberg.catalog.warehouse": lake.path.as_uri(), "iceberg.control.commit.interval-ms": COMMIT_INTERVAL_MS,
            "iceberg.control.commit.timeout-ms": COMMIT_INTERVAL_MS,
        },
    }
    for file, properties in files.items():
        file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    worker = Server(["java", *JVM, "-cp", kafka_classpath(), "org.apache.kafka.connect.cli.ConnectStandalone", *files], directory / "connect.out")
    stack.callback(worker.stop, kill=True)
    return worker


def appends(section: Section, name: str) -> dict[str, float]:
    """Both sinks first get a quarter as many rows, to warm up. The broker's time includes the produce requests."""
    warm_up, count = section.sizes.iceberg_rows // 4, section.sizes.iceberg_rows
    with warehouse(section) as lake, ExitStack() as stack:
        lake.create_stream("orders")
        servers: list[Server] = [lake.leat.live]
        table = "orders" if name == "connect" else "lake"
        if name == "connect":
            servers.append(start_connect(stack, lake, table))
        else:
            lake.create_sink(table, "orders")

        def deliver(numbers: range) -> float:
            # A file lets the rows arrive as a backlog, faster than either sink writes them.
            with (file := lake.path.with_name("rows.json")).open("w") as output:
                output.writelines(row(number, number) for number in numbers)
            before = sum(server.usage().cpu for server in servers) - jit_cpu(servers)
            lake.leat.command("produce", "orders", file)
            lake.wait_rows(table, numbers.stop)
            return sum(server.usage().cpu for server in servers) - jit_cpu(servers) - before

        deliver(range(warm_up))
        cpu_s = deliver(range(warm_up, warm_up + count))
        lake.check(table, warm_up + count)
        return {"cpu_us_per_row": 1e6 * cpu_s / count}


@contextmanager
def anonymous_mib(server: Server) -> Iterator[list[float]]:
    """Yields the samples, since the kernel keeps no peak of RssAnon."""
    samples = [server.usage().anonymous_mib]
    with repeating(lambda: samples.append(server.usage().anonymous_mib)):
        yield samples


def upserts(section: Section) -> None:
    """Writes each key, and then a tenth of them again: before a restart, and after it. A new key marks the end."""
    keys = section.sizes.iceberg_keys
    with warehouse(section, {"leat.memory.bytes": BUDGET_MIB << 20}) as lake:
        columns, options = COLUMNS.replace("id BIGINT", "id BIGINT PRIMARY KEY"), "key_format='json', value_format='json', dialect='standard'"
        lake.leat.sql(f"CREATE TABLE orders ({columns}) WITH (kafka_topic='orders', {options}, partitions=1)")
        lake.create_sink("lake", "orders")

        def write(phase: int, written: Iterable[int]) -> None:
            lines = (f"{key}\t{row(key + phase * keys, key)}" for key in chain(written, [keys + phase]))
            lake.produce("orders", lines, "--key-delimiter", "\t")
            lake.wait_rows("lake", keys + phase + 1)

        for phase, title in enumerate(("upserts", "after a restart")):
            if phase:
                lake.leat.stop(1)
                lake.leat.launch(1)
            with anonymous_mib(lake.leat.live) as samples:
                lake.leat.wait_ready(1)
                write(phase, chain(() if phase else range(keys), range(phase, keys, 10)))
            section.record("keys", title, {"peak_mib": max(samples), "budget_mib": BUDGET_MIB})
        lake.check("lake", keys + 2)
        peaks = [figures["peak_mib"] for rounds in section.figures["keys"].values() for figures in rounds]
        assert max(peaks) <= BUDGET_MIB, "the broker exceeded its memory budget"


def read_ms(location: Path) -> float:
    """The median of queries on new connections, which have no cached metadata."""
    def once() -> float:
        with duck.connect() as connection:
            started = time.perf_counter()
            connection.execute(QUERY.format(location)).fetchall()
            return 1000 * (time.perf_counter() - started)

    return statistics.median(once() for _ in range(5))


def small_commits(section: Section) -> None:
    commits = section.sizes.iceberg_commits
    count = commits * ROWS_PER_COMMIT
    with warehouse(section) as lake:
        lake.create_stream("orders", partitions=1)
        lake.create_sink("gradual", "orders", interval_ms=1)
        with lake.producer("orders") as pipe:
            for first in range(0, count, ROWS_PER_COMMIT):
                pipe.write("".join(row(number, number) for number in range(first, first + ROWS_PER_COMMIT)))
                pipe.flush()
                lake.wait_rows("gradual", first + ROWS_PER_COMMIT, interval_s=0.005)
        lake.leat.stop(1)
        lake.check("gradual", count)
        write_at_once(lake, count)
        for _ in range(section.sizes.rounds):
            for table in "gradual", "whole":
                section.record("small commits", table, {"read_ms": read_ms(lake.location(table))})


def write_at_once(lake: Warehouse, count: int) -> None:
    lake.leat.start(1)
    lake.create_sink("whole", "orders")
    lake.wait_rows("whole", count)
    lake.leat.stop(1)
    lake.check("whole", count)


def measure(section: Section) -> None:
    section.versions |= {"connect": CONNECT_VERSION, "duckdb": version("duckdb")}
    for _ in range(section.sizes.rounds):
        for name in "leat", "connect":
            with section.attempt(name):
                section.record("appends", name, appends(section, name))
    with section.attempt("upserts"):
        upserts(section)
    with section.attempt("small commits"):
        small_commits(section)
