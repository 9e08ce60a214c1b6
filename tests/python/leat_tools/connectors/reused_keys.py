"""Whose row it is after the sink has read a deletion of its key, whatever waits, restarts or is replayed in between."""

import json
import shutil
from uuid import UUID

from ..leat import run_leat
from ..wait import wait_until
from .own_rows import copied, sink
from .postgres_sink import produce
from .postgres_source import Source
from .rig import Brokers, Rig
from .waiting_rows import small_broker

NAMES = """
    CREATE TABLE names (v text PRIMARY KEY); INSERT INTO names VALUES ('a'), ('b'), ('mine');
    ALTER TABLE o ADD CHECK (length(v) < 5), ADD FOREIGN KEY (v) REFERENCES names"""


def test_smoke_a_key_that_was_deleted_while_a_row_waits_is_free_for_a_protected_row(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute(f"{NAMES}; INSERT INTO t VALUES (3, 'a'), (4, 'late')")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(3,)])
    db.execute("DELETE FROM t WHERE id < 4")
    db.wait_rows("TABLE o", [])
    db.execute("INSERT INTO o VALUES (1, 'mine'), (2, 'mine'), (3, 'mine')")
    for key, resume in (1, ""), (2, "RESUME o"), (3, "RESUME o RESYNC"):
        if resume:
            leat.sql("PAUSE o")
        db.execute(f"INSERT INTO t VALUES ({key}, 'too long'), ({key + 10}, 'a')")
        if resume:
            leat.wait_rows(f"SELECT v FROM o WHERE id = {key}", [("too long",)])
            leat.sql(resume)
        db.wait_rows(f"SELECT v FROM o WHERE id = {key + 10}", [("a",)])
    db.execute("DELETE FROM t WHERE id <> 4; INSERT INTO names VALUES ('late')")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "mine"), (3, "mine"), (4, "late")])


def test_a_resync_repeats_no_deletion_that_was_applied_while_a_row_waits(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute(f"{NAMES}; INSERT INTO t VALUES (3, 'late'); CREATE TABLE child (id int REFERENCES o)")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("INSERT INTO child VALUES (2); DELETE FROM t WHERE id < 3; INSERT INTO t VALUES (4, 'a')")
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(2,), (4,)])
    db.execute("INSERT INTO o VALUES (1, 'mine')")
    for _ in range(2):
        db.execute("DELETE FROM o WHERE id = 4")
        leat.sql("RESUME o RESYNC")
        db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "b"), (4, "a")])
    db.execute("DELETE FROM child; INSERT INTO names VALUES ('late')")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (3, "late"), (4, "a")])


def test_smoke_a_restart_after_a_resync_repeats_no_deletion(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("DELETE FROM t WHERE id = 2")
    db.wait_rows("TABLE o", [(1, "a")])
    db.execute("DELETE FROM o; INSERT INTO o VALUES (2, 'mine')")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (2, "mine")])
    leat.restart(1)
    db.execute("UPDATE t SET v = 'c'")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "c"), (2, "mine")])


def test_a_row_stays_the_sinks_if_a_waiting_row_has_superseded_its_deletion(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute(f"{NAMES}; CREATE TABLE child (id int REFERENCES o)")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("INSERT INTO child VALUES (1); DELETE FROM t")
    db.wait_rows("TABLE o", [(1, "a")])
    db.execute("INSERT INTO t VALUES (1, 'late'), (3, 'a')")
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(1,), (3,)])
    leat.restart(1)
    db.execute("INSERT INTO t VALUES (4, 'a')")
    db.wait_rows("SELECT count(*) FROM o", [(3,)])
    db.execute("DELETE FROM child; DELETE FROM t")
    db.wait_rows("TABLE o", [])


def test_a_row_stays_the_sinks_after_a_skipped_deletion_and_a_kill(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    source.add("u")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, v text CHECK (length(v) < 5))")
    leat.sql(sink("o", "o", ", 'sink.buffer-flush.max-rows'='1', 'partitions'='1'"))
    leat.sql("INSERT INTO o SELECT * FROM t; INSERT INTO o SELECT * FROM u")
    db.execute("INSERT INTO t VALUES (3, 'a'); INSERT INTO u VALUES (4, 'a')")
    db.wait_rows("SELECT count(*) FROM o", [(4,)])
    leat.sql("PAUSE o")
    for change, key in ("DELETE FROM t WHERE id = 1", 5), ("SELECT", 6), ("SELECT", 7):
        db.execute(f"{change}; INSERT INTO t VALUES ({key}, 'a')")
        leat.wait_rows(f"SELECT id FROM o WHERE id = {key}", [(key,)])
    db.execute("UPDATE u SET v = 'too long' WHERE id = 1")
    leat.wait_rows("SELECT v FROM o WHERE id = 1", [("too long",)])
    # The sink stops between the deletion and the refused update.
    with db.connect(autocommit=False) as holder:
        holder.execute("INSERT INTO o VALUES (7, 'held')")
        leat.sql("RESUME o")
        db.wait_rows("SELECT count(*) FROM o", [(6,)])
        leat.kill(1)
        holder.rollback()
    leat.start(1)
    db.wait_rows("SELECT count(*) FROM o", [(7,)])
    db.execute("DELETE FROM t; DELETE FROM u")
    db.wait_rows("TABLE o", [])


def test_a_cut_that_is_committed_in_parts_frees_only_the_keys_that_it_omits(rig: Rig) -> None:
    source, db, leat = small_broker(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, v text, filler text", "VALUES (1, 'a', ''), (2, 'a', '')")
    source.read("t")
    db.execute(f"CREATE TABLE o (LIKE t INCLUDING INDEXES); {NAMES}")
    leat.sql(sink("o", "o", ", 'sink.buffer-flush.max-rows'='10', 'partitions'='1'") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    # More rows than fit wait between the deletion of row 1 and its new row.
    db.execute("""
        DELETE FROM t; INSERT INTO t SELECT n, 'late', repeat('x', 200000) FROM generate_series(100, 169) n;
        INSERT INTO t VALUES (1, 'too long', '')""")
    db.wait_rows("SELECT id FROM o", [(1,)])
    assert not leat.consume("o-rejected")
    leat.sql("PAUSE o")
    db.execute("INSERT INTO o VALUES (2, 'mine'); INSERT INTO t VALUES (2, 'too long', '')")
    leat.wait_rows("SELECT v FROM o WHERE id = 2", [("too long",)])
    db.execute("INSERT INTO names VALUES ('late')")
    leat.sql("RESUME o")
    db.wait_rows("SELECT count(*) FROM o", [(72,)])
    db.execute("DELETE FROM t")
    db.wait_rows("SELECT id, v FROM o", [(2, "mine")])


def test_a_resync_keeps_the_rows_of_keys_that_were_once_deleted(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute(f"{NAMES}; ALTER TABLE o ADD note text; INSERT INTO t VALUES (3, 'a'), (4, 'a')")
    leat.sql("ALTER TABLE o SET ('sink.buffer-flush.max-rows'='1'); INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(4,)])
    db.execute("DELETE FROM t WHERE id = 1")
    db.wait_rows("SELECT count(*) FROM o", [(3,)])
    db.execute("INSERT INTO t VALUES (1, 'b')")
    db.wait_rows("SELECT count(*) FROM o", [(4,)])
    db.execute("""
        UPDATE o SET note = 'kept'; UPDATE t SET v = 'too long' WHERE id = 1;
        DELETE FROM t WHERE id > 1; INSERT INTO t VALUES (2, 'late'), (3, 'too long'), (4, 'b')""")
    expected = [(1, "b", "kept"), (2, "b", "kept"), (3, "a", "kept"), (4, "b", "kept")]
    db.wait_rows("TABLE o ORDER BY 1", expected)
    db.execute("UPDATE o SET v = 'a' WHERE id = 4")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", expected)


def test_the_records_that_a_resync_omits_count_as_delivered(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("DELETE FROM t WHERE id = 2")
    db.wait_rows("TABLE o", [(1, "a")])
    db.execute("DELETE FROM o")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o", [(1, "a")])
    leat.wait_state("o", "running")
    leat.sql("PAUSE o; TERMINATE INSERT_o_1; DROP TABLE o")
    assert "stay in topic o" not in str(leat.notices), leat.notices


def test_a_resync_repeats_no_waiting_deletion_that_release_0_4_has_since_applied(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute("CREATE TABLE child (id int REFERENCES o)")
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("INSERT INTO child VALUES (1); DELETE FROM t WHERE id = 1; UPDATE t SET v = 'c'")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (2, "c")])
    leat.sql("PAUSE o")
    sink_id = leat.wait_state("o", "paused")["id"]
    # That release advances the sink's first row, and knows no other.
    db.execute(f"""
        DELETE FROM child; DELETE FROM o; INSERT INTO o VALUES (1, 'mine');
        UPDATE leat_offsets SET positions = (SELECT positions FROM leat_offsets WHERE id = '{UUID(int=UUID(sink_id).int ^ (2**128 - 1))}')
        WHERE id = '{sink_id}'""")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "c")])


def backed_up_sink(rig: Rig, options: str = "", key: str = "PRIMARY KEY") -> Brokers:
    (rig.directory / "store").mkdir()
    leat = rig.brokers(settings={"leat.remote.url": f"file://{rig.directory}/store", "leat.connector.secret.key": "k" * 32})
    rig.db.execute(f"CREATE TABLE o (id int {key}, v text); {NAMES}")
    leat.sql(f"CREATE TABLE o WITH ('connector'='jdbc', 'table-name'='o', 'partitions'='1'{options}, {rig.db.options()})")
    return leat


def restore(rig: Rig, leat: Brokers) -> None:
    leat.stop(1)
    shutil.rmtree(data := leat.directory / "node-1")
    store, voters = f"file://{rig.directory}/store", f"1@127.0.0.1:{leat.ports[1].peers}"
    run_leat("restore", "--from", store, "--data-dir", data, "--node-id", 1, "--cluster-id", "second", "--voters", voters)
    leat.start(1)
    leat.wait_state("o", "paused")


def test_a_database_that_has_passed_a_waiting_row_can_be_ahead_of_a_restored_cluster(rig: Rig) -> None:
    db, leat = rig.db, backed_up_sink(rig)
    leat.sql("INSERT INTO o VALUES (1, 'late')")
    leat.wait_state("o", "retrying")
    leat.command("backup")
    leat.sql("INSERT INTO o VALUES (2, 'a')")
    db.wait_rows("TABLE o", [(2, "a")])
    restore(rig, leat)
    db.execute("INSERT INTO names VALUES ('late')")
    leat.sql("INSERT INTO o VALUES (3, 'a'); RESUME o")
    assert "RESUME o RESYNC" in leat.wait_state("o", "failed")["error"]
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "late"), (3, "a")])


def test_a_sink_without_a_key_skips_no_row_of_a_restored_cluster_after_a_wait(rig: Rig) -> None:
    db, leat = rig.db, backed_up_sink(rig, key="UNIQUE REFERENCES o (id)")
    leat.sql("INSERT INTO o VALUES (1, 'a')")
    db.wait_rows("TABLE o", [(1, "a")])
    leat.sql("INSERT INTO o VALUES (2, 'late')")
    leat.wait_state("o", "retrying")
    leat.command("backup")
    leat.sql("INSERT INTO o VALUES " + ", ".join(f"({n}, 'a')" for n in range(100, 200)))
    db.wait_rows("SELECT count(*) FROM o", [(101,)])
    restore(rig, leat)
    leat.sql("INSERT INTO o VALUES (3, 'a'); RESUME o")
    assert "RESUME o RESYNC" in leat.wait_state("o", "failed")["error"]
    db.execute("INSERT INTO names VALUES ('late')")
    leat.sql("RESUME o RESYNC")
    db.wait_rows("SELECT id FROM o WHERE id < 100 ORDER BY 1", [(1,), (2,), (3,)])


def test_a_database_that_is_ahead_loses_only_the_deleted_rows_of_the_sink(rig: Rig) -> None:
    db, leat = rig.db, backed_up_sink(rig, ", 'sink.resync.delete-all'='false'")
    produce(leat, "o", (1, {"v": "a"}), (2, {"v": "a"}), (1, None), (2, None), (3, {"v": "a"}))
    db.wait_rows("TABLE o", [(3, "a")])
    # This stores the position.
    leat.sql("PAUSE o")
    leat.restart(1)
    leat.command("backup")
    produce(leat, "o", (1, {"v": "a"}))
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(1,), (3,)])
    db.execute("INSERT INTO o VALUES (2, 'mine')")
    restore(rig, leat)
    leat.sql("RESUME o RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "mine"), (3, "a")])


def test_a_failed_row_frees_its_key_after_the_skipped_deletion_of_another_pipeline(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    source.create("u", "id int PRIMARY KEY, n int", "VALUES (2, 1)")
    source.read("u")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, v text CHECK (length(v) < 5))")
    leat.sql(sink("o", "o", ", 'partitions'='1'") + "INSERT INTO o SELECT * FROM t WHERE id = 1 AND v <> 'gone'")
    leat.sql("INSERT INTO o SELECT t.id, CAST(t.id / u.n AS STRING) FROM t JOIN u USING (id)")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("INSERT INTO u VALUES (1, 1)")
    db.wait_rows("SELECT v FROM o WHERE id = 1", [("1",)])
    db.execute("UPDATE u SET n = 0 WHERE id = 1")
    leat.sql("PAUSE o")
    db.execute("UPDATE t SET v = 'gone' WHERE id = 1")
    wait_until("the first tombstone is written", lambda: leat.consume("o")[-1]["value"] is None)
    db.execute("DELETE FROM u WHERE id = 1")
    wait_until("the second one follows", lambda: leat.consume("o")[-2]["value"] is None)
    leat.sql("RESUME o")
    db.wait_rows("SELECT id FROM o", [(2,)])
    db.execute("INSERT INTO o VALUES (1, 'mine'); UPDATE t SET v = 'too long' WHERE id = 1")
    wait_until("the update is refused", lambda: any("23514" in str(it) for it in leat.consume("o-rejected")))
    db.execute("DELETE FROM t WHERE id = 1")
    leat.wait_rows("SELECT id FROM o", [(2,)])
    db.execute("DELETE FROM t")
    db.wait_rows("TABLE o", [(1, "mine")])


def move_key(rig: Rig, value: str) -> None:
    """Row 1 moves to another pipeline with this value, and then the first pipeline deletes it."""
    db, leat = rig.db, copied(rig).leat
    db.execute(NAMES)
    leat.sql("INSERT INTO o SELECT * FROM t WHERE v = 'a'; INSERT INTO o SELECT * FROM t WHERE v <> 'a'")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    leat.sql("PAUSE INSERT_o_1")
    db.execute(f"UPDATE t SET v = '{value}' WHERE id = 1")
    leat.wait_rows("SELECT v FROM o WHERE id = 1", [(value,)])
    leat.sql("RESUME INSERT_o_1")
    wait_until("the row is appended again", lambda: len(leat.consume("o")) == 5)


def resync(rig: Rig) -> None:
    rig.db.execute("DELETE FROM o WHERE id = 2")
    rig.leat.sql("RESUME o RESYNC")
    rig.db.wait_rows("SELECT count(*) FROM o WHERE id = 2", [(1,)])


def test_a_resync_repeats_no_repair_of_a_key_that_has_moved(rig: Rig) -> None:
    move_key(rig, "b")
    rig.db.execute("DELETE FROM t WHERE id = 1")
    rig.db.wait_rows("TABLE o", [(2, "b")])
    rig.db.execute("INSERT INTO o VALUES (1, 'mine')")
    for _ in range(3):
        resync(rig)
        assert rig.db.execute("TABLE o ORDER BY 1") == [(1, "mine"), (2, "b")]
    assert len(rig.leat.consume("o")) == 6, rig.leat.consume("o")


def test_a_row_that_has_moved_still_waits_after_a_resync_and_a_restart(rig: Rig) -> None:
    move_key(rig, "late")
    resync(rig)
    rig.leat.restart(1)
    rig.db.execute("INSERT INTO names VALUES ('late')")
    rig.db.wait_rows("TABLE o ORDER BY 1", [(1, "late"), (2, "b")])


def test_a_replaced_table_loses_only_the_deleted_rows_of_the_sink(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("DELETE FROM t WHERE id = 1")
    db.wait_rows("TABLE o", [(2, "b")])
    db.execute("INSERT INTO o VALUES (1, 'mine')")
    for replace in "DROP TABLE o; ALTER TABLE older RENAME TO o", "DELETE FROM o; INSERT INTO o TABLE older; TRUNCATE leat_offsets":
        db.execute("INSERT INTO t VALUES (3, 'a')")
        db.wait_rows("SELECT count(*) FROM o", [(3,)])
        db.execute("CREATE TABLE older (LIKE o INCLUDING INDEXES); INSERT INTO older SELECT * FROM o WHERE id <> 2")
        for change, rows in ("UPDATE t SET v = 'c'", [(2, "c"), (3, "c")]), ("DELETE FROM t WHERE id = 3; UPDATE t SET v = 'b'", [(2, "b")]):
            db.execute(change)
            db.wait_rows("SELECT * FROM o WHERE id > 1 ORDER BY 1", rows)
        db.execute(replace)
        db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "b")])


def test_a_deleted_row_of_a_restored_copy_waits_across_a_restart_and_goes_each_time(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("DELETE FROM t WHERE id = 1")
    db.wait_rows("TABLE o", [(2, "b")])
    for _ in range(2):
        db.execute("""
            DROP TABLE o; CREATE TABLE o (LIKE t INCLUDING INDEXES); INSERT INTO o VALUES (1, 'a');
            CREATE TABLE child (id int REFERENCES o); INSERT INTO child VALUES (1)""")
        db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (2, "b")])
        leat.restart(1)
        db.execute("DROP TABLE child")
        db.wait_rows("TABLE o", [(2, "b")])


def test_a_table_that_is_truncated_and_reloaded_loses_the_deleted_rows_of_the_sink(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    leat.sql("INSERT INTO o SELECT * FROM t")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    db.execute("DELETE FROM t; INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("TABLE o", [(3, "a")])
    db.execute("TRUNCATE o; INSERT INTO o VALUES (1, 'a'), (2, 'mine')")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "mine"), (3, "a")])


def test_truncating_a_partition_repeats_no_deletion_in_another(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    db.execute("""
        CREATE TABLE o (LIKE t INCLUDING INDEXES) PARTITION BY LIST (id); CREATE TABLE o1 PARTITION OF o FOR VALUES IN (1, 2);
        CREATE TABLE o2 PARTITION OF o DEFAULT; INSERT INTO o TABLE t""")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t START FROM LATEST")
    db.execute("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("SELECT id FROM o ORDER BY 1", [(2,), (3,)])
    db.execute("INSERT INTO o VALUES (1, 'mine'); TRUNCATE o2")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "mine"), (2, "b"), (3, "a")])


def test_a_resync_deletes_the_rows_that_a_detached_partition_has_kept(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t")
    db.execute("""
        CREATE TABLE o (LIKE t INCLUDING INDEXES) PARTITION BY LIST (id); CREATE TABLE o1 PARTITION OF o FOR VALUES IN (1);
        CREATE TABLE keys (id int PRIMARY KEY)""")
    leat.sql(sink("o", "o") + sink("keys", "keys") + "INSERT INTO o SELECT * FROM t; INSERT INTO keys SELECT id FROM t")
    db.wait_rows("TABLE o", [(1, "a")])
    db.wait_rows("SELECT count(*) FROM keys", [(2,)])
    leat.sql("PAUSE o")
    db.execute("CREATE TABLE o2 PARTITION OF o FOR VALUES IN (2, 3); INSERT INTO o VALUES (3, 'mine'); ALTER TABLE o DETACH PARTITION o1")
    db.execute("DELETE FROM t WHERE id = 1; UPDATE t SET v = 'c'")
    leat.sql("RESUME o")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "c"), (3, "mine")])
    db.wait_rows("TABLE keys", [(2,)])
    assert "detached" not in str(leat.connectors()["o"]["warnings"])
    db.execute("ALTER TABLE o ATTACH PARTITION o1 FOR VALUES IN (1); UPDATE keys SET id = 1")
    source.warns("o", "detached")
    leat.sql("RESUME o RESYNC; RESUME keys RESYNC")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "c"), (3, "mine")])
    assert "detached" not in str(leat.connectors()["o"]["warnings"])
    # A key alone does not tell whose row it is.
    db.wait_rows("TABLE keys ORDER BY 1", [(1,), (2,)])


def test_an_older_copy_loses_the_deleted_rows_of_a_dump_that_a_pipeline_continues(rig: Rig) -> None:
    db, leat = rig.db, copied(rig).leat
    db.execute("INSERT INTO o TABLE t; INSERT INTO o VALUES (9, 'mine'); CREATE TABLE dump AS TABLE o")
    leat.sql("INSERT INTO o SELECT * FROM t START FROM LATEST")
    db.execute("INSERT INTO t VALUES (4, 'a'); INSERT INTO dump VALUES (4, 'mine')")
    db.wait_rows("SELECT v FROM o WHERE id = 4", [("a",)])
    db.execute("DELETE FROM t; INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("TABLE o ORDER BY 1", [(3, "a"), (9, "mine")])
    for _ in range(2):
        db.execute("DROP TABLE o; CREATE TABLE o (LIKE t INCLUDING INDEXES); INSERT INTO o TABLE dump")
        db.wait_rows("TABLE o ORDER BY 1", [(3, "a"), (4, "mine"), (9, "mine")])


def test_an_older_copy_loses_the_rows_of_which_an_input_has_only_tombstones(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("CREATE TABLE o (id int PRIMARY KEY, v text); INSERT INTO o VALUES (1, 'dump')")
    leat.sql("""
        CREATE TABLE u (id INT, v STRING, PRIMARY KEY (id) NOT ENFORCED)
            WITH ('connector'='upsert-kafka', 'topic'='u', 'key.format'='json', 'value.format'='json', 'partitions'='1')""")
    leat.sql(sink("o FROM u", "o"))
    values = (1, None), (2, '{"id":2,"v":"a"}'), (2, None), (3, '{"id":3,"v":"a"}')
    records = [{"key": f'{{"id":{key}}}', "value": value} for key, value in values]
    leat.command("produce", "u", "--input", "records", text="".join(json.dumps(it) + "\n" for it in records))
    db.wait_rows("TABLE o", [(3, "a")])
    db.execute("DROP TABLE o; CREATE TABLE o (id int PRIMARY KEY, v text); INSERT INTO o VALUES (1, 'dump'), (2, 'mine')")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "mine"), (3, "a")])


def test_a_refused_row_after_an_untried_one_leaves_its_key_to_the_application(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute(f"CREATE TABLE o (id int PRIMARY KEY, v text); {NAMES}")
    leat.sql(sink("o", "o", ", 'partitions'='1'"))
    produce(leat, "o", (1, {"v": "a"}), (1, None), (2, {"v": "a"}), (1, {"v": "too long"}))
    db.wait_rows("TABLE o", [(2, "a")])
    db.execute("INSERT INTO o VALUES (1, 'mine')")
    produce(leat, "o", (1, None), (2, None))
    db.wait_rows("TABLE o", [(1, "mine")])


def test_an_unreadable_record_does_not_make_a_protected_row_the_sinks(rig: Rig) -> None:
    db, leat = rig.db, Source(rig).leat
    db.execute("CREATE TABLE o (id int PRIMARY KEY, v int CHECK (v < 5)); INSERT INTO o VALUES (1, 0)")
    leat.sql("""
        CREATE TABLE u (id INT, v INT, PRIMARY KEY (id) NOT ENFORCED)
            WITH ('connector'='upsert-kafka', 'topic'='u', 'key.format'='json', 'value.format'='json', 'partitions'='1')""")
    leat.sql(sink("o FROM u", "o"))
    values = (1, "garbage"), (1, '{"id":1,"v":9}'), (1, None), (2, '{"id":2,"v":2}')
    records = [{"key": f'{{"id":{key}}}', "value": value} for key, value in values]
    leat.command("produce", "u", "--input", "records", text="".join(json.dumps(it) + "\n" for it in records))
    db.wait_rows("TABLE o ORDER BY 1", [(1, 0), (2, 2)])
