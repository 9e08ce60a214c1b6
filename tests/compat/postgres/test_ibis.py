"""Ibis, which creates a temporary view to learn the types of a query."""

import os

import ibis


def test_composes_expressions_with_sql() -> None:
    backend = ibis.postgres.connect(port=int(os.environ["PGPORT"]))
    before = backend.list_tables()
    totals = backend.sql("SELECT digit, sum(n) AS total FROM numbers GROUP BY digit")
    joined = totals.join(backend.table("items"), [("digit", "id")]).filter(ibis._.active).select("digit", "total")
    assert joined.to_pyarrow().to_pylist() == [{"digit": 1, "total": 49600}]
    assert backend.table("numbers").alias("t").sql("SELECT max(n) AS n FROM t").n.execute().tolist() == [1000]
    assert backend.list_tables() == before
