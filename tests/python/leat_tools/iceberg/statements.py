"""The forms of the statement, and what a sink does with appends, upserts and deletions."""

from ..wait import wait_until
from .rig import Rig
from .rows import counted
from .sink import SMOKE_READERS, Sink, append, declare, workloads


def test_smoke_appends_upserts_and_deletions_survive_a_kill(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    keyed, keyless = sinks = workloads(rig, leat, lake)
    keyed.advance()
    for sink in sinks:
        sink.change()
    leat.kill(1)
    leat.start(1)
    for sink in sinks:
        sink.finish(SMOKE_READERS)
    assert keyless.table.format_version == 2
    keyed.write(dict.fromkeys(keyed.model))
    keyed.verify([], SMOKE_READERS)


def test_smoke_a_key_can_be_null(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "events", "a STRING, b INT")
    sink = Sink(rig, leat, lake, "counts")
    sink.read_query("SELECT a, b, COUNT(*) AS n FROM events GROUP BY a, b HAVING COUNT(*) < 3")
    keys = [(None, None), (None, 0), ("", None), ("", 0)]
    append(leat, "events", ({"a": a, "b": b} for a, b in keys))
    sink.verify([(*key, 1) for key in keys], SMOKE_READERS)
    # The sink must find these keys in its files.
    with sink.paused():
        append(leat, "events", [{}, {}, {"b": 0}])
    sink.verify([(None, 0, 2), ("", None, 1), ("", 0, 1)], SMOKE_READERS)


def test_declared_sinks_get_inserts_and_their_tables_outlive_them(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "orders", "item STRING")
    totals, log = Sink(rig, leat, lake, "totals"), Sink(rig, leat, lake, "log")
    leat.sql(f"""
        CREATE TABLE totals (item STRING PRIMARY KEY NOT ENFORCED, n BIGINT) {totals.with_clause};
        INSERT INTO totals SELECT item, COUNT(*) FROM orders GROUP BY item;
        CREATE TABLE log (item STRING) {log.with_clause};
        INSERT INTO log VALUES ('tea'), ('tea')""")
    append(leat, "orders", ({"item": item} for item in ("tea", "jam", "tea")))
    totals.verify([("jam", 1), ("tea", 2)])
    log.verify([("tea",), ("tea",)])
    leat.sql("DROP TABLE log")
    assert log.rows().total() == 2

    renamed = {"catalog-table": "log", "catalog-name": "ignored"}
    Sink(rig, leat, lake, "successor", renamed).read_from("orders")
    wait_until("the successor appends", lambda: log.rows() == counted([("tea",)] * 4 + [("jam",)]))


def test_invalid_statements_are_refused_and_create_nothing(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "events", "id BIGINT, v STRING")
    for option, value in (
        ("catalog-table", "../other"), ("catalog-database", "a/b"), ("partition-by", "day(v)"), ("partition-by", "missing"),
        ("partition-by", "bucket(0, id)"), ("commit-interval", "soon"), ("catalog-type", "glue"),
    ):
        error = leat.error(f"CREATE TABLE t FROM events {Sink(rig, leat, lake, 't', {option: value}).with_clause}")
        assert option in error or value in error, error
    clause = Sink(rig, leat, lake, "t").with_clause
    assert "interval" in leat.error(f"CREATE TABLE t {clause} AS SELECT INTERVAL '1' DAY AS i FROM events").lower()
    assert not leat.connectors()
    assert not lake.files("t")
    assert "leat.iceberg.url" in rig.leat.error(f"CREATE TABLE t (id INT) {clause}")
