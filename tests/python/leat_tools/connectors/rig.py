"""What a test is given. Everything starts on first use, and ends with the test."""

import json
import tempfile
import uuid
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import cached_property
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from ..cluster import Cluster
from ..leat import Leat
from ..sql_client import StatementError
from ..wait import TIMEOUT_S, wait_until
from .proxy import Proxy
from .servers import Database, Postgres, RabbitMq


class Brokers(Cluster):
    """A cluster with a SQL client. `notices` are those of the last script."""

    notices: list[str]

    @property
    def live(self) -> Leat:
        return next(server for server in self.servers.values() if server.process.poll() is None)

    def sql(self, text: str, server: Leat | None = None) -> list[list[Any]]:
        """Runs a script, and returns its rows."""
        with closing(HTTPConnection((server or self.live).http, timeout=TIMEOUT_S)) as http:
            http.request("POST", "/v1/sql", json.dumps({"sql": text}), {"Content-Type": "application/json"})
            events = [json.loads(line) for line in http.getresponse().read().splitlines() if line.strip()]
        self.notices = [event["notice"] for event in events if "notice" in event]
        if errors := [event["error"] for event in events if "error" in event]:
            raise StatementError(errors[0]["text"])
        return [event["row"] for event in events if "row" in event]

    def error(self, text: str) -> str:
        """The error of a script that must fail."""
        try:
            self.sql(text)
        except StatementError as error:
            return str(error)
        raise AssertionError(f"no error: {text}")

    def wait_rows(self, query: str, expected: Sequence[Sequence[Any]]) -> None:
        rows = [list(row) for row in expected]
        wait_until(lambda: f"{query}: {self.sql(query)[:20]}, not {rows[:20]}", lambda: self.sql(query) == rows)

    def consume(self, topic: str) -> list[dict[str, Any]]:
        """The committed records of a topic."""
        output = self.command("consume", topic, "--until", "latest", "--json", "-X", "isolation.level=read_committed")
        return [json.loads(line) for line in output.split("\n") if line]

    def positions(self) -> list[str]:
        """The tasks that have a position in the state topic."""
        last = {record["key"]: record for record in self.consume("__leat_connectors")}
        return [key for key, record in last.items() if any(value for name, value in record.items() if name.startswith("value"))]

    def connectors(self) -> dict[str, dict[str, Any]]:
        """`GET /v1/connectors`, by name: `state`, `error`, `warnings`, `broker`, `rows`, `rejected`, and so on."""
        return {connector["name"]: connector for connector in json.loads(self.live.get("/v1/connectors"))["connectors"]}

    def wait_state(self, name: str, state: str) -> dict[str, Any]:
        def reached() -> dict[str, Any] | None:
            connector = self.connectors()[name]
            assert connector["state"] != "failed" or state == "failed", connector
            return connector if connector["state"] == state else None

        return wait_until(f"{name} is {state}", reached)


class SharedServers(ExitStack):
    @cached_property
    def postgres(self) -> Postgres:
        return Postgres(self)

    @cached_property
    def rabbitmq(self) -> RabbitMq:
        return RabbitMq(self)


class Rig(ExitStack):
    """`name` is unique, for queues and roles on the shared servers."""

    def __init__(self, shared: SharedServers) -> None:
        super().__init__()
        self.shared, self.name = shared, f"test_{uuid.uuid4().hex[:8]}"
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="leat-connectors-")))
        # A database can only be dropped once the brokers have released its slots.
        self._databases = self.enter_context(ExitStack())
        self._clusters: list[Brokers] = []

    @cached_property
    def leat(self) -> Brokers:
        """One broker, with the id 1."""
        return self.brokers()

    @cached_property
    def db(self) -> Database:
        """An empty database on the shared server, which a test may stop and start, but not reconfigure."""
        Database(self.shared.postgres).execute(f"CREATE DATABASE {self.name}")
        database = Database(self.shared.postgres, self.name)
        self._databases.callback(database.drop)
        return database

    @cached_property
    def rabbitmq(self) -> RabbitMq:
        self.shared.rabbitmq.start()
        return self.shared.rabbitmq

    def brokers(self, count: int = 1, settings: Mapping[str, object] | None = None) -> Brokers:
        settings = {"leat.connector.allowed.hosts": "127.0.0.1", **(settings or {})}
        self._clusters.append(Brokers(self.directory / f"cluster-{len(self._clusters)}", count, settings=settings))
        return self.enter_context(self._clusters[-1])

    def postgres(self, settings: Mapping[str, object] | None = None, standby_of: Postgres | None = None) -> Database:
        """The database `postgres` of a server of the test's own."""
        return Database(Postgres(self, settings, standby_of))

    def proxy(self, port: int) -> Proxy:
        return self.enter_context(closing(Proxy(port)))

    def logs(self) -> dict[Path, str]:
        return {server.log: server.log.read_text(errors="replace") for cluster in self._clusters for server in cluster.servers.values()}

    def diagnosis(self) -> str:
        parts = [f"--- {path.name}\n{log[-2500:]}" for path, log in self.logs().items()]
        for cluster in self._clusters:
            with suppress(OSError, StopIteration):
                parts += map(str, cluster.connectors().values())
        return "\n".join(parts)
