"""A sink with its Iceberg table, and one that also knows which rows the table must have."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import pyarrow as pa
from pyiceberg.manifest import DataFile, DataFileContent
from pyiceberg.table import Table

from ..connectors.rig import Brokers
from ..sql_client import StatementError
from ..wait import TIMEOUT_S, wait_until
from .lakes import Lake
from .rig import Rig
from .rows import Rows, counted, difference, from_arrow

READERS = ("pyiceberg", "duckdb", "spark")
SMOKE_READERS = READERS[:2]


def declare(leat: Brokers, name: str, columns: str, modifier: str = "", partitions: int = 3) -> None:
    """Declares a topic of JSON: as a table if it has a key, or else as a stream."""
    kind, key = ("TABLE", ", key_format='json'") if "PRIMARY KEY" in columns else ("STREAM", "")
    options = f"kafka_topic='{name}', value_format='json', dialect='standard', partitions={partitions}{key}"
    leat.sql(f"CREATE {modifier} {kind} {name} ({columns}) WITH ({options})")


def append(leat: Brokers, topic: str, values: Iterable[object]) -> None:
    leat.command("produce", topic, text="".join(f"{json.dumps(value)}\n" for value in values))


def upsert(leat: Brokers, topic: str, values: Mapping[Any, object]) -> None:
    """The value None deletes its key."""
    records = ({"key": json.dumps(key), "value": None if value is None else json.dumps(value)} for key, value in values.items())
    leat.command("produce", topic, "--input", "records", text="".join(f"{json.dumps(record)}\n" for record in records))


class Sink:
    def __init__(self, rig: Rig, leat: Brokers, lake: Lake, name: str, options: Mapping[str, str] | None = None) -> None:
        self.rig, self.leat, self.lake, self.name = rig, leat, lake, name
        self.options = {"connector": "iceberg", "commit-interval": "50 ms", **lake.options, **(options or {})}

    @property
    def with_clause(self) -> str:
        return "WITH (" + ", ".join(f"'{key}'='{value}'" for key, value in self.options.items()) + ")"

    def read_from(self, source: str, modifier: str = "") -> None:
        self.leat.sql(f"CREATE {modifier} TABLE {self.name} FROM {source} {self.with_clause}")

    def read_query(self, query: str) -> None:
        self.leat.sql(f"CREATE TABLE {self.name} {self.with_clause} AS {query}")

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.leat.sql(f"PAUSE {self.name}")
        self.leat.wait_state(self.name, "paused")
        yield
        self.leat.sql(f"RESUME {self.name}")

    def wait_failure(self) -> str:
        return str(self.leat.wait_state(self.name, "failed")["error"])

    def refusal(self, action: Callable[[], object]) -> str:
        """The error of a statement, or else the one that the sink then has."""
        try:
            action()
        except StatementError as error:
            return str(error)
        return str(wait_until(f"{self.name} has an error", lambda: self.leat.connectors()[self.name]["error"]))

    @property
    def table(self) -> Table:
        table = self.lake.load(self.name)
        assert table, f"{self.name} does not exist"
        return table

    @property
    def snapshot_id(self) -> int:
        snapshot = self.table.current_snapshot()
        assert snapshot, f"{self.name} has no snapshot"
        return int(snapshot.snapshot_id)

    def live_files(self, content: DataFileContent = DataFileContent.DATA) -> list[DataFile]:
        table = self.table
        manifests = snapshot.manifests(table.io) if (snapshot := table.current_snapshot()) else []
        files = [entry.data_file for manifest in manifests for entry in manifest.fetch_manifest_entry(table.io)]
        return [file for file in files if file.content == content]

    def referenced_files(self) -> set[str]:
        """The manifest lists, manifests, data files and delete files of all snapshots, relative to the table's location."""
        table = self.table
        manifests = {manifest.manifest_path: manifest for snapshot in table.snapshots() for manifest in snapshot.manifests(table.io)}
        files = [entry.data_file.file_path for manifest in manifests.values() for entry in manifest.fetch_manifest_entry(table.io)]
        paths = *(snapshot.manifest_list for snapshot in table.snapshots()), *manifests, *files
        return {path.split(f"/{self.lake.namespace}/{self.name}/")[1] for path in paths}

    def spark(self, statement: str) -> list[dict[str, Any]]:
        """Runs a statement, in which `{table}` is the table."""
        spark = self.rig.shared.spark
        return list(spark.sql(statement.format(table=self.lake.in_spark(spark, self.name))).to_pylist())

    def call(self, procedure: str, *arguments: str) -> list[dict[str, Any]]:
        """Calls one of Iceberg's procedures in Spark."""
        catalog = self.lake.in_spark(self.rig.shared.spark, self.name).split(".")[0]
        return self.spark(f"CALL {catalog}.system.{procedure}({', '.join(['table => {table!r}', *arguments])})")

    def read(self, reader: str = "pyiceberg", where: str = "true") -> pa.Table:
        if reader == "pyiceberg":
            table = self.lake.load(self.name)
            return table.scan(row_filter=where).to_arrow() if table else pa.table({})
        if reader == "duckdb":
            duck = self.rig.duckdb
            return duck.execute(f"SELECT * FROM {self.lake.in_duckdb(duck, self.name)} WHERE {where}").to_arrow_table()
        spark = self.rig.shared.spark
        return spark.sql(f"SELECT * FROM {self.lake.open_in_spark(spark, self.name)} WHERE {where}")

    def rows(self, reader: str = "pyiceberg", where: str = "true") -> Rows:
        return from_arrow(self.read(reader, where))

    def wait_rows(self, expected: Rows, timeout_s: float = TIMEOUT_S) -> None:
        def has_them() -> bool:
            connector = self.leat.connectors()[self.name]
            assert connector["state"] != "failed", connector
            return self.rows() == expected

        wait_until(lambda: f"{self.name} has {difference(self.rows(), expected)}", has_them, timeout_s)

    def check(self, expected: Rows, readers: Sequence[str] = READERS, where: str = "true") -> None:
        for reader in readers:
            found = self.rows(reader, where)
            assert found == expected, f"{self.name} WHERE {where}: {reader} reads {difference(found, expected)}"

    def verify(self, rows: Iterable[Sequence[Any]], readers: Sequence[str] = READERS) -> None:
        """Waits for the rows, and checks that each reader gets them."""
        self.wait_rows(expected := counted(rows))
        self.check(expected, readers)

    def check_filters(self, rows: pa.Table, filters: Iterable[str], readers: Sequence[str] = READERS) -> None:
        """The expected result is that of DuckDB over `rows` in memory."""
        for where in filters:
            expected = from_arrow(self.rig.duckdb.from_arrow(rows).filter(where).to_arrow_table())
            assert 0 < expected.total() < len(rows), f"{where} selects nothing or everything"
            self.check(expected, readers, where)


class Workload(Sink):
    """A sink of the columns `id` and `v`: `keyed`, or `keyless`. `model` has the value of each id."""

    def __init__(
        self, rig: Rig, leat: Brokers, lake: Lake, name: str, options: Mapping[str, str] | None = None, partitions: int = 3,
    ) -> None:
        super().__init__(rig, leat, lake, name, options)
        self.has_key, self.topic, self.rounds = name.startswith("keyed"), f"{name}_input", 0
        self.model: dict[int, str] = {}
        declare(leat, self.topic, f"id BIGINT {'PRIMARY KEY' if self.has_key else ''}, v STRING", partitions=partitions)
        self.read_from(self.topic)

    def write(self, values: Mapping[int, str | None]) -> None:
        if self.has_key:
            upsert(self.leat, self.topic, {key: None if v is None else {"v": v} for key, v in values.items()})
        else:
            append(self.leat, self.topic, ({"id": key, "v": v} for key, v in values.items()))
        self.model = {key: v for key, v in {**self.model, **values}.items() if v is not None}

    def change(self) -> None:
        """Adds 100 rows. With a key, it also updates and deletes a few of each earlier round."""
        first, self.rounds = 100 * self.rounds, self.rounds + 1
        values: dict[int, str | None] = {key: f"round {self.rounds}" for key in range(first, first + 100)}
        if self.has_key:
            values |= {key: f"updated {self.rounds}" for key in range(self.rounds % 29, first, 29)}
            values |= {key: None for key in range(self.rounds % 47, first, 47)}
        self.write(values)

    def wait(self) -> None:
        self.wait_rows(counted(self.model.items()))

    def advance(self, rounds: int = 1) -> None:
        """Each round takes at least one commit."""
        for _ in range(rounds):
            self.change()
            self.wait()

    def finish(self, readers: Sequence[str] = READERS) -> None:
        """A further round shows rows that a recovery repeats late."""
        self.change()
        self.verify(self.model.items(), readers)
        assert not self.referenced_files() - self.lake.files(self.name), "a snapshot refers to a missing file"
        assert not self.leat.consume(f"{self.name}-rejected")


def workloads(rig: Rig, leat: Brokers, lake: Lake, options: Mapping[str, str] | None = None, partitions: int = 3) -> list[Workload]:
    """One with a key and one without, after their first round."""
    sinks = [Workload(rig, leat, lake, name, options, partitions) for name in ("keyed", "keyless")]
    for sink in sinks:
        sink.advance()
    return sinks
