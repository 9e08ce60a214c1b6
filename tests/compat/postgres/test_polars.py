"""Polars, which writes with INSERT through SQLAlchemy, and with COPY through ADBC."""

import os
from datetime import UTC, date, datetime
from typing import Literal

import polars as pl
import pytest
from adbc_driver_postgresql import dbapi
from sqlalchemy import create_engine

FRAME = pl.DataFrame({
    "id": [1, 2], "name": ['it\'s "é"\t\\', None], "weight": [0.1, None], "active": [True, None], "added": [date(2025, 1, 15), None],
    "seen": [datetime(2025, 1, 15, 8, 5, 0, 123456, UTC), None], "local": [datetime(2025, 1, 15, 8, 5), None],  # noqa: DTZ001
})


@pytest.mark.parametrize("engine", ["sqlalchemy", "adbc"])
def test_creates_appends_and_replaces(engine: Literal["sqlalchemy", "adbc"]) -> None:
    name, uri = f"polars_{engine}", "postgresql://{PGUSER}@{PGHOST}:{PGPORT}/{PGDATABASE}".format(**os.environ)

    def stored() -> list[tuple[object, ...]]:
        return pl.read_database_uri(f"SELECT * FROM {name} ORDER BY id", uri, engine="adbc").rows()

    FRAME.write_database(name, uri, engine=engine)
    assert stored() == FRAME.rows()
    many = pl.DataFrame({"id": range(3, 5_003)})
    many.write_database(name, uri, engine=engine, if_table_exists="append")
    assert [row[0] for row in stored()] == list(range(1, 5_003))
    # Leat drops no table within a transaction.
    with dbapi.connect(uri, autocommit=True) if engine == "adbc" else create_engine(uri, isolation_level="AUTOCOMMIT").connect() as connection:
        FRAME.head(1).write_database(name, connection, if_table_exists="replace")
    assert stored() == FRAME.head(1).rows()
