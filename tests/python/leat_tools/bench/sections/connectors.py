"""Measures the CPU time per row of the PostgreSQL connectors, beside Debezium's."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

from ...cache import run_quietly
from ...compat.systems import jars
from ...connectors.rig import Rig, SharedServers
from ...connectors.servers import PASSWORD, Database
from ...java import kafka_classpath
from ...leat import CommandError
from ...ports import free_address
from ...process import Server
from ...wait import wait_until
from ..section import Section

TRANSACTION_ROWS = 100
TIMEOUT_S = 3600
COLUMNS = "id bigint PRIMARY KEY, customer integer, item text, amount numeric(12, 2), placed timestamp"
INSERT = """INSERT INTO orders SELECT n, n %% 1000, md5(n::text), n %% 100000 / 100.0, timestamp '2026-01-01' + n * interval '1.000001 s'
    FROM generate_series(%s::bigint, %s::bigint) n"""
CREATE_SOURCE = "CREATE TABLE orders USING CONNECTION shop WITH ('connector'='postgres-cdc', 'table-name'='orders')"


class LeatConnectors:
    """The process is the whole broker, so its CPU time includes writing and reading the topics."""

    def __init__(self, rig: Rig) -> None:
        self.leat, self.db = rig.leat, rig.db
        self.process: Server = rig.leat.live
        self.leat.sql(f"CREATE CONNECTION shop WITH ({rig.db.options()}); {CREATE_SOURCE}")
        self.leat.sql("CREATE TABLE copies USING CONNECTION shop WITH ('connector'='jdbc', 'table-name'='copies', 'partitions'='1')")

    def has_read(self, rows: int) -> bool:
        return bool(self.leat.wait_state("orders", "running")["rows"] >= rows)

    def pause_sink(self) -> None:
        self.leat.sql("PAUSE CONNECTOR copies")
        self.leat.wait_state("copies", "paused")

    def fill_sink(self, first: int) -> None:
        rows = self.db.execute("SELECT id, row_to_json(orders)::text FROM orders WHERE id >= %s ORDER BY id", [first])
        self.leat.command("produce", "copies", "--key-delimiter", "|", text="".join(f'{{"id":{key}}}|{row}\n' for key, row in rows))

    def resume_sink(self) -> None:
        self.leat.sql("RESUME CONNECTOR copies")


class Debezium:
    """The process is only the Kafka Connect worker. Its records are JSON with schemas, which its sink needs."""

    TOPIC = "shop.public.orders"

    def __init__(self, rig: Rig) -> None:
        self.leat, self.address = rig.leat, free_address()
        self.leat.command("topic", "create", self.TOPIC, "--partitions", 1)
        converter = "org.apache.kafka.connect.json.JsonConverter"
        files: dict[str, dict[str, object]] = {
            "worker": {
                "bootstrap.servers": self.leat.bootstrap, "listeners": f"http://{self.address}", "key.converter": converter,
                "value.converter": converter, "offset.storage.file.filename": rig.directory / "offsets", "plugin.discovery": "service_load",
            },
            "source": {
                "name": "source", "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
                "database.hostname": "127.0.0.1", "database.port": rig.db.server.port, "database.user": "postgres", "database.dbname": rig.db.name,
                "topic.prefix": "shop", "table.include.list": "public.orders", "publication.autocreate.mode": "filtered",
            },
            "sink": {
                "name": "sink", "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": self.TOPIC,
                "connection.url": f"jdbc:{rig.db.url()}", "connection.username": "leat", "connection.password": PASSWORD,
                "insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true", "collection.name.format": "copies",
            },
        }
        for name, settings in files.items():
            (rig.directory / name).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        run_quietly("tar", "-xzf", *jars("debezium-jdbc").glob("*/*.tar.gz"), "-C", rig.directory)
        classpath = f"{kafka_classpath()}:{jars('debezium')}/debezium/*:{rig.directory}/debezium-connector-jdbc/*"
        java = ["java", "-Xms256M", "-Xmx2G", "-cp", classpath, "org.apache.kafka.connect.cli.ConnectStandalone"]
        self.process = Server([*java, *(rig.directory / name for name in files)], rig.directory / "connect.log")
        rig.callback(self.process.stop, kill=True)
        self._wait_state("source", "RUNNING")
        self._wait_state("sink", "RUNNING")

    def has_read(self, rows: int) -> bool:
        self.process.check()
        return self.leat.command("consume", self.TOPIC, "--from", -1, "--exit", "--format", "%o") == str(rows - 1)

    def pause_sink(self) -> None:
        self._request("PUT", "sink/pause")
        self._wait_state("sink", "PAUSED")

    def fill_sink(self, first: int) -> None:
        """The sink reads the topic of the source."""

    def resume_sink(self) -> None:
        self._request("PUT", "sink/resume")

    def _request(self, method: str, path: str) -> Any:
        self.process.check()
        with closing(HTTPConnection(self.address, timeout=60)) as http:
            http.request(method, f"/connectors/{path}")
            return json.loads(http.getresponse().read() or "{}")

    def _wait_state(self, name: str, state: str) -> None:
        def has_state() -> bool:
            tasks = self._request("GET", f"{name}/status").get("tasks", [])
            assert all(task["state"] != "FAILED" for task in tasks), tasks
            return [task["state"] for task in tasks] == [state]

        wait_until(f"Debezium's {name} is {state}", has_state, 600, retry_on=(OSError, ValueError), interval_s=1)


def create_tables(db: Database) -> None:
    db.execute(f"CREATE TABLE orders ({COLUMNS}); ALTER TABLE orders REPLICA IDENTITY FULL; CREATE TABLE copies ({COLUMNS})")


def wait(description: str, condition: Callable[[], object]) -> None:
    wait_until(description, condition, TIMEOUT_S, retry_on=CommandError, interval_s=0.5)


def transfer(db: Database, system: LeatConnectors | Debezium, first: int, last: int) -> Iterator[float]:
    """Yields the CPU seconds of the source, and then of the sink."""
    system.pause_sink()
    started = system.process.usage().cpu
    with db.connect() as connection:
        for start in range(first, last + 1, TRANSACTION_ROWS):
            connection.execute(INSERT, [start, min(start + TRANSACTION_ROWS - 1, last)])
    wait("the source has read the rows", lambda: system.has_read(last))
    yield system.process.usage().cpu - started
    system.fill_sink(first)
    started = system.process.usage().cpu
    system.resume_sink()
    wait("the sink has written the rows", lambda: db.execute("SELECT 1 FROM copies WHERE id = %s", [last]))
    yield system.process.usage().cpu - started


def measure_system(section: Section, shared: SharedServers, name: str, start: type[LeatConnectors | Debezium]) -> None:
    rows, rounds = section.sizes.connector_rows, section.sizes.rounds
    with Rig(shared) as rig:
        create_tables(rig.db)
        system = start(rig)
        wait("the source streams", lambda: rig.db.execute("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"))
        seconds = [list(transfer(rig.db, system, index * rows + 1, (index + 1) * rows)) for index in range(rounds + 1)]
        assert not rig.db.execute("(TABLE orders EXCEPT TABLE copies) UNION ALL (TABLE copies EXCEPT TABLE orders) LIMIT 1"), "the copy differs"
    # The first round warms up the JVM.
    for source_s, sink_s in seconds[1:]:
        section.record("source", name, {"cpu_us_per_row": source_s / rows * 1e6})
        section.record("sink", name, {"cpu_us_per_row": sink_s / rows * 1e6})


def measure(section: Section) -> None:
    with SharedServers() as shared:
        with section.attempt("Debezium"):
            measure_system(section, shared, "debezium", Debezium)
        measure_system(section, shared, "leat", LeatConnectors)
