"""Clients of the brokers' PostgreSQL port."""

from collections.abc import Sequence
from contextlib import closing
from typing import Any

import psycopg

from .brokers import PASSWORD
from .model import expect
from .pipelines import Totals
from .workload import REQUEST_TIMEOUT_S, Workload


def session(workload: Workload) -> psycopg.Connection:
    """Connects to any broker."""
    brokers = workload.brokers
    return workload.clients.enter_context(closing(psycopg.connect(
        host="127.0.0.1", port=brokers.postgres_ports[workload.rng.choice(brokers.nodes)], dbname="leat", user="app", password=PASSWORD,
        sslmode="verify-full", sslrootcert=brokers.ca, gssencmode="disable", connect_timeout=REQUEST_TIMEOUT_S, autocommit=True)))


class Dashboard(Totals):
    kind = "MATERIALIZED VIEW"

    def connect(self) -> None:
        self.session = session(self)

    def query(self, text: str) -> Sequence[Sequence[Any]]:
        return self.session.execute(text.encode()).fetchall()


class Upserts(Workload):
    """A prepared lookup in another session must see each committed row, and none that was rolled back."""

    interval_s = 5

    def create(self) -> None:
        self.declare(f"CREATE TABLE {self.name} (id int PRIMARY KEY, amount bigint)")

    def connect(self) -> None:
        self.writer, self.reader = session(self), session(self)

    def step(self) -> None:
        key, insert = self.checks % 50, f"INSERT INTO {self.name} VALUES (%s, %s)".encode()
        self.writer.execute(insert, [key, self.checks])
        with self.writer.transaction(force_rollback=True):
            self.writer.execute(insert, [key, -1])
        for written in (self.checks, max(self.checks - 49, 0)):
            rows = self.reader.execute(f"SELECT amount FROM {self.name} WHERE id = %s".encode(), [written % 50], prepare=True).fetchall()
            expect(f"the row with id {written % 50}", rows, [(written,)])
        self.checked()
        if self.rng.random() < 0.05:
            self.disconnect()
