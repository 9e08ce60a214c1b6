"""A sink reads past the rows that wait, since what releases them may come later in its topic."""

from .own_rows import copied, sink
from .postgres_source import Source
from .rig import Rig

# 20 MB, in few rows.
WIDE, COUNT = "repeat('x', 200000)", 100


def test_rows_wait_for_a_parent_that_is_far_ahead_in_the_same_table(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, parent int, filler text", f"SELECT n, 0, {WIDE} FROM generate_series(1, {COUNT}) n")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, parent int REFERENCES o, filler text)")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(COUNT,)])
    db.execute("INSERT INTO t VALUES (0, NULL, '')")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT + 1,)])


def test_rows_that_have_since_moved_wait_for_no_deleted_parent(rig: Rig) -> None:
    db, leat = rig.db, copied(rig, "id int PRIMARY KEY, v text, filler text").leat
    db.execute("CREATE TABLE names (v text PRIMARY KEY); INSERT INTO names VALUES ('a'), ('b'); ALTER TABLE o ADD FOREIGN KEY (v) REFERENCES names")
    leat.sql("PAUSE o; INSERT INTO o SELECT * FROM t")
    db.execute(f"INSERT INTO t SELECT n + 2, 'gone', {WIDE} FROM generate_series(1, {3 * COUNT}) n")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(3 * COUNT + 2,)])
    db.execute("UPDATE t SET v = 'a', filler = ''")
    leat.wait_rows("SELECT COUNT(*) FROM o WHERE v <> 'a'", [(0,)])
    for resume in "RESUME o", "RESUME o RESYNC":
        db.execute("DELETE FROM o")
        leat.sql(resume)
        db.wait_rows("SELECT v, count(*) FROM o GROUP BY v", [("a", 3 * COUNT + 2)])
        leat.wait_state("o", "running")


def test_rejected_rows_do_not_hold_up_those_after_a_waiting_one(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, parent int", "VALUES (1, 2)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY CHECK (id < 10), parent int REFERENCES o)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t")
    leat.wait_state("o", "retrying")
    db.execute("INSERT INTO t SELECT generate_series(10, 10109); INSERT INTO t VALUES (3, NULL)")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(10102,)])
    db.execute("INSERT INTO t VALUES (4, NULL)")
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(3,), (4,)])
    leat.restart(1)
    db.execute("INSERT INTO t VALUES (2, NULL)")
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(1,), (2,), (3,), (4,)])
    assert len(leat.consume("o-rejected")) == 10100


def small_broker(rig: Rig) -> Source:
    """Its sinks have memory for 16 MiB of waiting rows."""
    rig.leat = rig.brokers(settings={"leat.memory.bytes": 512 << 20})
    return Source(rig)


def test_tables_that_refer_to_each_other_are_refilled_in_parts(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, other int, filler text", "VALUES (0, NULL, '')")
    source.read("t")
    create = "CREATE TABLE a (LIKE t INCLUDING INDEXES); CREATE TABLE b (LIKE t INCLUDING INDEXES);"
    refer = "ALTER TABLE a ADD FOREIGN KEY (other) REFERENCES b; ALTER TABLE b ADD FOREIGN KEY (other) REFERENCES a"
    db.execute(create + refer)
    for name in "ab":
        leat.sql(sink(name, name, ", 'partitions'='1'") + f"INSERT INTO {name} SELECT * FROM t")
    count = "SELECT count(*) FROM (TABLE a UNION ALL TABLE b) rows"
    db.wait_rows(count, [(2,)])
    db.execute(f"INSERT INTO t SELECT n, 0, {WIDE} FROM generate_series(1, {COUNT}) n")
    db.wait_rows(count, [(2 * COUNT + 2,)])
    for empty in f"DROP TABLE a, b; {create} {refer}", "TRUNCATE a, b":
        leat.sql("PAUSE a; PAUSE b")
        db.execute(empty)
        leat.sql("RESUME a; RESUME b")
        db.wait_rows(count, [(2 * COUNT + 2,)])
        assert [leat.wait_state(name, "running")["rejected"] for name in "ab"] == [0, 0]


def test_a_resync_in_parts_repeats_no_deletion_after_a_kill_and_loses_none(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, v text, filler text", "VALUES (0, 'a', '')")
    source.read("t")
    db.execute("""
        CREATE TABLE names (v text PRIMARY KEY); INSERT INTO names VALUES ('a'), ('late'), ('mine');
        CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (v) REFERENCES names); CREATE TABLE child (id int REFERENCES o)""")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(1,)])
    db.execute(f"INSERT INTO t SELECT n, 'late', {WIDE} FROM generate_series(1, {COUNT}) n; INSERT INTO t VALUES (-1, 'a'), (-2, 'a')")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT + 3,)])
    db.execute("INSERT INTO child VALUES (-2); DELETE FROM t WHERE id < 0")
    db.wait_rows("SELECT id FROM o WHERE id < 0", [(-2,)])
    db.execute("DELETE FROM o WHERE id >= 0; DELETE FROM names WHERE v = 'late'; INSERT INTO o VALUES (-1, 'mine')")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(-2,), (-1,), (0,)])
    assert "leat.memory.bytes" in leat.wait_state("o", "retrying")["error"]
    leat.kill(1)
    db.execute("DELETE FROM child; INSERT INTO names VALUES ('late')")
    leat.start(1)
    db.wait_rows("SELECT v, count(*) FROM o GROUP BY v ORDER BY v", [("a", 1), ("late", COUNT), ("mine", 1)])
    # The replay has ended, so a restart restores no row.
    leat.wait_state("o", "running")
    db.execute("DELETE FROM o WHERE v = 'late'")
    leat.restart(1)
    db.execute("UPDATE t SET v = 'late' WHERE id = 0")
    db.wait_rows("SELECT id, v FROM o ORDER BY 1", [(-1, "mine"), (0, "late")])
