"""Migrations in PostgreSQL while pipelines run."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from ..sql_client import StatementError
from ..wait import wait_until
from ..workspace import ROOT
from .own_rows import copied, sink
from .postgres_source import LARGE_ROWS, Source, statement
from .rig import Brokers, Rig


def run_remedy(leat: Brokers, name: str) -> None:
    leat.sql(leat.wait_state(name, "failed")["error"].split("to continue, run ")[1])


def replace(leat: Brokers, name: str) -> None:
    leat.sql(statement(name).replace("CREATE", "CREATE OR REPLACE"))


def test_smoke_the_steps_of_the_manual_migrate_a_table(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    page = (ROOT / "docs/guides/connectors/postgres-source.md").read_text().split("## Migrating a table")[1].split("\n## ")[0]
    in_postgres, in_leat = re.findall(r"```sql\n(.*?)```", page, re.DOTALL)
    db.execute("""
        CREATE TABLE orders (id int PRIMARY KEY, amount numeric(5, 2)); ALTER TABLE orders REPLICA IDENTITY FULL;
        CREATE TABLE archive (LIKE orders INCLUDING ALL); INSERT INTO orders VALUES (1, 1), (2, 2)""")
    leat.sql(f"CREATE CONNECTION shop WITH ({db.options()});" + in_leat.replace(" OR REPLACE", "") + "INSERT INTO archive SELECT * FROM orders")
    db.wait_rows("TABLE archive ORDER BY 1", db.execute("TABLE orders ORDER BY 1"))
    db.execute(in_postgres + f"UPDATE orders SET amount = 1500, note = 'large' WHERE id = 1; INSERT INTO orders VALUES ({2**40}, 3, 'new')")
    db.wait_rows("SELECT id, amount FROM archive ORDER BY 1", db.execute("SELECT id, amount FROM orders ORDER BY 1"))
    leat.sql(in_leat)
    db.wait_rows("TABLE archive ORDER BY 1", db.execute("TABLE orders ORDER BY 1"))
    assert all(record["value"] for record in leat.consume("archive")), "a row was deleted on the way"


def test_smoke_wider_types_and_added_columns_need_no_statement(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, amount numeric(5, 2)", "VALUES (1, 1), (2, 2)")
    source.read("t", options=", 'schema.change.behavior'='evolve'")
    db.execute("CREATE TABLE whole (LIKE t INCLUDING ALL); CREATE TABLE listed (LIKE t INCLUDING ALL); CREATE TABLE direct (LIKE t INCLUDING ALL)")
    leat.sql(sink("whole", "whole") + sink("listed", "listed") + sink("direct FROM t", "direct"))
    leat.sql("INSERT INTO whole SELECT * FROM t; INSERT INTO listed SELECT id, amount FROM t")
    db.wait_rows("SELECT count(*) FROM whole, listed, direct", [(8,)])
    for table in "whole", "listed", "direct", "t":
        db.execute(f"ALTER TABLE {table} ALTER id TYPE bigint, ALTER amount TYPE numeric(12, 2)")
    db.execute(f"UPDATE t SET amount = 1500 WHERE id = 1; INSERT INTO t VALUES ({2**40}, 3)")
    for table in "whole", "listed", "direct":
        db.wait_rows(f"TABLE {table} ORDER BY 1", db.execute("TABLE t ORDER BY 1"))
    db.execute("ALTER TABLE whole ADD note text; ALTER TABLE listed ADD note text DEFAULT 'own'; ALTER TABLE t ADD note text DEFAULT 'a'")
    db.execute("UPDATE t SET amount = amount + 1, note = 'b' WHERE id = 2")
    db.wait_rows("TABLE whole ORDER BY 1", db.execute("TABLE t ORDER BY 1"))
    db.wait_rows("TABLE listed ORDER BY 1", db.execute("SELECT id, amount, 'own' FROM t ORDER BY 1"))
    assert not any(it["rejected"] for it in leat.connectors().values()), leat.connectors()


def test_a_source_follows_although_the_target_is_down_or_altered_later(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n int", "VALUES (1, 1)")
    source.read("t", options=", 'schema.change.behavior'='evolve'")
    proxy = rig.proxy(db.server.port)
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n int)")
    leat.sql(f"CREATE TABLE o WITH ('connector'='jdbc', 'table-name'='o', {db.options(proxy.port)}); INSERT INTO o SELECT * FROM t")
    db.wait_rows("TABLE o", [(1, 1)])
    proxy.stall()
    db.execute(f"ALTER TABLE o ALTER n TYPE bigint; ALTER TABLE t ALTER n TYPE bigint; UPDATE t SET n = {2**40}")
    leat.wait_rows("SELECT * FROM o", [[1, 2**40]])
    proxy.restore()
    db.wait_rows("TABLE o", [(1, 2**40)])
    db.execute("ALTER TABLE t ADD v text DEFAULT 'a'")
    source.warns("t", "the sink o cannot follow")
    db.execute("ALTER TABLE o ADD v text")
    db.wait_rows("TABLE o", [(1, 2**40, "a")])


def test_rows_that_have_failed_are_retracted_after_their_type_is_wider(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, u int, n int", f"VALUES (1, 1, {2**30}), (2, 1, {2**30}), (3, 1, 1)")
    source.create("u", "id int PRIMARY KEY, n int", "VALUES (1, 4)")
    source.read("t")
    source.read("u")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n bigint)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT t.u, t.n * u.n FROM t JOIN u ON u.id = t.u")
    db.wait_rows("TABLE o", [(1, 4)])
    db.execute("ALTER TABLE t ALTER n TYPE bigint; DELETE FROM t WHERE id = 1; DELETE FROM t WHERE id = 2; UPDATE t SET n = 2")
    db.wait_rows("TABLE o", [(1, 8)])
    db.execute("DELETE FROM t")
    db.wait_rows("TABLE o", [])


def test_a_paused_pipeline_reads_its_backlog_with_the_new_columns(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n int", "VALUES (1, 1)")
    source.read("t", options=", 'schema.change.behavior'='evolve'")
    db.execute("CREATE TABLE o (LIKE t INCLUDING ALL)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t")
    db.wait_rows("TABLE o", [(1, 1)])
    for migration, is_followed in (
        ("ALTER id TYPE bigint, ALTER n TYPE bigint", lambda: "BIGINT" in str(leat.sql("DESCRIBE t"))),
        ("ADD note text DEFAULT 'a'", lambda: "note" in str(leat.sql("DESCRIBE t")) or "cannot follow" in str(leat.connectors()["t"])),
    ):
        leat.sql("PAUSE INSERT_o_1")
        db.execute(f"ALTER TABLE o {migration.replace('DEFAULT', '--')}\n; ALTER TABLE t {migration}")
        wait_until("the source has reacted", is_followed)
        db.execute(f"UPDATE t SET n = n + {2**40}; INSERT INTO t SELECT max(id) + {2**40} FROM t")
        leat.wait_rows("SELECT id, n FROM t ORDER BY id", db.execute("SELECT id, n FROM t ORDER BY id"))
        leat.sql("RESUME INSERT_o_1")
        db.wait_rows("TABLE o ORDER BY 1", db.execute("TABLE t ORDER BY 1"))


def test_a_paused_pipeline_follows_the_types_of_another_ones_result(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, n int", "VALUES (1, 1)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, n bigint)")
    leat.sql(sink("o", "o") + "CREATE MATERIALIZED VIEW m AS SELECT * FROM t; INSERT INTO o SELECT * FROM m")
    db.wait_rows("TABLE o", [(1, 1)])
    leat.sql("PAUSE INSERT_o_1")
    db.execute(f"ALTER TABLE t ALTER n TYPE bigint; UPDATE t SET n = {2**40}")
    leat.wait_rows("SELECT n FROM m", [[2**40]])
    leat.sql("RESUME INSERT_o_1")
    db.wait_rows("TABLE o", [(1, 2**40)])


def test_a_kill_while_a_column_is_added_leaves_no_null(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY", "VALUES (1), (2)")
    source.read("t", options=", 'schema.change.behavior'='evolve'")
    db.execute("CREATE TABLE o (LIKE t INCLUDING ALL)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT * FROM t")
    for step in range(6):
        db.execute(f"ALTER TABLE o ADD c{step} int; ALTER TABLE t ADD c{step} int DEFAULT {step}")
        wait_until("the sink has the column", lambda: f"c{step}" in str(leat.sql("DESCRIBE o")), interval_s=0.01)
        time.sleep(step * 0.1)
        leat.kill(1)
        leat.start(1)
        db.wait_rows("TABLE o ORDER BY 1", db.execute("TABLE t ORDER BY 1"))


def test_each_kind_of_wider_type_reaches_the_targets(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    cases = {
        "decimal_key": ("id numeric(5, 0) PRIMARY KEY, v int", "id TYPE numeric(12, 0)", "1e10, 1"),
        "double": ("id int PRIMARY KEY, v real", "v TYPE double precision", "2, 0.123456789012"),
    }
    for name, (columns, _, _) in cases.items():
        source.create(f"t_{name}", columns, "VALUES (1, 1)")
        source.read(f"t_{name}")
        db.execute(f"CREATE TABLE o_{name} ({columns}); CREATE TABLE d_{name} ({columns})")
        leat.sql(sink(f"o_{name}", f"o_{name}") + sink(f"d_{name} FROM t_{name}", f"d_{name}") + f"INSERT INTO o_{name} SELECT * FROM t_{name}")
    db.execute("".join(
        f"ALTER TABLE o_{name} ALTER {change}; ALTER TABLE d_{name} ALTER {change}; ALTER TABLE t_{name} ALTER {change}; INSERT INTO t_{name} VALUES ({row});"
        for name, (_, change, row) in cases.items()))
    for name in cases:
        for target in "od":
            db.wait_rows(f"TABLE {target}_{name} ORDER BY 1", db.execute(f"TABLE t_{name} ORDER BY 1"))


def test_an_integer_can_become_a_decimal_but_a_real_key_no_double(rig: Rig) -> None:
    source, db = Source(rig), rig.db
    source.create("t", "id int PRIMARY KEY, v int", "VALUES (1, 1)")
    source.create("r", "id real PRIMARY KEY", "VALUES (0.3)")
    source.read("t")
    source.read("r")
    db.execute("ALTER TABLE t ALTER v TYPE numeric(12, 2); UPDATE t SET v = 1.5; ALTER TABLE r ALTER id TYPE double precision")
    source.agree("t", query="SELECT id, (v * 10)::int FROM {}")
    source.fails("r", "create it again")


def test_declared_types_stay_until_their_own_column_changes(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    for name, options in ("t", ""), ("fixed", ", 'schema.change.behavior'='ignore'"):
        source.create(name, "id int PRIMARY KEY, narrow bigint, n int", "VALUES (1, 1, 1)")
        source.read(name, "(id INT, narrow INT, n INT)", options)
        db.execute(f"ALTER TABLE {name} ALTER n TYPE bigint, ADD v text; UPDATE {name} SET n = {2**40}")
    leat.wait_rows("SELECT * FROM t", [[1, 1, 2**40]])
    assert str(leat.sql("SHOW CREATE TABLE t")).count("BIGINT") == 1
    source.warns("fixed", "n as BIGINT")
    source.refuses("other", "widen, evolve or ignore", options=", 'schema.change.behavior'='lenient'")


def test_a_rename_or_the_loss_of_a_used_column_skips_no_change(rig: Rig) -> None:
    source = copied(rig)
    db, leat = rig.db, rig.leat
    source.add("other")
    leat.sql("INSERT INTO o SELECT * FROM t")
    for step, (migration, table) in enumerate((("t RENAME v TO w", "t"), ("t RENAME id TO n", "t"), ("t RENAME TO u", "u"), ("u DROP w", "u"))):
        db.execute(f"ALTER TABLE {migration}; INSERT INTO {table} VALUES ({10 + step}); DELETE FROM {table}; INSERT INTO other VALUES ({10 + step})")
        leat.wait_state("t", "failed")
        source.agree("other")
        run_remedy(leat, "t")
        db.execute(f"INSERT INTO {table} VALUES ({step})")
        db.wait_rows("TABLE o", [(step, None)])
    events = str(leat.consume("t"))
    assert [events.count(f'"id":{10 + step},') + events.count(f"'id': {10 + step},") for step in range(4)] == [2] * 4, events
    assert events.count('"op":"r"') + events.count("'op': 'r'") == 2, "there was another snapshot"


def test_the_changes_before_a_snapshot_or_a_stop_are_read(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t", "id int PRIMARY KEY, v varchar(9)")
    source.add("other")
    leat.sql("CREATE STREAM events (op STRING) WITH (kafka_topic='t', value_format='JSON')")
    for count, migration in enumerate(("ALTER v TYPE text", "ALTER id TYPE int USING id + 0", None, "REPLICA IDENTITY DEFAULT"), 1):
        if migration:
            leat.kill(1)
        else:
            leat.sql("PAUSE t")
        db.execute(f"INSERT INTO t VALUES (9, 'x'); DELETE FROM t WHERE id = 9; INSERT INTO other VALUES ({count + 2})")
        if migration:
            db.execute(f"ALTER TABLE t {migration}")
            leat.start(1)
        else:
            source.agree("other")
            leat.sql("RESUME t RESYNC")
        leat.wait_rows("SELECT COUNT(*) FROM events WHERE op = 'c'", [[count]])
        source.agree("t", "other")
    source.fails("t", "REPLICA IDENTITY FULL")


def test_an_unused_column_is_dropped_under_a_running_pipeline(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.create("t", "id int PRIMARY KEY, unused int, n int", "VALUES (1, 0, 1)")
    source.read("t")
    db.execute("CREATE TABLE o (id int PRIMARY KEY, total bigint)")
    leat.sql(sink("o", "o") + "INSERT INTO o SELECT id % 2, SUM(n) FROM t GROUP BY id % 2")
    db.execute("ALTER TABLE t DROP unused; INSERT INTO t VALUES (3, 2)")
    db.wait_rows("TABLE o", [(1, 3)])
    source.warns("t", "has dropped unused")
    replace(leat, "t")
    db.execute("UPDATE t SET n = n + 1")
    db.wait_rows("TABLE o", [(1, 5)])


def test_a_table_without_a_key_deletes_rows_from_before_a_dropped_column(rig: Rig) -> None:
    source = Source(rig)
    source.create("t", "id int, v text, unused int", "VALUES (1, 'a', 5), (2, 'b', 5)")
    source.read("t")
    rig.db.execute("ALTER TABLE t DROP unused; DELETE FROM t WHERE id = 1")
    source.agree("t")


def test_unusual_values_keep_their_rows(rig: Rig) -> None:
    source = Source(rig)
    source.create("t", "id int PRIMARY KEY, at timestamptz, n numeric", "VALUES (1, 'infinity', 1.0 / 30000 / 7)")
    source.read("t")
    rig.db.execute("INSERT INTO t VALUES (2, '-infinity', 1 / 3.0 * 1.19)")
    source.agree("t", query="SELECT id, at > '9000-01-01', at < '1000-01-01', (n * 1e9)::int FROM {} ORDER BY id")
    source.warns("t", "rounded or clamped")
    assert "9999-12-31T23:59:59.999999Z" in str(rig.leat.consume("t"))


def test_a_snapshot_does_not_restart_for_a_new_table(rig: Rig) -> None:
    source, leat = Source(rig), rig.leat
    source.add("small")
    source.create("large", rows=LARGE_ROWS.replace("2000", "10000"))
    source.create("late")
    with ThreadPoolExecutor() as pool:
        creations = [pool.submit(leat.sql, statement("large"))]
        wait_until("the copy has begun", lambda: leat.connectors().get("large", {}).get("rows"), interval_s=0.01)
        creations.append(pool.submit(leat.sql, statement("late")))
        rig.db.execute("INSERT INTO small VALUES (3)")
        for creation in creations:
            creation.result()
    source.agree("small", "late")
    assert leat.wait_state("large", "running")["rows"] == 10000
    [(count,)] = leat.sql("CREATE STREAM s (op STRING) WITH (kafka_topic='small', value_format='JSON'); SELECT COUNT(*) FROM s WHERE op = 'c'")
    assert count == 1, "the change was repeated after the snapshot"


def test_a_publication_of_a_schema_publishes_its_tables(rig: Rig) -> None:
    source = Source(rig)
    source.create("t")
    rig.db.execute(f"CREATE PUBLICATION p FOR {'TABLES IN SCHEMA public' if rig.db.server.version >= 15 else 'ALL TABLES'}")
    source.read("t", options=", 'publication.name'='p'")
    rig.db.execute("DELETE FROM t WHERE id = 1")
    source.agree("t")


def test_changes_are_written_between_the_snapshots_of_small_tables(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    for name in "abc":
        source.add(name)
        leat.command("topic", "alter", name, "--config", "message.timestamp.type=LogAppendTime")
    leat.stop(1)
    db.execute("INSERT INTO a VALUES (3)" + "".join(f"; ALTER TABLE {name} ALTER v TYPE text USING v || 'x'" for name in "bc"))
    leat.start(1)
    source.agree("a", "b", "c")
    times = {name: max(record["timestamp"] for record in leat.consume(name)) for name in "abc"}
    assert times["a"] < max(times["b"], times["c"]), times


def test_an_unused_column_is_dropped_while_the_snapshot_waits(rig: Rig) -> None:
    source = Source(rig)
    source.create("t", "id int PRIMARY KEY, v text, unused int")
    with rig.db.connect() as session, session.transaction():
        session.execute("SELECT pg_current_xact_id()")
        rig.leat.sql(statement("t"))
        source.waits("t", "open transactions")
        session.execute("ALTER TABLE t DROP unused")
    source.agree("t")


def test_changes_from_before_a_drop_have_the_column(rig: Rig) -> None:
    db, leat = rig.db, copied(rig, "id int PRIMARY KEY, v text, w int DEFAULT 1").leat
    leat.sql("INSERT INTO o SELECT * FROM t WHERE w > 0")
    db.wait_rows("SELECT count(*) FROM o", [(2,)])
    leat.sql("PAUSE t")
    leat.wait_state("t", "paused")
    db.execute("UPDATE t SET v = 'before' WHERE id = 1; ALTER TABLE t DROP w; UPDATE t SET v = 'after' WHERE id = 2")
    with suppress(StatementError):
        leat.sql("RESUME t")
    error = leat.wait_state("t", "failed")["error"]
    assert "can change or delete its results" in error, error
    leat.sql(error.split("to continue, run ")[1])
    db.wait_rows("TABLE o", [(1, "before", 1)])


def test_a_rename_is_followed_after_an_unused_column_was_dropped(rig: Rig) -> None:
    source, db, leat = Source(rig), rig.db, rig.leat
    source.add("t", "id int PRIMARY KEY, v text, unused int")
    db.execute("ALTER TABLE t DROP unused; ALTER TABLE t RENAME v TO w; INSERT INTO t VALUES (3, 'c')")
    leat.sql(leat.wait_state("t", "failed")["error"].split("to continue, run ")[1])
    leat.wait_rows("SELECT v FROM t WHERE id = 3", [["c"]])


def test_no_change_is_applied_by_a_key_that_was_dropped(rig: Rig) -> None:
    source, db = Source(rig), rig.db
    source.add("t")
    db.execute("UPDATE t SET v = 'c' WHERE id = 2")
    source.agree("t")
    db.execute("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, v); INSERT INTO t VALUES (1, 'z'); DELETE FROM t WHERE v = 'z'")
    source.fails("t", "create it again")
    source.agree("t")
