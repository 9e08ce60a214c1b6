"""Pipelines with state follow each kind of wider type, if necessary by computing their rows again."""

import time
from functools import partial
from itertools import count, cycle

from ..ports import free_port
from ..wait import wait_until
from .own_rows import sink
from .postgres_source import Source
from .rig import Rig
from .schema_changes import replace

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


def test_smoke_tables_that_are_altered_together_or_in_turn_follow(rig: Rig) -> None:
    pipelines, db = Pipelines(rig, "int", {name: QUERIES[name] for name in ("product", "joined", "chained")}), rig.db
    db.execute(f"""
        BEGIN; DROP VIEW sums; ALTER TABLE u ALTER n TYPE numeric(12, 1); ALTER TABLE t ALTER n TYPE numeric(12, 1);
        UPDATE u SET n = n + 0.5; UPDATE t SET n = n + 0.1; CREATE VIEW sums AS {SUMS}; COMMIT""")
    pipelines.check()
    for scale, delay_s in (2, 0.3), (3, 1):
        db.execute(f"ALTER TABLE u ALTER n TYPE numeric({12 + scale}, {scale}); UPDATE u SET n = n + 1e-{scale}")
        time.sleep(delay_s)
        pipelines.widen(f"numeric({12 + scale}, {scale})")
        db.execute(f"UPDATE t SET n = n + 1e-{scale}")
        pipelines.check()
    pipelines.check_marks()
    assert not any("cannot follow" in log for log in rig.logs().values())


def test_a_replacement_by_hand_can_meet_that_of_the_source(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n numeric(5, 1)", "VALUES (1, 1), (2, 2)")
    source.read("t")
    query = "SELECT a.id, SUM(b.n) FROM t a JOIN t b ON a.id = b.id GROUP BY a.id"
    db.execute("CREATE TABLE o (id int PRIMARY KEY, total numeric(20, 1))")
    leat.sql(sink("o", "o") + f"INSERT INTO o {query}")
    for scale in range(2, 12):
        db.execute(f"ALTER TABLE o ALTER total TYPE numeric(38, {scale}); ALTER TABLE t ALTER n TYPE numeric({4 + scale}, {scale})")
        db.execute(f"UPDATE t SET n = n + 1e-{scale}")
        time.sleep(0.03 * (scale - 2))
        leat.sql(sink("o", "o").replace("CREATE", "CREATE OR REPLACE"))
        replace(leat, "t")
        db.execute("UPDATE t SET n = n + 1")
        db.wait_rows("TABLE o ORDER BY 1", db.execute(f"{query} ORDER BY 1"))


def test_a_pipeline_that_is_resumed_during_its_migration_stays_so(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n numeric(5, 1)", "VALUES (1, 1), (2, 2)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n numeric)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t WHERE n > 1")

    def is_followed() -> bool:
        return f", {scale})" in str(leat.sql("DESCRIBE t"))

    for scale in range(2, 8):
        leat.sql("PAUSE INSERT_o_1")
        db.execute(f"ALTER TABLE t ALTER n TYPE numeric({4 + scale}, {scale}); UPDATE t SET n = n + 1e-{scale}")
        wait_until("the migration has begun", lambda: bool(leat.sql("SHOW SAVEPOINTS")) or is_followed(), interval_s=0.001)
        leat.sql("RESUME INSERT_o_1")
        wait_until("the source has followed", is_followed)
        db.execute("UPDATE t SET n = n + 1")
        db.wait_rows("TABLE o ORDER BY 1", db.execute("TABLE t ORDER BY 1"))


def test_a_sink_gets_the_places_of_its_query(rig: Rig) -> None:
    pipelines, db = Pipelines(rig, "int", {}), rig.db
    query = "SELECT u, SUM(n), MAX(n) FROM t GROUP BY u"
    for name in "altered", "unaltered":
        db.execute(f"CREATE TABLE {name} (u int PRIMARY KEY, total bigint, largest int)")
        rig.leat.sql(sink(name, name) + f"INSERT INTO {name} {query}")
    db.execute("ALTER TABLE altered ALTER total TYPE numeric, ALTER largest TYPE numeric")
    for new, value in ("numeric(14, 2)", "10.25"), ("numeric(16, 4)", "20.0001"):
        pipelines.widen(new)
        db.execute(f"UPDATE t SET n = {value} WHERE id = 1; UPDATE t SET n = n + 1 WHERE id = 3")
        db.wait_rows("TABLE altered ORDER BY 1", db.execute(f"{query} ORDER BY 1"))
        db.wait_rows("SELECT * FROM unaltered WHERE u = 2", db.execute(f"{query} HAVING u = 2"))
    db.execute("CREATE TABLE later (u int PRIMARY KEY, total numeric(9, 2), largest numeric)")
    rig.leat.sql(sink("later", "later") + f"INSERT INTO later {query}")
    assert str(rig.leat.notices).count("are rounded") == 1 and "total are rounded" in str(rig.leat.notices), rig.leat.notices


def test_a_table_without_a_key_follows(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "n int", "VALUES (1), (1), (2)")
    source.read("t")
    leat.sql("CREATE MATERIALIZED VIEW total AS SELECT SUM(n) AS n, COUNT(*) AS c FROM t")
    leat.wait_rows("SELECT n, c FROM total", [[4, 3]])
    db.execute(f"ALTER TABLE t ALTER n TYPE bigint; INSERT INTO t VALUES ({2**40}); DELETE FROM t WHERE n = 2")
    leat.wait_rows("SELECT n::bigint, c FROM total", [[2**40 + 2, 3]])


def test_a_row_whose_result_fails_stays_through_the_change(rig: Rig) -> None:
    pipelines, db = Pipelines(rig, "int", {"ratio": "SELECT u, 12 / SUM(n) FROM t GROUP BY u"}), rig.db
    db.execute("UPDATE t SET n = 0 WHERE u = 1")
    rig.leat.wait_rows("SELECT n FROM sums WHERE u = 1", [[0]])
    pipelines.widen("numeric(14, 2)")
    wait_until("the old rows are kept", lambda: any("keeps the old rows" in log for log in rig.logs().values()))
    db.execute("UPDATE t SET n = 8 WHERE u = 2")
    db.wait_rows("SELECT id, n, mark FROM ratio WHERE id IN (1, 2) ORDER BY 1", [(1, 4, "kept"), (2, 1.5, None)])


def test_resync_deletes_the_old_rows_that_a_failure_has_kept(rig: Rig) -> None:
    query = "SELECT t.u, SUM(u.n / t.n) FROM t JOIN u ON u.id = t.u GROUP BY t.u"
    pipelines, db = Pipelines(rig, "int", {"ratio": query}), rig.db
    # With new keys, they have no earlier version that worked.
    db.execute("UPDATE t SET id = id + 1000, n = 0 WHERE u < 3")
    rig.leat.wait_rows("SELECT n FROM sums WHERE u = 1", [[0]])
    pipelines.widen("numeric(14, 2)")
    wait_until("the old rows are kept", lambda: any("keeps the old rows" in log for log in rig.logs().values()))
    db.execute("DELETE FROM t WHERE u = 2; UPDATE t SET n = 5")
    db.wait_rows("SELECT n FROM ratio WHERE id = 1", [(4,)])
    rig.leat.sql("SHOW CONNECTORS")
    assert "RESUME ratio RESYNC" in str(rig.leat.notices)
    rig.leat.sql("RESUME ratio RESYNC")
    pipelines.check()
    pipelines.check_marks()


def test_a_pipeline_that_starts_during_the_change_rounds_nothing(rig: Rig) -> None:
    pipelines, db = Pipelines(rig, "numeric(9, 1)", {}), rig.db
    names = [f"o{n}" for n in range(6)]
    for name in names:
        db.execute(f"CREATE TABLE {name} (u int PRIMARY KEY, n numeric(9, 1))")
        rig.leat.sql(sink(name, name))
        db.execute(f"ALTER TABLE {name} ALTER n TYPE numeric(12, 3)")
    pipelines.widen("numeric(12, 3)")
    db.execute("UPDATE t SET n = 1.125")
    unwarned = []
    for name in names:
        rig.leat.sql(f"INSERT INTO {name} SELECT u, MAX(n) FROM t GROUP BY u")
        assert "old columns" not in str(rig.leat.notices)
        if "are rounded" not in str(rig.leat.notices):
            unwarned.append(name)
    for name in unwarned:
        db.wait_rows(f"TABLE {name} ORDER BY 1", db.execute("SELECT u, MAX(n) FROM t GROUP BY u ORDER BY 1"))
    assert unwarned


def test_a_sink_of_a_view_gets_the_places_of_a_sum(rig: Rig) -> None:
    pipelines, db = Pipelines(rig, "numeric(5, 2)", {}), rig.db
    db.execute("CREATE TABLE direct (u int PRIMARY KEY, n numeric)")
    rig.leat.sql(sink("direct FROM sums", "direct"))
    pipelines.widen("numeric(12, 4)")
    db.execute("UPDATE t SET n = n + 1000.0001")
    db.wait_rows("TABLE direct ORDER BY 1", db.execute("TABLE sums ORDER BY 1"))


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


def test_renamed_arrays_and_reals_are_not_rounded(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, a numeric(5, 1)[], r real", "VALUES (1, '{1.5}', 1.5)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, b numeric(5, 1)[], s real)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT id, a, r FROM t")
    assert "rounded" not in str(leat.notices)
    db.wait_rows("TABLE o", db.execute("TABLE t"))
    for table, array, real in ("o", "b", "s"), ("t", "a", "r"):
        db.execute(f"ALTER TABLE {table} ALTER {array} TYPE numeric(9, 4)[], ALTER {real} TYPE double precision")
    db.execute("UPDATE t SET a = '{1.2345}', r = 1.23456789012345")
    db.wait_rows("TABLE o", db.execute("TABLE t"))


def test_a_column_is_added_although_the_sink_has_always_rounded_another(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n numeric(9, 4)", "VALUES (1, 1.5)")
    source.read("t", options=", 'schema.change.behavior'='evolve'")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n numeric(9, 2))")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t")
    db.execute("ALTER TABLE o ADD note text; ALTER TABLE t ADD note text; UPDATE t SET note = 'a'")
    db.wait_rows("TABLE o", [(1, 1.5, "a")])


def test_a_renamed_or_computed_integer_gets_wider_in_its_sink(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n int", "VALUES (1, 1)")
    source.read("t")
    db.execute("CREATE TABLE o (k int PRIMARY KEY, copied int, doubled int)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT id, n, n + n FROM t")
    db.wait_rows("TABLE o", [(1, 1, 2)])
    db.execute("ALTER TABLE o ALTER k TYPE bigint, ALTER copied TYPE bigint, ALTER doubled TYPE bigint")
    db.execute(f"ALTER TABLE t ALTER id TYPE bigint, ALTER n TYPE bigint; INSERT INTO t VALUES ({2**40}, {2**40})")
    db.wait_rows("TABLE o ORDER BY 1", [(1, 1, 2), (2**40, 2**40, 2**41)])


def test_terminate_can_meet_a_migration(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n numeric(5, 1)", "VALUES (1, 1)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n numeric)")
    leat.sql(sink("o", "o"))

    def has_type(name: str) -> bool:
        return name in str(leat.sql("DESCRIBE t"))

    for scale in range(2, 14):
        leat.sql("INSERT INTO o SELECT id, SUM(n) FROM t GROUP BY id")
        db.execute(f"ALTER TABLE t ALTER n TYPE numeric({4 + scale}, {scale}); UPDATE t SET n = n + 1")
        deadline = time.monotonic() + 3
        while not leat.sql("SHOW SAVEPOINTS") and time.monotonic() < deadline:
            pass
        time.sleep(0.005 * (scale - 2))
        leat.sql("TERMINATE INSERT_o_1")
        wait_until("the source has followed", partial(has_type, f"DECIMAL({4 + scale}, {scale})"))
        leat.wait_rows("SHOW SAVEPOINTS", [])


def test_a_pipeline_that_starts_during_the_change_gets_the_new_columns(rig: Rig) -> None:
    rig.leat = rig.brokers(3)
    source, db, leat, servers = Source(rig), rig.db, rig.leat, cycle(rig.leat.servers.values())
    source.create("t", "id int PRIMARY KEY, n numeric(3, 1)", "VALUES (0, 1)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n numeric)")
    leat.sql(sink("o", "o"))
    for digits in range(3, 17):
        db.execute(f"ALTER TABLE t ALTER n TYPE numeric({digits + 1}, 1); INSERT INTO t VALUES ({digits}, {10 ** (digits - 1)})")
        # One of these meets the source's own replacement.
        while True:
            leat.sql("INSERT INTO o SELECT id, SUM(n) FROM t GROUP BY id", next(servers))
            assert "old columns" not in str(leat.notices)
            if f"DECIMAL({digits + 1}, 1)" in str(leat.sql("DESCRIBE t")):
                break
            leat.sql("TERMINATE INSERT_o_1")
        db.wait_rows("TABLE o ORDER BY 1", db.execute("TABLE t ORDER BY 1"))
        leat.sql("TERMINATE INSERT_o_1")
    assert "a pipeline has stopped" not in "".join(rig.logs().values())


def test_resync_waits_while_its_source_gets_new_columns(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n numeric(3, 1)", "SELECT generate_series(1, 10), 1")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n numeric, mark text)")
    insert = "INSERT INTO o SELECT id, SUM(n) FROM t GROUP BY id"
    leat.sql(sink("o (id INT PRIMARY KEY NOT ENFORCED, n DECIMAL(38, 10))", "o") + insert)
    db.wait_rows("SELECT count(*) FROM o", [(10,)])
    db.execute("UPDATE o SET mark = 'kept'")
    for scale in range(2, 8):
        leat.sql("TERMINATE INSERT_o_1")
        db.execute(f"DELETE FROM t WHERE id = {scale}")
        leat.wait_rows(f"SELECT id FROM t WHERE id = {scale}", [])
        leat.sql(insert)
        db.execute(f"ALTER TABLE t ALTER n TYPE numeric({scale + 2}, {scale}); UPDATE t SET n = {scale} WHERE id = 1")
        time.sleep(0.02 * (scale - 2))
        leat.sql("RESUME o RESYNC")
        assert "keeps the rows" not in str(leat.notices), leat.notices
        db.wait_rows("TABLE o ORDER BY 1", db.execute("SELECT *, 'kept' FROM t ORDER BY 1"))
        leat.wait_rows("SELECT n::int FROM t WHERE id = 1", [[scale]])


def test_a_pipeline_that_is_migrated_during_the_change_gets_the_new_columns(rig: Rig) -> None:
    rig.leat = rig.brokers(3)
    source, db, leat, servers = Source(rig), rig.db, rig.leat, cycle(rig.leat.servers.values())
    source.create("t", "id int PRIMARY KEY, n numeric(3, 1)", "VALUES (0, 1)")
    source.read("t")
    for digits in range(3, 11):
        statement = f"CREATE OR REPLACE TABLE s{digits} WITH (partitions={{}}) AS SELECT id, MAX(n) AS n FROM t GROUP BY id"
        leat.sql(statement.format(1))
        db.execute(f"ALTER TABLE t ALTER n TYPE numeric({digits + 1}, 1); INSERT INTO t VALUES ({digits}, {10 ** (digits - 1)})")
        for partitions in count(2):
            leat.sql(statement.format(partitions), next(servers))
            assert "old columns" not in str(leat.notices)
            if f"DECIMAL({digits + 1}, 1)" in str(leat.sql("DESCRIBE t")):
                break
        leat.wait_rows(f"SELECT id FROM s{digits} ORDER BY id", db.execute("SELECT id FROM t ORDER BY 1"))
        leat.sql(f"DROP TABLE s{digits}")


def test_resync_waits_until_a_recomputation_has_ended(rig: Rig) -> None:
    query = "SELECT t.u, SUM(u.n / t.n) FROM t JOIN u ON u.id = t.u GROUP BY t.u"
    pipelines, db = Pipelines(rig, "int", {"ratio": query}), rig.db
    db.execute("UPDATE t SET id = id + 1000, n = 0 WHERE u < 3")
    rig.leat.wait_rows("SELECT n FROM sums WHERE u = 1", [[0]])
    pipelines.widen("numeric(14, 2)")
    wait_until("the source is replaced", lambda: any("has got new columns" in log for log in rig.logs().values()))
    rig.leat.sql("RESUME ratio RESYNC")
    wait_until("the old rows are kept", lambda: any("keeps the old rows" in log for log in rig.logs().values()))
    db.execute("DELETE FROM t WHERE u = 2; UPDATE t SET n = 5")
    pipelines.check()
