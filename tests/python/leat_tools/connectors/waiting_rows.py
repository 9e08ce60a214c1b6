"""A sink reads past the rows that wait, since what releases them may come later in its topic."""

from functools import partial

from ..wait import wait_until
from .own_rows import copied, sink
from .postgres_source import Source
from .rig import Rig

# 20 MB, in few rows.
WIDE, COUNT = "repeat('x', 200000)", 100
NAMES = "CREATE TABLE names (v text PRIMARY KEY); INSERT INTO names VALUES ('a')"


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
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, v text, filler text", "VALUES (0, 'b', '')")
    source.read("t")
    db.execute(f"{NAMES}; CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (v) REFERENCES names)")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "PAUSE o; INSERT INTO o SELECT * FROM t")
    db.execute(f"INSERT INTO t SELECT n, 'gone', {WIDE} FROM generate_series(1, {COUNT}) n")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(COUNT + 1,)])
    db.execute("DELETE FROM t WHERE id % 2 = 1; UPDATE t SET v = 'a', filler = '' WHERE id <> 2")
    leat.wait_rows("SELECT COUNT(*) FROM o WHERE v <> 'a'", [(1,)])
    for resume in "RESUME o", "RESUME o RESYNC":
        db.execute("DELETE FROM o")
        leat.sql(resume)
        db.wait_rows("SELECT v, count(*) FROM o GROUP BY v", [("a", COUNT // 2)])
    db.execute("INSERT INTO names VALUES ('gone')")
    db.wait_rows("SELECT id FROM o WHERE v <> 'a'", [(2,)])


def test_many_waiting_rows_hold_up_neither_new_ones_nor_a_chain_among_them(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, parent int", "SELECT n, n + 1 FROM generate_series(1, 3000) n")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, parent int REFERENCES o)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t")
    db.execute("INSERT INTO t VALUES (-1, -2), (0, NULL)")
    db.wait_rows("SELECT id FROM o", [(0,)])
    db.execute("INSERT INTO o VALUES (-2, NULL)")
    db.wait_rows("SELECT count(*) FROM o", [(3,)])
    db.execute("INSERT INTO t VALUES (3001, 1)")
    db.wait_rows("SELECT count(*) FROM o", [(3004,)])


def test_missing_parents_cost_few_failed_statements(rig: Rig) -> None:
    db = rig.postgres()
    source, leat = Source(rig, db), rig.leat
    rows = "SELECT n, CASE WHEN n % 4 > 0 THEN 'a' END, NULLIF(n - 1, 0), n % 2 FROM generate_series(1, 8000) n"
    source.create("t", "id int PRIMARY KEY, v text, previous int, n int", rows)
    source.read("t")
    db.execute("""
        CREATE TABLE names (n bigint, v varchar(3), PRIMARY KEY (v, n)); INSERT INTO names VALUES (1, 'a');
        CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (n, v) REFERENCES names (n, v));
        CREATE TABLE chain (LIKE t INCLUDING INDEXES, FOREIGN KEY (previous) REFERENCES chain)""")
    # Each failed statement takes an id.
    ids = "SELECT txid_current()"
    [(first_id,)] = db.execute(ids)
    leat.sql(sink("o", "o") + sink("chain", "chain") + "INSERT INTO o SELECT * FROM t; INSERT INTO chain SELECT * FROM t WHERE id <> 4000")
    db.wait_rows("SELECT count(*) FROM o", [(6000,)])
    db.wait_rows("SELECT count(*) FROM chain", [(3999,)])
    error = leat.wait_state("o", "retrying")["error"]
    assert "o_n_v_fkey" in error and "(0,a)" in error.replace(" ", ""), error
    db.execute("INSERT INTO names VALUES (0, 'a'); INSERT INTO chain VALUES (4000)")
    db.wait_rows("SELECT count(*) FROM (TABLE o UNION ALL TABLE chain) rows", [(16000,)])
    assert (count := db.execute(ids)[0][0] - first_id) < 2000, count


def test_a_parent_that_a_query_cannot_see_is_not_missing(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", rows="SELECT n, CASE WHEN n < 3 THEN 'late' ELSE 'A' END FROM generate_series(1, 20) n")
    source.read("t")
    db.execute(f"""
        {NAMES}; CREATE FUNCTION lowered() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v = lower(NEW.v); RETURN NEW; END';
        CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (v) REFERENCES names);
        CREATE TRIGGER lowered BEFORE INSERT ON o FOR EACH ROW EXECUTE FUNCTION lowered();
        CREATE TABLE old (LIKE t INCLUDING INDEXES); INSERT INTO old SELECT id, v FROM t WHERE id > 2;
        ALTER TABLE old ADD seen int, ADD FOREIGN KEY (v) REFERENCES names NOT VALID""")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + sink("old", "old", ", 'partitions'='1'"))
    leat.sql("INSERT INTO o SELECT * FROM t; INSERT INTO old SELECT id, v, 1 FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(18,)])
    db.wait_rows("SELECT count(seen) FROM old", [(18,)])


def test_a_parent_whose_key_is_written_differently_is_not_missing(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", rows="SELECT n, CASE n WHEN 1 THEN 'late' ELSE 'a   ' END FROM generate_series(1, 20) n")
    source.create("u", "id text PRIMARY KEY, partner text", "VALUES ('ann', 'Bob')")
    source.read("t")
    source.read("u")
    db.execute("""
        CREATE TABLE names (v char(4) PRIMARY KEY); INSERT INTO names VALUES ('a');
        CREATE TABLE o (id int PRIMARY KEY, v text REFERENCES names);
        CREATE EXTENSION citext; CREATE TABLE pairs (id citext PRIMARY KEY, partner citext REFERENCES pairs)""")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + sink("pairs", "pairs") + "INSERT INTO o SELECT * FROM t; INSERT INTO pairs SELECT * FROM u")
    db.wait_rows("SELECT count(*) FROM o", [(19,)])
    leat.wait_state("pairs", "retrying")
    db.execute("INSERT INTO u VALUES ('bob', 'Ann')")
    db.wait_rows("SELECT count(*) FROM pairs", [(2,)])


def test_a_parent_gets_another_key_and_keeps_its_unique_value(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, email text, boss int REFERENCES t ON UPDATE CASCADE", "VALUES (1, 'a', NULL), (2, 'b', 1)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, email text UNIQUE, boss int REFERENCES o)")
    leat.sql(sink("o", "o", ", 'sink.buffer-flush.max-rows'='100'") + "INSERT INTO o SELECT * FROM t")
    for change in (
        "SELECT",
        "UPDATE t SET id = -1 WHERE id = 1",
        "UPDATE t SET id = -2 WHERE id = -1; INSERT INTO t VALUES (0, 'b', NULL)",
        "INSERT INTO t SELECT n, n, -2 FROM generate_series(3, 400) n",
        "UPDATE t SET id = -3 WHERE id = -2",
    ):
        db.execute(change)
        db.wait_rows("TABLE o ORDER BY 1", db.execute("SELECT * FROM t WHERE id <> 0 ORDER BY 1"))
    assert leat.wait_state("o", "running")["rejected"] == 1


def test_a_table_that_refers_to_itself_can_have_a_rule(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, parent int", "VALUES (1, NULL), (2, 1)")
    source.read("t")
    db.execute("""
        CREATE TABLE o (id int PRIMARY KEY, parent int REFERENCES o); CREATE TABLE audit (id int);
        CREATE RULE audited AS ON DELETE TO o DO ALSO INSERT INTO audit VALUES (OLD.id)""")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (3, 1)")
    db.wait_rows("TABLE o ORDER BY 1", [(1, None), (3, 1)])
    assert db.execute("TABLE audit") == [(2,)]


def test_a_parent_that_changes_again_stays_while_its_children_fill_the_memory(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, parent int, v text, filler text", "VALUES (0, NULL, 'late', '')")
    source.read("t")
    db.execute(f"{NAMES}; CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (v) REFERENCES names, FOREIGN KEY (parent) REFERENCES o)")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    leat.wait_state("o", "retrying")
    leat.sql("PAUSE o")
    db.execute(f"INSERT INTO t SELECT n, 0, 'a', {WIDE} FROM generate_series(1, {COUNT}) n; UPDATE t SET filler = 'y' WHERE id = 0")
    leat.wait_rows("SELECT COUNT(*) FROM o WHERE filler = 'y'", [(1,)])
    leat.sql("RESUME o")
    source.waits("o", "leat.memory.bytes")
    db.execute("INSERT INTO names VALUES ('late')")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT + 1,)])


def test_a_sink_without_a_key_reads_on_to_a_parent_and_repeats_no_row(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("CREATE TABLE o (id int UNIQUE, parent int REFERENCES o (id))")
    leat.sql(sink("o", "o", ", 'partitions'='1', 'sink.buffer-flush.max-rows'='2'"))
    leat.sql("INSERT INTO o VALUES (1, 9), (2, 3), (NULL, NULL), (NULL, NULL), (NULL, 2), (3, NULL)")
    db.wait_rows("SELECT count(*) FROM o", [(5,)])
    leat.kill(1)
    leat.start(1)
    leat.sql("RESUME o RESYNC; INSERT INTO o VALUES (9, NULL)")
    db.wait_rows("TABLE o ORDER BY 1, 2", [(1, 9), (2, 3), (3, None), (9, None), (None, 2), (None, None), (None, None)])
    assert leat.wait_state("o", "running")["rejected"] == 0


def test_a_sink_without_a_key_repeats_no_row_that_its_predecessor_commits_late(rig: Rig) -> None:
    commit_late(rig, "NULL")
    rig.db.wait_rows("TABLE o ORDER BY 1", [(0, None), (1, 9), (9, None), (None, 0)])


def test_a_sink_without_a_key_rejects_no_row_that_its_predecessor_commits_late(rig: Rig) -> None:
    commit_late(rig, "5")
    rig.db.wait_rows("TABLE o ORDER BY 1", [(0, None), (1, 9), (5, 0), (9, None)])
    assert rig.leat.consume("o-rejected") == []


def commit_late(rig: Rig, late_id: str) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("CREATE TABLE o (id int UNIQUE, parent int REFERENCES o (id))")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o VALUES (0, NULL)")
    db.wait_rows("SELECT count(*) FROM o", [(1,)])
    leat.sql(f"INSERT INTO o VALUES (1, 9), ({late_id}, 0)")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    leat.sql("PAUSE o")
    leat.wait_state("o", "paused")
    # Undoes the sink's last transaction, and repeats it up to its commit.
    lead = "leat_offsets WHERE jsonb_typeof(files -> 0 -> 1) = 'number' AND files -> 1 IS NULL"
    db.execute(f"CREATE TABLE saved AS SELECT * FROM {lead}; DELETE FROM {lead}; DELETE FROM o WHERE parent = 0")
    assert db.execute("SELECT count(*), (SELECT count(*) FROM leat_offsets) > 0 FROM saved") == [(1, True)]
    with db.connect() as session, session.transaction():
        session.execute(f"UPDATE leat_offsets SET connector = connector; INSERT INTO leat_offsets TABLE saved; INSERT INTO o VALUES ({late_id}, 0)".encode())
        leat.sql("RESUME o")
        db.wait_rows("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'", [(1,)])
    leat.sql("INSERT INTO o VALUES (9, NULL)")


def test_a_duplicate_holds_up_no_ring_of_rows(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, next int, u int", "VALUES (0, NULL, 0)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, next int REFERENCES o, u int UNIQUE)")
    leat.sql(sink("o", "o", ", 'sink.buffer-flush.max-rows'='100'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(1,)])
    db.execute("INSERT INTO t SELECT n, n % 300 + 1, n FROM generate_series(1, 300) n UNION ALL SELECT -1, NULL, 0")
    db.wait_rows("SELECT min(id), count(*) FROM o", [(0, 301)])
    assert leat.wait_state("o", "running")["rejected"] == 1


def test_a_duplicate_that_refers_to_a_ring_does_not_hold_it_up(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("CREATE TABLE o (id int PRIMARY KEY, next int REFERENCES o, u int UNIQUE)")
    leat.sql(sink("o", "o", ", 'partitions'='1'"))
    for count, rows in enumerate(["(1, 2, 1), (-1, 1, 1), (2, 1, 2)", "(-2, 3, 3), (3, 4, 3), (4, 3, 4)"], 1):
        leat.sql(f"PAUSE o; INSERT INTO o VALUES {rows}; RESUME o")
        db.wait_rows("SELECT min(id), count(*) FROM o", [(1, 2 * count)])
        leat.wait_state("o", "running")
    assert len(leat.consume("o-rejected")) == 2


def test_an_orphan_holds_up_no_pair_whose_key_has_the_hash_of_its_parent(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    for name, key, parent in ("of_bigint", "bigint", 1 << 32), ("of_numeric", "numeric(10)", -1):
        db.execute(f"CREATE TABLE {name} (id {key} PRIMARY KEY, partner {key} REFERENCES {name})")
        leat.sql(sink(name, name, ", 'partitions'='1'") + f"INSERT INTO {name} VALUES (1, 2), (7, {parent}), (2, 1)")
        db.wait_rows(f"SELECT id::int FROM {name} ORDER BY 1", [(1,), (2,)])


def test_an_orphan_that_no_query_can_predict_holds_up_no_pair(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("""
        CREATE TABLE stamped (id text PRIMARY KEY, partner text REFERENCES stamped);
        CREATE FUNCTION unchanged() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TRIGGER unchanged BEFORE INSERT OR UPDATE ON stamped FOR EACH ROW EXECUTE FUNCTION unchanged();
        CREATE EXTENSION ltree; CREATE TABLE paths (id ltree PRIMARY KEY, partner ltree REFERENCES paths)""")
    for name in "stamped", "paths":
        leat.sql(sink(name, name, ", 'partitions'='1'") + f"INSERT INTO {name} VALUES ('a', 'b'), ('c', 'late'), ('b', 'a')")
        db.wait_rows(f"SELECT id::text FROM {name} ORDER BY 1", [("a",), ("b",)])
        db.execute(f"INSERT INTO {name} VALUES ('late')")
        db.wait_rows(f"SELECT count(*) FROM {name}", [(4,)])


def test_an_orphan_holds_up_no_pair_of_rows_whatever_the_type_of_their_keys(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id text PRIMARY KEY, partner text", "VALUES ('1', '2')")
    source.read("t")
    types = {"of_numeric": "numeric", "of_char": "char(4)", "of_citext": "citext", "of_domain": "code"}
    db.execute("CREATE EXTENSION citext; CREATE DOMAIN code AS varchar(4)")
    for name, key in types.items():
        db.execute(f"CREATE TABLE {name} (id {key} PRIMARY KEY, partner {key} REFERENCES {name})")
        columns = "(id STRING PRIMARY KEY NOT ENFORCED, partner STRING)"
        leat.sql(f"CREATE TABLE {name} {columns} WITH ('connector'='jdbc', 'table-name'='{name}', 'partitions'='1', {db.options()})")
        leat.sql(f"INSERT INTO {name} SELECT * FROM t")
        leat.wait_state(name, "retrying")
    db.execute("INSERT INTO t VALUES ('5', '99')")
    for name in types:
        source.waits(name, "waiting rows: 2")
    db.execute("INSERT INTO t VALUES ('2', '1')")
    for name in types:
        db.wait_rows(f"SELECT id::text FROM {name} ORDER BY 1", [("1",), ("2",)])


def test_few_large_rows_that_have_since_moved_make_room_beside_many_small_ones(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, v text, filler text", "SELECT -n, 'late', '' FROM generate_series(1, 200) n")
    source.read("t")
    db.execute(f"{NAMES}; CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (v) REFERENCES names)")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "PAUSE o; INSERT INTO o SELECT * FROM t")
    db.execute(f"INSERT INTO t SELECT n, 'gone', {WIDE} FROM generate_series(1, {COUNT}) n")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(COUNT + 200,)])
    db.execute("UPDATE t SET v = 'a', filler = '' WHERE id > 0")
    leat.wait_rows("SELECT COUNT(*) FROM o WHERE v = 'a'", [(COUNT,)])
    leat.sql("RESUME o")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT,)])


def test_many_small_rows_that_have_since_moved_make_room_beside_few_large_ones(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    # The memory holds the 30 large rows, and most of the others.
    source.create("t", "id int PRIMARY KEY, parent int, filler text", f"SELECT n, 0, {WIDE} FROM generate_series(1, 30) n")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, parent int REFERENCES o, filler text)")
    leat.sql(sink("o", "o", ", 'partitions'='1', 'sink.buffer-flush.max-rows'='20'") + "PAUSE o; INSERT INTO o SELECT * FROM t")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(30,)])
    db.execute("INSERT INTO t SELECT n, -1, repeat('x', 20000) FROM generate_series(101, 250) n")
    leat.wait_rows("SELECT COUNT(*) FROM o", [(180,)])
    db.execute("UPDATE t SET parent = NULL, filler = '' WHERE id > 100; INSERT INTO t VALUES (0, NULL, '')")
    leat.wait_rows("SELECT COUNT(*) FROM o WHERE parent IS NULL", [(151,)])
    leat.sql("RESUME o")
    db.wait_rows("SELECT count(*) FROM o", [(181,)])


def test_rows_that_may_not_wait_get_the_parents_of_their_own_transaction(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, parent int", "SELECT n, NULLIF(n + 1, 31) FROM generate_series(1, 30) n UNION SELECT 0, -1")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, parent int REFERENCES o)")
    leat.sql(sink("o", "o", ", 'sink.retry-references'='false', 'sink.buffer-flush.max-rows'='10'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(30,)])
    assert len(leat.consume("o-rejected")) == 1


def test_a_sink_stays_retrying_while_its_waiting_row_changes(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute(f"{NAMES}; ALTER TABLE o ADD FOREIGN KEY (v) REFERENCES names")
    leat.sql("INSERT INTO o SELECT * FROM t")
    assert "waiting rows: 1" in leat.wait_state("o", "retrying")["error"]

    def reports(value: str) -> bool:
        connector = leat.connectors()["o"]
        assert connector["state"] == "retrying", connector
        return value in connector["error"]

    for value in "first", "second", "third":
        db.execute(f"UPDATE t SET v = '{value}' WHERE id = 2")
        wait_until(f"it waits for {value}", partial(reports, value))
    assert sum(log.count("a connector is blocked") for log in rig.logs().values()) == 1


def test_a_commit_that_the_database_loses_while_a_row_waits_is_repeated(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute(f"{NAMES}; ALTER TABLE o ADD FOREIGN KEY (v) REFERENCES names")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("TABLE o", [(1, "a")])
    leat.wait_state("o", "retrying")
    db.execute("CREATE TABLE saved AS TABLE leat_offsets; INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("""
        LOCK leat_offsets; DELETE FROM o WHERE id = 3; DELETE FROM leat_offsets; INSERT INTO leat_offsets TABLE saved;
        INSERT INTO names VALUES ('b')""")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (2, "b"), (3, "a")])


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


def test_a_refill_in_parts_waits_for_the_change_that_frees_a_unique_value(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, v text, u text, filler text", "VALUES (-2, 'a', 'x', '')")
    source.read("t")
    db.execute(f"""
        {NAMES}, ('late'); CREATE TABLE o (LIKE t INCLUDING INDEXES, UNIQUE (u), FOREIGN KEY (v) REFERENCES names)""")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(1,)])
    db.execute(f"""
        INSERT INTO t VALUES (-1, 'a', 'x', ''); INSERT INTO t SELECT n, 'late', NULL, {WIDE} FROM generate_series(1, {COUNT}) n;
        UPDATE t SET u = 'y' WHERE id = -2""")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT + 2,)])
    db.execute("TRUNCATE o; DELETE FROM names WHERE v = 'late'")
    source.waits("o", "leat.memory.bytes")
    db.wait_rows("SELECT id FROM o", [(-2,)])
    db.execute("INSERT INTO names VALUES ('late')")
    db.wait_rows("SELECT id, u FROM o WHERE id < 0 ORDER BY 1", [(-2, "y"), (-1, "x")])


def test_a_refill_in_parts_deletes_each_row_of_an_older_copy_once(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, v text, filler text", "VALUES (0, 'a', '')")
    source.read("t")
    create = "CREATE TABLE o (LIKE t INCLUDING INDEXES, FOREIGN KEY (v) REFERENCES names)"
    db.execute(f"{NAMES}, ('late'); {create}")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(1,)])
    db.execute(f"INSERT INTO t SELECT n, 'late', {WIDE} FROM generate_series(1, {COUNT}) n; INSERT INTO t VALUES (-1, 'a', '')")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT + 2,)])
    db.execute("DELETE FROM t WHERE id <= 0")
    db.wait_rows("SELECT count(*) FROM o", [(COUNT,)])
    db.execute(f"DROP TABLE o; DELETE FROM names WHERE v = 'late'; {create}; INSERT INTO o VALUES (0, 'a', ''), (-1, 'a', '')")
    db.wait_rows("SELECT id FROM o", [(-1,)])
    leat.sql("PAUSE o")
    leat.wait_state("o", "paused")
    db.execute("INSERT INTO o VALUES (0, 'a', ''); INSERT INTO names VALUES ('late')")
    leat.sql("RESUME o")
    db.wait_rows("SELECT min(id), count(*) FROM o", [(0, COUNT + 1)])
