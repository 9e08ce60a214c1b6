"""Foreign tables in another PostgreSQL server."""

import os
from collections.abc import Iterator
from unittest import mock

import psycopg
import pytest
from items import ROWS
from leat_tools.postgresql import server
from psycopg import sql


@pytest.fixture(scope="module")
def local() -> Iterator[psycopg.Connection]:
    remote = {"host": os.environ["PGHOST"], "port": os.environ["PGPORT"], "dbname": os.environ["PGDATABASE"]}
    # That server runs as another user, who cannot read the certificate.
    remote["sslmode"] = "require" if "PGSSLROOTCERT" in os.environ else "disable"
    user = {"user": os.environ["PGUSER"], "password": os.environ.get("PGPASSWORD", "")}
    others = {key: value for key, value in os.environ.items() if not key.startswith("PG")}
    with mock.patch.dict(os.environ, others, clear=True), server.start() as postgres:
        postgres.execute("CREATE EXTENSION postgres_fdw")
        for start, options in ("SERVER remote FOREIGN DATA WRAPPER postgres_fdw", remote), ("USER MAPPING FOR postgres SERVER remote", user):
            postgres.execute(f"CREATE {start} OPTIONS ({', '.join(f'{key} {sql.quote(value)}' for key, value in options.items())})")
        postgres.execute("IMPORT FOREIGN SCHEMA public LIMIT TO (items, numbers, digits) FROM SERVER remote INTO public")
        yield postgres.connection


def test_reads_all_types(local: psycopg.Connection) -> None:
    assert local.execute("SELECT * FROM items ORDER BY id").fetchall() == ROWS


def test_pushes_down_filters_joins_and_aggregates(local: psycopg.Connection) -> None:
    query = "SELECT i.id, sum(n.n) FROM items i JOIN numbers n ON n.digit = i.id WHERE i.id < 3 GROUP BY 1 ORDER BY 1"
    assert local.execute(query).fetchall() == [(1, 49600), (2, 49700)]


def test_joins_a_local_table(local: psycopg.Connection) -> None:
    query = "SELECT digit, total FROM generate_series(8, 11) AS digit JOIN digits USING (digit) ORDER BY 1"
    assert local.execute(query).fetchall() == [(8, 100), (9, 100)]
