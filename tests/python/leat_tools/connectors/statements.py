"""Statements that change or drop a running source."""

from ..wait import wait_until
from .overview_page import wait_problems
from .postgres_source import Source, statement
from .rig import Rig
from .servers import PASSWORD


def test_a_source_changes_its_columns_under_a_running_pipeline(rig: Rig) -> None:
    source, leat = Source(rig), rig.leat
    source.add("t")
    leat.sql("CREATE TABLE counts AS SELECT v, COUNT(*) AS n FROM t GROUP BY v")
    rig.db.execute("ALTER TABLE t ADD COLUMN w int DEFAULT 7")
    leat.sql("PAUSE t")
    leat.sql("SELECT * FROM counts")
    assert any("connector t is paused" in notice for notice in leat.notices), leat.notices
    assert "RESUME t first" in leat.error("ALTER TABLE t ADD COLUMN w INT")
    leat.sql("RESUME t; ALTER TABLE t ADD COLUMN w INT")
    source.agree("t", query="SELECT id, v, w FROM {} ORDER BY id")
    rig.db.execute("ALTER TABLE t DROP COLUMN w; INSERT INTO t VALUES (3, 'a')")
    source.warns("t", "has dropped w")
    leat.sql(statement("t").replace("CREATE", "CREATE OR REPLACE"))
    leat.wait_rows("SELECT v, n FROM counts ORDER BY v", [("a", 2), ("b", 1)])
    assert "cannot be changed" in leat.error("ALTER TABLE t SET ('publication.name'='other')")
    assert "only its connector" in leat.error("CREATE STREAM s (v STRING) WITH (kafka_topic='t'); INSERT INTO s VALUES ('x')")


def test_a_drop_warns_of_the_slot_that_it_could_not_remove(rig: Rig) -> None:
    proxy, leat = rig.proxy(rig.db.server.port), rig.leat
    Source(rig, port=proxy.port).add("t")
    proxy.is_refusing = True
    proxy.cut()
    leat.sql("DROP TABLE t")
    [slot] = rig.db.slots()
    assert any(slot in notice and "DROP CONNECTOR t FORCE" in notice for notice in leat.notices), leat.notices
    leat.sql("DROP CONNECTOR t FORCE")
    assert not leat.connectors()


def test_the_warning_of_a_new_partition_lasts_until_its_remedy(rig: Rig) -> None:
    source = Source(rig)
    rig.db.execute("CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY LIST (id); ALTER TABLE t REPLICA IDENTITY FULL")
    source.read("t")
    rig.db.execute("CREATE TABLE p PARTITION OF t DEFAULT")
    source.warns("t", "p REPLICA IDENTITY FULL")
    rig.db.execute("INSERT INTO t VALUES (1, 'a')")
    source.agree("t")
    rig.leat.stop(1)
    rig.leat.start(1)
    source.warns("t", "p REPLICA IDENTITY FULL")
    rig.db.execute("ALTER TABLE p REPLICA IDENTITY FULL")
    wait_until("the warning ends", lambda: "REPLICA IDENTITY" not in str(rig.leat.connectors()["t"]["warnings"]))


def test_queries_report_the_rejected_rows_of_a_source_after_a_restart(rig: Rig) -> None:
    source, leat = Source(rig), rig.leat
    source.add("t", "id int PRIMARY KEY, v text, d numeric(5, 2)")
    leat.sql("CREATE TABLE counts AS SELECT v, COUNT(*) AS n FROM t GROUP BY v; SELECT * FROM counts")
    assert "rejected rows" not in str(leat.notices), leat.notices
    rig.db.execute("UPDATE t SET d = 'NaN' WHERE id = 2; INSERT INTO t VALUES (3, 'c')")
    leat.wait_rows("SELECT v FROM counts ORDER BY v", [["a"], ["b"], ["c"]])
    wait_problems(leat, "rejected_connector_records")
    leat.stop(1)
    leat.start(1)
    leat.wait_state("t", "running")
    for rows in ("t", "t WHERE id = 2", "counts", "counts WHERE v = 'b'"):
        leat.sql(f"SELECT * FROM {rows}")
        assert str(leat.notices).count("see topic t-rejected") == 1, (rows, leat.notices)


def test_a_password_is_rotated_in_either_order(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute(f"CREATE ROLE {rig.name} LOGIN SUPERUSER PASSWORD '{PASSWORD}'")
    source = Source(rig, username=rig.name)
    source.add("t")
    leat.sql("ALTER CONNECTION pg SET ('password'='pw-second')")
    assert "authentication failed" in str(leat.notices) and "pw-second" not in str(leat.notices), leat.notices
    leat.wait_state("t", "retrying")
    db.execute(f"ALTER ROLE {rig.name} PASSWORD 'pw-second'; INSERT INTO t VALUES (3, 'c')")
    source.agree("t")
    db.execute(f"ALTER ROLE {rig.name} PASSWORD 'pw-third'")
    db.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %s", [rig.name])
    wait_until("it is refused", lambda: "authentication failed" in str(leat.connectors()["t"]["error"]))
    leat.sql("ALTER CONNECTION pg SET ('password'='pw-third')")
    assert not leat.notices, leat.notices
    db.execute("INSERT INTO t VALUES (4, 'd')")
    source.agree("t")


def test_a_source_has_the_metadata_columns_of_flink_cdc(rig: Rig) -> None:
    source, leat, names = Source(rig), rig.leat, "database_name, schema_name, table_name"
    metadata = ", ".join(f"{name} STRING METADATA FROM '{name}' VIRTUAL" for name in names.split(", "))
    for table, key in (("keyed", "PRIMARY KEY"), ("keyless", "")):
        source.create(table, f"id int {key}, v text")
        source.read(table, f"({metadata}, ts TIMESTAMP_LTZ(3) METADATA FROM 'op_ts' VIRTUAL, id INT, v STRING)")
        leat.sql(f"CREATE TABLE {table}_n AS SELECT {names}, COUNT(*) AS n FROM {table} WHERE schema_name = 'public' GROUP BY {names}")
        origin = [rig.db.name, "public", table]
        leat.wait_rows(f"SELECT {names}, n FROM {table}_n", [[*origin, 2]])
        rig.db.execute(f"DELETE FROM {table} WHERE id = 2")
        leat.wait_rows(f"SELECT {names}, n FROM {table}_n", [[*origin, 1]])
        for condition in ("id = 1", "schema_name = 'public'"):
            leat.wait_rows(f"SELECT {names}, ts IS NOT NULL FROM {table} WHERE {condition}", [[*origin, True]])


def test_the_warnings_of_a_sink_end_with_their_remedy_or_a_resume(rig: Rig) -> None:
    db, leat = rig.db, rig.leat

    def wait_warning(text: str, is_shown: bool) -> None:
        wait_until(f"'{text}' is shown: {is_shown}", lambda: (text in str(leat.connectors()["t"]["warnings"])) == is_shown)

    db.execute("CREATE UNLOGGED TABLE t (d numeric(8, 1))")
    leat.sql(f"CREATE TABLE t (d DECIMAL(8, 2)) WITH ('connector'='jdbc', 'table-name'='t', {db.options()})")
    for text, remedy in (("unlogged", "SET LOGGED"), ("rounds", "ALTER d TYPE numeric(8, 2)")):
        wait_warning(text, True)
        db.execute(f"ALTER TABLE t {remedy}")
        leat.sql("INSERT INTO t VALUES (1)")
        wait_warning(text, False)
    db.wait_rows("SELECT count(*) FROM t", [(2,)])
    db.execute("DROP TABLE t; CREATE TABLE t (d numeric(8, 2))")
    leat.sql("INSERT INTO t VALUES (2)")
    wait_warning("replaced", True)
    db.wait_rows("SELECT count(*) FROM t", [(1,)])
    leat.sql("PAUSE t; RESUME t")
    wait_warning("replaced", False)
