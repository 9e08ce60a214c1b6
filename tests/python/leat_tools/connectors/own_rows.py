"""A sink gets only changes, deletes only its own rows, and retries what can succeed later."""

from ..wait import wait_until
from .postgres_source import Source
from .rig import Rig


def sink(name: str, table: str, options: str = "") -> str:
    return f"CREATE TABLE {name} USING CONNECTION pg WITH ('connector'='jdbc', 'table-name'='{table}'{options});"


def copied(rig: Rig, columns: str = "id int PRIMARY KEY, v text") -> Source:
    """The source `t`, and the sink `o` of an empty table like it."""
    source = Source(rig)
    source.add("t", columns)
    rig.db.execute("CREATE TABLE o (LIKE t INCLUDING INDEXES)")
    rig.leat.sql(sink("o", "o"))
    return source


def test_smoke_a_filter_writes_only_its_changes(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute("INSERT INTO o VALUES (2, 'mine')")
    leat.sql("INSERT INTO o SELECT * FROM t WHERE v = 'a'")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (2, "mine")])
    db.execute("UPDATE t SET v = v; DELETE FROM t WHERE id = 2")
    leat.sql("RESUME t RESYNC")
    db.execute("UPDATE t SET v = 'b'; INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "mine"), (3, "a")])
    assert len(leat.consume("o")) == 3, leat.consume("o")


def test_two_filters_share_a_sink(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT * FROM t WHERE v = 'a'; INSERT INTO o SELECT * FROM t WHERE v = 'b'")
    assert "UNION ALL" in str(leat.notices), leat.notices
    db.execute("INSERT INTO t SELECT n, CASE n % 2 WHEN 0 THEN 'a' ELSE 'b' END FROM generate_series(3, 100) n")
    db.wait_rows("TABLE o ORDER BY 1", db.execute("TABLE t ORDER BY 1"))


def test_a_copy_from_the_latest_record_deletes_rows_that_were_there(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute("INSERT INTO o TABLE t")
    leat.sql("INSERT INTO o SELECT * FROM t START FROM LATEST")
    db.execute("DELETE FROM t WHERE id = 1")
    db.wait_rows("TABLE o", [(2, "b")])


def test_a_result_that_fails_keeps_the_previous_row(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT id, (10 / length(v))::text FROM t")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "10"), (2, "10")])
    db.execute("UPDATE t SET v = '' WHERE id = 1; UPDATE t SET v = 'bb' WHERE id = 2")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "10"), (2, "5")])


def test_a_resync_deletes_what_only_an_earlier_pipeline_wrote(rig: Rig) -> None:
    source = copied(rig)
    db, leat = rig.db, rig.leat
    db.execute("ALTER TABLE o ADD note text; CREATE TABLE child (id int REFERENCES o); INSERT INTO o VALUES (9, 'mine')")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(3,)])
    leat.sql("TERMINATE INSERT_o_1; DROP TABLE t")
    db.execute("DELETE FROM t WHERE id = 2; UPDATE o SET note = 'kept' WHERE id = 1; INSERT INTO child VALUES (1)")
    source.read("t")
    leat.sql("INSERT INTO o SELECT * FROM t")
    assert "RESUME o RESYNC" in str(leat.notices), leat.notices
    leat.sql("RESUME o RESYNC")
    db.execute("INSERT INTO t VALUES (3, 'c')")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a", "kept"), (3, "c", None), (9, "mine", None)])


def test_sinks_wait_for_each_other_across_a_foreign_key(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("parent")
    source.create("child", "id int PRIMARY KEY, parent int REFERENCES parent", "VALUES (1, 1), (2, 2)")
    source.read("child")
    db.execute("CREATE TABLE p (id int PRIMARY KEY, v text); CREATE TABLE c (id int PRIMARY KEY, parent int REFERENCES p)")
    leat.sql(sink("p", "p") + sink("c", "c") + "INSERT INTO c SELECT * FROM child")
    assert "23503" in leat.wait_state("c", "retrying")["error"]
    leat.kill(1)
    leat.start(1)
    leat.sql("INSERT INTO p SELECT * FROM parent")
    db.wait_rows("TABLE c ORDER BY 1", [(1, 1), (2, 2)])
    # Each sink has a change that needs the other's commit.
    db.execute("INSERT INTO parent VALUES (3, 'c'); UPDATE child SET parent = 3; DELETE FROM parent WHERE id < 3")
    db.wait_rows("TABLE p", [(3, "c")])
    db.wait_rows("TABLE c ORDER BY 1", [(1, 3), (2, 3)])
    assert [leat.wait_state(name, "running")["rejected"] for name in "pc"] == [0, 0]


def test_a_restart_or_a_replay_repeats_no_deletion(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute("CREATE TABLE names (v text PRIMARY KEY); INSERT INTO names VALUES ('a'), ('mine'); ALTER TABLE o ADD FOREIGN KEY (v) REFERENCES names")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("TABLE o", [(1, "a")])
    db.execute("DELETE FROM t WHERE id = 1")
    db.wait_rows("TABLE o", [])
    db.execute("INSERT INTO o VALUES (1, 'mine')")
    leat.kill(1)
    leat.start(1)
    db.execute("INSERT INTO names VALUES ('b')")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "b")])
    db.execute("DELETE FROM o WHERE id = 2")
    leat.wait_state("o", "running")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "b")])


def test_rows_wait_for_their_partition(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    for name, key in ("keyed", "PRIMARY KEY"), ("keyless", ""):
        db.execute(f"CREATE TABLE {name} (id int {key}) PARTITION BY LIST (id); CREATE TABLE {name}1 PARTITION OF {name} FOR VALUES IN (1)")
        leat.sql(sink(name, name) + f"INSERT INTO {name} VALUES (2), (1)")
        assert "sink.retry-references" in leat.wait_state(name, "retrying")["error"]
        db.execute(f"CREATE TABLE {name}2 PARTITION OF {name} FOR VALUES IN (2)")
        db.wait_rows(f"TABLE {name} ORDER BY 1", [(1,), (2,)])


def test_dropping_a_sink_keeps_its_undelivered_rows(rig: Rig) -> None:
    leat = copied(rig).leat
    leat.sql("PAUSE o; INSERT INTO o VALUES (1, 'a'); DROP TABLE o")
    assert "stay in topic o" in str(leat.notices), leat.notices
    wait_until("the connector is gone", lambda: "o" not in leat.connectors())
    assert len(leat.consume("o")) == 1


def test_a_hundred_sinks_share_a_few_connections(rig: Rig) -> None:
    db, leat, names = rig.db, Source(rig).leat, [f"t{number}" for number in range(100)]
    db.execute("".join(f"CREATE TABLE {name} (id int);" for name in names))
    for name in names:
        leat.sql(sink(name, name, ", 'partitions'='1'"))
    with db.connect(autocommit=False) as holder:
        holder.execute("LOCK t0, t1, t2, t3")
        leat.sql("".join(f"INSERT INTO {name} VALUES (1);" for name in names))
        db.wait_rows("SELECT " + " + ".join(f"(SELECT count(*) FROM {name})" for name in names[4:]), [(96,)])
        [(sessions,)] = db.execute("SELECT count(*) FROM pg_stat_activity WHERE usename = 'leat' AND datname = current_database()")
    assert sessions <= 28, sessions
    db.wait_rows("TABLE t0", [(1,)])


def test_an_unreadable_record_of_a_table_deletes_no_row(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("CREATE TABLE o (id int PRIMARY KEY, v int)")
    leat.sql(f"""
        CREATE TABLE u (id INT, v INT, PRIMARY KEY (id) NOT ENFORCED)
            WITH ('connector'='upsert-kafka', 'topic'='u', 'key.format'='json', 'value.format'='json', 'partitions'='1');
        INSERT INTO u VALUES (1, 1), (2, 2); {sink("o", "o")} INSERT INTO o SELECT * FROM u""")
    leat.command("produce", "u", "--key-delimiter", "|", text='{"id":1}|garbage\n{"id":2}|{"id":2,"v":"x"}\n{"id":3}|{"id":3,"v":3}\n')
    db.wait_rows("TABLE o ORDER BY 1", [(1, 1), (2, 2), (3, 3)])
