"""Connectors: a PostgreSQL table that is copied to another and to an Iceberg table, and sinks of `events` to PostgreSQL and to a webhook."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import SimpleQueue

import duckdb

from ..connectors.servers import Database
from ..iceberg import duck
from ..ports import free_port
from .brokers import Brokers
from .model import Delivery, changes, expect, table
from .transactions import Events
from .workload import Workload, eventually

CONNECTORS = ("accounts", "mirror", "ledger", "webhook", "lake")
# Snapshots and files expire within the run.
LAKE_OPTIONS = "'commit-interval'='2 s', 'snapshot.num-retained.max'='10', 'file.delete-delay'='30 s'"


class Mirror(Workload):
    interval_s = 5

    def __init__(self, brokers: Brokers, database: Database) -> None:
        super().__init__("mirror", brokers)
        self.database, self.steps = database, 0

    def create(self) -> None:
        self.database.execute("CREATE TABLE accounts (id int PRIMARY KEY, amount int); ALTER TABLE accounts REPLICA IDENTITY FULL;"
                              "CREATE TABLE mirror (id int PRIMARY KEY, amount int)")
        self.declare(f"CREATE CONNECTION shop WITH ({self.database.options()})", "admin")
        self.declare("CREATE TABLE accounts USING CONNECTION shop WITH ('connector'='postgres-cdc', 'table-name'='accounts')", "admin")
        self.declare("CREATE TABLE mirror USING CONNECTION shop WITH ('connector'='jdbc', 'table-name'='mirror')", "admin")
        self.declare("INSERT INTO mirror SELECT id, amount FROM accounts", "admin")
        self.declare(f"CREATE TABLE lake FROM accounts WITH ('connector'='iceberg', {LAKE_OPTIONS})", "admin")
        self.duckdb = duck.connect()

    def lake(self) -> dict[int, int]:
        try:
            rows = self.duckdb.execute("SELECT id, amount FROM iceberg_scan(?)", [str(self.brokers.lake / "default/lake")]).fetchall()
        except duckdb.IOException as error:
            raise OSError(error) from error
        expect("the number of rows in the Iceberg table", len(rows), len(dict(rows)))
        return dict(rows)

    def connect(self) -> None:
        self.session = self.clients.enter_context(self.database.connect())

    def step(self) -> None:
        with self.session.transaction():
            for key, value in changes(self.steps).items():
                if value is None:
                    self.session.execute("DELETE FROM accounts WHERE id = %s", [key])
                else:
                    self.session.execute("INSERT INTO accounts VALUES (%s, %s) ON CONFLICT (id) DO UPDATE SET amount = excluded.amount", [key, value])
        self.steps += 1
        if self.steps % 3 == 0 or self.stopping.is_set():
            eventually("the mirror", lambda: dict(self.session.execute("SELECT id, amount FROM mirror").fetchall()), table(self.steps))
            eventually("the Iceberg table", self.lake, table(self.steps))
            self.checked()


class Sink(Workload):
    interval_s = 5

    def __init__(self, name: str, events: Events, delivery: Delivery) -> None:
        super().__init__(name, events.brokers)
        self.events, self.delivery = events, delivery

    def create_sink(self, options: str) -> None:
        self.declare(f"CREATE TABLE {self.name} (id BIGINT, amount BIGINT) {options}", "admin")
        self.declare(f"INSERT INTO {self.name} SELECT id, amount FROM events WHERE id >= {self.delivery.next}", "admin")

    def take(self) -> Iterator[tuple[int, ...]]:
        """Removes the rows that have arrived."""
        raise NotImplementedError

    def step(self) -> None:
        for row in self.take():
            self.checked(self.delivery.add(*row))

    def backlog(self) -> str | None:
        return str(self.delivery) if self.delivery.next < self.events.end else None


class Ledger(Sink):
    def __init__(self, events: Events, first: int, database: Database) -> None:
        super().__init__("ledger", events, Delivery(first))
        self.database = database

    def create(self) -> None:
        self.create_sink("USING CONNECTION shop WITH ('connector'='jdbc', 'table-name'='ledger', 'auto-create'='true')")

    def take(self) -> Iterator[tuple[int, ...]]:
        yield from self.database.execute("DELETE FROM ledger RETURNING id, amount")


class Webhook(Sink):
    """Its server refuses some requests, which the connector must repeat."""

    def __init__(self, events: Events, first: int) -> None:
        super().__init__("webhook", events, Delivery(first, allows_duplicates=True))
        self.bodies: SimpleQueue[bytes] = SimpleQueue()

    def create(self) -> None:
        bodies, rng = self.bodies, self.rng

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                length = int(self.headers["Content-Length"])
                body = self.rfile.read(length)
                if is_accepted := len(body) == length and rng.random() > 0.02:
                    bodies.put(body)
                self.send_response_only(204 if is_accepted else 503)
                self.end_headers()

        server = ThreadingHTTPServer(("127.0.0.1", free_port()), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.create_sink(f"WITH ('connector'='http', 'url'='http://127.0.0.1:{server.server_port}/')")

    def take(self) -> Iterator[tuple[int, ...]]:
        while not self.bodies.empty():
            row = json.loads(self.bodies.get())
            yield row["id"], row["amount"]
