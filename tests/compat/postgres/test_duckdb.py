"""DuckDB's postgres extension."""

from collections.abc import Iterator
from importlib.resources import files
from pathlib import Path

import duckdb
import pytest
from items import COLUMNS, ROWS


@pytest.fixture(scope="module")
def connection() -> Iterator[duckdb.DuckDBPyConnection]:
    (extension,) = Path(str(files("duckdb_extension_postgres_scanner"))).glob("**/*.duckdb_extension")
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as connection:
        connection.execute(f"LOAD '{extension}'; ATTACH '' AS remote (TYPE postgres, READ_ONLY)")
        yield connection


def test_reads_all_types(connection: duckdb.DuckDBPyConnection) -> None:
    rows = connection.sql("FROM remote.items ORDER BY id").to_arrow_table().to_pylist()
    assert rows == [dict(zip(COLUMNS, row, strict=True)) for row in ROWS]


def test_filters_and_joins_views(connection: duckdb.DuckDBPyConnection) -> None:
    query = "SELECT count(*), sum(n) FROM remote.numbers JOIN remote.round_numbers USING (n) WHERE n > 900 AND digit IN (0, 1)"
    assert connection.sql(query).fetchall() == [(10, 9550)]
    assert connection.sql("SELECT count(*), sum(total) FROM remote.digits").fetchall() == [(10, 1000)]


def test_passes_a_query_through(connection: duckdb.DuckDBPyConnection) -> None:
    assert connection.sql("FROM postgres_query('remote', 'SELECT max(n) FROM numbers')").fetchall() == [(1000,)]
    assert connection.sql("SELECT count(*) FROM postgres_scan('', 'public', 'numbers')").fetchall() == [(1000,)]
