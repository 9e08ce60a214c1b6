"""Pipelines with state follow each kind of wider type, if necessary by computing their rows again."""

import time

from ..ports import free_port
from ..wait import wait_until
from .own_rows import sink
from .postgres_source import Source
from .rig import Rig

QUERIES = {
    "filtered": "SELECT id, n FROM t WHERE n / 2 < 1.5",
    "total": "SELECT u, SUM(n) / 2 FROM t GROUP BY u",
    "mean": "SELECT u, ROUND(AVG(n)::numeric, 3) FROM t GROUP BY u",
    "largest": "SELECT u, MAX(n) FROM t GROUP BY u",
    "product": "SELECT t.u, SUM(t.n * u.n) FROM t JOIN u ON u.id = t.u GROUP BY t.u",
    "joined": "SELECT t.id, t.n + u.n FROM t JOIN u ON u.id = t.u WHERE t.n / 2 < 1.5 OR t.n > 5",
    "chained": "SELECT u, n * 2 FROM sums",
    "regrouped": "SELECT 1, SUM(n) FROM sums HAVING COUNT(*) > 0",
}
SUMS = "SELECT u, SUM(n) AS n FROM t GROUP BY u"


class Pipelines:
    def __init__(self, rig: Rig, old: str, queries: dict[str, str]) -> None:
        self.source, self.db, self.leat, self.queries = Source(rig), rig.db, rig.leat, queries
        self.source.create("t", f"id int PRIMARY KEY, u int, n {old}", "VALUES (1, 1, 1), (2, 1, 2), (3, 2, 3), (4, 3, 1)")
        self.source.create("u", "id int PRIMARY KEY, n int", "VALUES (1, 10), (2, 20), (3, 30)")
        self.source.read("t")
        self.source.read("u")
        self.db.execute(f"CREATE VIEW sums AS {SUMS}")
        self.leat.sql(f"CREATE MATERIALIZED VIEW sums AS {SUMS}")
        for name, query in queries.items():
            self.db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, n numeric(30, 4), mark text); INSERT INTO {name} VALUES (-1, 0)")
            self.leat.sql(sink(f"{name} (id INT PRIMARY KEY NOT ENFORCED, n DECIMAL(30, 4))", name) + f"INSERT INTO {name} {query}")
        self.check()
        # A row that is deleted and inserted again loses this.
        self.db.execute("".join(f"UPDATE {name} SET mark = 'kept' WHERE id = 1;" for name in queries))

    def widen(self, new: str) -> None:
        self.db.execute(f"DROP VIEW sums; ALTER TABLE t ALTER n TYPE {new}; CREATE VIEW sums AS {SUMS}")

    def check(self) -> None:
        for name, query in self.queries.items():
            expected = f"SELECT id, n::numeric(30, 4) FROM ({query}) q (id, n) UNION ALL SELECT -1, 0 ORDER BY 1"
            self.db.wait_rows(f"SELECT id, n FROM {name} ORDER BY 1", self.db.execute(expected))

    def check_marks(self) -> None:
        for name in self.queries:
            assert self.db.execute(f"SELECT mark FROM {name} WHERE id = 1") == [("kept",)], name


def follows(rig: Rig, old: str, new: str, value: str) -> None:
    pipelines = Pipelines(rig, old, QUERIES)
    pipelines.widen(new)
    for change in f"INSERT INTO t VALUES (5, 1, {value})", "DELETE FROM t WHERE id = 4", "UPDATE t SET n = n + 1 WHERE id > 1":
        rig.db.execute(change)
        pipelines.check()
    pipelines.check_marks()
    rejected = [rig.leat.consume(f"{name}-rejected") for name, it in rig.leat.connectors().items() if it["rejected"]]
    assert not rejected, rejected


def test_smoke_an_integer_becomes_a_decimal(rig: Rig) -> None:
    follows(rig, "int", "numeric(14, 2)", "100000000000.25")


def test_an_integer_becomes_a_bigint(rig: Rig) -> None:
    follows(rig, "int", "bigint", str(2**40))


def test_a_decimal_gains_digits(rig: Rig) -> None:
    follows(rig, "numeric(5, 2)", "numeric(12, 2)", "1500.25")


def test_a_decimal_gains_places(rig: Rig) -> None:
    follows(rig, "numeric(5, 2)", "numeric(12, 4)", "1500.1234")


def test_a_real_becomes_a_double(rig: Rig) -> None:
    follows(rig, "real", "double precision", "16777217")


def test_kills_during_the_change_leave_no_stale_row(rig: Rig) -> None:
    pipelines, db, leat = Pipelines(rig, "int", {name: QUERIES[name] for name in ("joined", "chained")}), rig.db, rig.leat
    for step in range(8):
        db.execute(f"INSERT INTO t SELECT n, 2, 2 FROM generate_series({100 * step + 100}, {100 * step + 199}) n")
        pipelines.check()
        pipelines.widen(f"numeric({20 + step}, {step + 1})")
        deadline = time.monotonic() + 0.4 * step
        while time.monotonic() < deadline:
            db.execute("DELETE FROM t WHERE id = (SELECT max(id) FROM t WHERE id >= 100)")
            time.sleep(0.03)
        leat.kill(1)
        db.execute(f"DELETE FROM t WHERE id > 100 AND id % 7 = {step}; UPDATE t SET n = 1 + 1e-{step + 1} WHERE id = 1")
        leat.start(1)
        wait_until("the source has followed", lambda: f"DECIMAL({20 + step}" in str(leat.sql("DESCRIBE t")))
        pipelines.check()
    pipelines.check_marks()


def test_a_pipeline_that_would_post_its_rows_again_keeps_the_source_from_following(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n int", "VALUES (1, 1)")
    source.read("t")
    leat.sql(f"CREATE TABLE hook (id INT PRIMARY KEY NOT ENFORCED, n DOUBLE) WITH ('connector'='http', 'url'='http://127.0.0.1:{free_port()}/')")
    leat.sql("INSERT INTO hook SELECT id, SUM(n) FROM t GROUP BY id")
    db.execute("ALTER TABLE t ALTER n TYPE numeric(14, 2); INSERT INTO t VALUES (2, 2)")
    source.warns("t", "its results would be sent twice")
    leat.wait_rows("SELECT id FROM hook ORDER BY id", [[1], [2]])
    db.execute(f"INSERT INTO t VALUES (3, {2**35})")
    leat.sql("TERMINATE INSERT_hook_1")
    leat.wait_rows("SELECT n::bigint FROM t WHERE id = 3", [[2**35]])
