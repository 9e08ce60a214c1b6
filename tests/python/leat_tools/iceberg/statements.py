"""The forms of the statement, and what a sink does with appends, upserts and deletions."""

from ..wait import wait_until
from .rig import Rig
from .rows import counted
from .sink import SMOKE_READERS, Sink, append, declare, upsert, workloads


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


def test_queries_that_only_append_get_a_sink_without_a_key(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    leat.sql("""
        CREATE TYPE place AS ROW<city STRING>;
        CREATE STREAM visits (page INT, origin place, ts TIMESTAMP)
        WITH (kafka_topic='visits', value_format='json', timestamp='ts', dialect='standard', partitions=1)""")
    declare(leat, "pages", "page INT PRIMARY KEY, title STRING", partitions=1)
    upsert(leat, "pages", {1: {"title": "home"}})
    windows = "TABLE(TUMBLE(TABLE visits, DESCRIPTOR(ts), INTERVAL '1' MINUTE))"
    filtered, windowed, joined, declared = (Sink(rig, leat, lake, name) for name in ("filtered", "windowed", "joined", "declared"))
    filtered.read_query("SELECT page, origin FROM visits WHERE page = 1")
    windowed.read_query(f"SELECT page, COUNT(*) AS n FROM {windows} GROUP BY page, window_start, window_end EMIT FINAL")
    joined.read_query("SELECT v.page, p.title FROM visits v JOIN pages p ON v.page = p.page")
    leat.sql(f"CREATE TABLE declared (origin place) {declared.with_clause}; INSERT INTO declared SELECT origin FROM visits")
    visits = [(1, "2026-01-01T00:00:00Z"), (1, "2026-01-01T00:01:00Z"), (2, "2026-01-05T00:00:00Z")]
    append(leat, "visits", ({"page": page, "origin": {"city": "Oslo"}, "ts": ts} for page, ts in visits))
    filtered.verify([(1, {"city": "Oslo"})] * 2)
    windowed.verify([(1, 1)] * 2)
    joined.verify([(1, "home")] * 2)
    declared.verify([({"city": "Oslo"},)] * 3)
    error = leat.error(f"CREATE TABLE total {filtered.with_clause} AS SELECT COUNT(*) AS n FROM visits")
    assert "create a materialized view" in error and "total" not in leat.connectors(), error


def test_a_drop_delivers_the_rows_that_wait_for_the_interval(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for sink in workloads(rig, leat, lake, {"commit-interval": "1 h"}):
        sink.change()
        leat.sql(f"DROP TABLE {sink.name}")
        sink.check(counted(sink.model.items()))


def test_a_query_of_ksql_streams_keeps_the_order_of_its_columns(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    leat.sql("CREATE STREAM k (id INT KEY, a INT, b INT) WITH (kafka_topic='k', value_format='json', partitions=1)")
    joined, windowed = Sink(rig, leat, lake, "joined"), Sink(rig, leat, lake, "windowed")
    joined.read_query("SELECT x.b, x.id, y.a FROM k x JOIN k y WITHIN 1 HOUR ON x.id = y.id")
    windowed.read_query("SELECT MAX(b) m, a, WINDOWSTART ws FROM k WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY a EMIT FINAL")
    start = 1_767_225_600_000
    leat.sql(f"INSERT INTO k (ROWTIME, id, a, b) VALUES ({start}, 1, 2, 3), ({start + 7 * 86_400_000}, 4, 5, 6)")
    joined.verify([(3, 1, 2), (6, 4, 5)])
    windowed.verify([(3, 2, start)])
    names = [[field.name.lower() for field in sink.table.schema().fields] for sink in (joined, windowed)]
    assert names == [["x_b", "x_id", "y_a"], ["m", "a", "ws"]], names
