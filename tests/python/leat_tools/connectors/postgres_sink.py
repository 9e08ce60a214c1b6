"""The PostgreSQL sink, and the authentication and TLS that it shares with the source."""

import json
import shutil
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

from ..leat import run_leat
from ..wait import wait_until
from .rig import Brokers, Rig
from .servers import PASSWORD, POSTGRES_USER, Database, create_certificates

KEYED = "(id INT PRIMARY KEY NOT ENFORCED, v STRING)"
AUTO_CREATE = ", 'auto-create'='true'"


def sink(name: str, columns: str, options: str) -> str:
    return f"CREATE TABLE {name} {columns} WITH ('connector'='jdbc', 'table-name'='{name}', {options});"


def produce(leat: Brokers, topic: str, *changes: tuple[int, Mapping[str, object] | None]) -> None:
    """Writes upserts and deletions to a sink whose key is `id`, which receives them in one batch."""
    records = [{"key": json.dumps({"id": key}), "value": None if row is None else json.dumps({"id": key, **row})} for key, row in changes]
    leat.sql(f"PAUSE {topic}")
    leat.command("produce", topic, "--input", "records", text="".join(json.dumps(record) + "\n" for record in records))
    leat.sql(f"RESUME {topic}")


def wait_table(db: Database, name: str) -> None:
    wait_until(f"{name} exists", lambda: db.execute("SELECT to_regclass(%s)", [name])[0][0])


def test_rows_are_undelivered_until_their_resync_commits(rig: Rig) -> None:
    db, leat = rig.postgres({"synchronous_standby_names": "*", "synchronous_commit": "local"}), rig.leat
    db.execute("CREATE TABLE t (id int PRIMARY KEY, v text)")
    leat.sql(sink("t", KEYED, db.options()) + "INSERT INTO t VALUES (1, 'a'), (2, 'b')")
    db.wait_rows("SELECT count(*) FROM t", [(2,)])
    wait_until("the sink has no lag", lambda: leat.connectors()["t"]["lag"] == 0)
    db.execute("""
        DELETE FROM t;
        CREATE FUNCTION await_standby() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN SET LOCAL synchronous_commit = on; RETURN NEW; END';
        CREATE TRIGGER await_standby BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION await_standby()""")
    leat.sql("RESUME t RESYNC")
    db.wait_rows("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", [(1,)])
    wait_until("the sink shows its lag", lambda: leat.connectors()["t"]["lag"] > 0)
    leat.sql("DROP TABLE t")
    assert "stay in topic t" in str(leat.notices), leat.notices
    assert len(leat.consume("t")) == 2


def test_smoke_appends_upserts_and_deletes(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    leat.sql(sink("log", "(id INT, v STRING)", db.options() + AUTO_CREATE) + sink("t", KEYED, db.options() + AUTO_CREATE))
    wait_table(db, "log")
    wait_table(db, "t")
    for name in ("log", "t"):
        leat.sql(f"INSERT INTO {name} VALUES (1, 'a'), (1, 'b'), (2, NULL), (3, '')")
    db.wait_rows("TABLE log ORDER BY 1, 2", [(1, "a"), (1, "b"), (2, None), (3, "")])
    db.wait_rows("TABLE t ORDER BY 1", [(1, "b"), (2, None), (3, "")])
    produce(leat, "t", (1, None), (2, None), (2, {"v": "again"}), (4, {"v": "gone"}), (4, None))
    db.wait_rows("TABLE t ORDER BY 1", [(2, "again"), (3, "")])
    leat.sql("DROP TABLE t")
    db.wait_rows("SELECT connector FROM leat_offsets", [("log",)])
    assert db.execute("SELECT count(*) FROM t") == [(2,)]


def test_a_resync_keeps_the_rows_of_other_sinks_of_the_table(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE t (id int PRIMARY KEY)")
    for key, name in enumerate(("east", "west")):
        leat.sql(f"CREATE TABLE {name} WITH ('connector'='jdbc', 'table-name'='t', {db.options()})")
        leat.sql(f"INSERT INTO {name} VALUES ({key})")
    db.execute("INSERT INTO t VALUES (9)")
    db.wait_rows("TABLE t ORDER BY 1", [(0,), (1,), (9,)])
    db.execute("DELETE FROM t WHERE id = 0")
    leat.sql("RESUME east RESYNC")
    db.wait_rows("TABLE t ORDER BY 1", [(0,), (1,), (9,)])
    leat.sql("ALTER TABLE east SET ('sink.resync.delete-all'='true'); RESUME east RESYNC")
    db.wait_rows("TABLE t ORDER BY 1", [(0,), (1,)])


def test_the_status_explains_a_missing_null_group(rig: Rig) -> None:
    leat = rig.leat
    leat.sql(sink("t", "(v STRING PRIMARY KEY NOT ENFORCED, n BIGINT)", rig.db.options() + AUTO_CREATE) + "SHOW CONNECTORS")
    assert "rejected" not in str(leat.notices), leat.notices
    leat.command("produce", "t", "--input", "records", text=json.dumps({"key": '{"v":null}', "value": '{"v":null,"n":1}'}) + "\n")
    wait_until("the cause is shown", lambda: leat.sql("SHOW CONNECTORS") and "key v is null" in str(leat.notices))
    wait_until("the row is rejected", lambda: leat.consume("t-rejected"))
    leat.stop(1)
    leat.start(1)
    leat.wait_state("t", "running")
    wait_until("the topic is named", lambda: leat.sql("SHOW CONNECTORS") and "consume t-rejected" in str(leat.notices))


def test_adding_one_to_every_key_of_a_table_with_only_key_columns(rig: Rig) -> None:
    rig.db.execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 50)")
    rig.leat.sql(sink("t", "", rig.db.options()))
    produce(rig.leat, "t", *[(key + step, {} if step else None) for key in range(50, 0, -1) for step in (0, 1)])
    rig.db.wait_rows("TABLE t ORDER BY 1", [(key,) for key in range(2, 52)])


def test_a_table_with_a_deferrable_key_is_copied_to_one_like_it(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("""
        CREATE TABLE s (id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, v text); ALTER TABLE s REPLICA IDENTITY FULL;
        CREATE TABLE t (LIKE s INCLUDING ALL); CREATE TABLE ids (id int UNIQUE DEFERRABLE)""")
    if db.server.version < 15:
        assert "needs PostgreSQL 15" in leat.error(sink("t", "", db.options()))
        return
    leat.sql(f"CREATE TABLE s WITH ('connector'='postgres-cdc', 'table-name'='s', {db.options()})")
    leat.sql(sink("t", "", db.options()) + sink("ids", "(id INT PRIMARY KEY NOT ENFORCED)", db.options()))
    leat.sql("INSERT INTO t SELECT * FROM s; INSERT INTO ids SELECT id FROM s")
    for change in ("INSERT INTO s SELECT n, n FROM generate_series(1, 9) n", "UPDATE s SET id = id + 1", "UPDATE s SET id = 12 - id"):
        db.execute(change)
        db.wait_rows("TABLE t ORDER BY 1", db.execute("TABLE s ORDER BY 1"))
        db.wait_rows("TABLE ids ORDER BY 1", db.execute("SELECT id FROM s ORDER BY 1"))


def test_a_sink_that_starts_on_a_locked_table_leaves_no_session_waiting(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE t (id int)")
    leat.sql(sink("t", "", db.options()) + "PAUSE t")
    db.wait_rows("SELECT pid FROM pg_stat_activity WHERE usename = 'leat' AND datname = current_database()", [])
    with db.connect(autocommit=False) as holder:
        holder.execute("LOCK t")
        leat.sql("RESUME t; INSERT INTO t VALUES (1)")
        wait_until("the server ends the wait", lambda: "lock timeout" in str(leat.connectors()["t"]))
    db.wait_rows("TABLE t", [(1,)])


def test_values_and_names_arrive_unchanged(rig: Rig) -> None:
    values = [
        ("BIGINT", -(2**63), "-9223372036854775808"), ("DOUBLE", 1e-300, "1e-300"), ("BOOLEAN", True, "true"),
        ("DECIMAL(30, 4)", "12345678901234567890.1230", "12345678901234567890.1230"), ("BYTES", "AP8=", r"\x00ff"),
        ("STRING", "');--\t\\N\né", "');--\t\\N\né"), ("DATE", "2024-02-29", "2024-02-29"), ("TIME(6)", "01:02:03.000004", "01:02:03.000004"),
        ("TIMESTAMP(3)", "2024-01-02T03:04:05.6Z", "2024-01-02 03:04:05.6"),
        ("TIMESTAMP_LTZ(6)", "1969-12-31T23:59:59.999999Z", "1969-12-31 23:59:59.999999+00"),
        ("ARRAY<STRING>", ["a,b", None, "NULL"], '{"a,b",NULL,"NULL"}'), ("MAP<STRING, INT>", {"k": 1}, '{"k": 1}'),
        ("ARRAY<ROW<x INT>>", [{"x": 1}], '[{"x": 1}]'), ("JSON", {"a": [1]}, '{"a": [1]}'),
    ]
    columns = ", ".join(f'`C"{index}` {value[0]}' for index, value in enumerate(values))
    name = '"Odd.""; --"'
    rig.leat.sql(f"CREATE TABLE t ({columns}) WITH ('connector'='jdbc', 'table-name'='public.{name}', {rig.db.options()}{AUTO_CREATE})")
    rig.leat.command("produce", "t", text=json.dumps({f'C"{index}': value[1] for index, value in enumerate(values)}))
    wait_table(rig.db, name)
    texts = ", ".join(f'"C""{index}"::text' for index in range(len(values)))
    rig.db.wait_rows(f"SELECT {texts} FROM {name}", [tuple(value[2] for value in values)])


def test_only_bad_rows_are_rejected(rig: Rig) -> None:
    rig.db.execute("""
        CREATE DOMAIN code AS varchar(3); CREATE TYPE mood AS ENUM ('ok');
        CREATE TABLE t (id int PRIMARY KEY CHECK (id <> 2), v code UNIQUE, m mood, a code[],
            parent int REFERENCES t DEFERRABLE INITIALLY DEFERRED, twice int GENERATED ALWAYS AS (2 * id) STORED);
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'refused'; END $$;
        CREATE TRIGGER refuse BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.id = 8) EXECUTE FUNCTION refuse();
        INSERT INTO t VALUES (10, 'x'), (11, 'y')""")
    rig.leat.sql(sink("t", "", rig.db.options() + ", 'sink.retry-references'='false'"))
    produce(
        rig.leat, "t", (1, {"v": "a", "m": "ok", "a": ["abc"]}), (2, {}), (3, {"v": "long"}), (4, {"m": "bad"}), (5, {"parent": 99}),
        (6, {"v": "\0"}), (7, {"a": ["long"]}), (8, {}), (10, {"v": "y"}), (11, {"v": "z"}))
    rig.db.wait_rows("SELECT id, v FROM t ORDER BY 1", [(1, "a"), (10, "y"), (11, "z")])
    wait_until("seven rows are rejected", lambda: len(rig.leat.consume("t-rejected")) == 7)
    rejected = str(rig.leat.consume("t-rejected"))
    assert all(code in rejected for code in ("23514", "22001", "22P02", "23503", "22021", "P0001")), rejected


def test_a_truncated_or_replaced_table_is_filled_again(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("""
        CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE log (id int);
        CREATE TABLE one PARTITION OF t FOR VALUES IN (1); CREATE TABLE rest PARTITION OF t DEFAULT""")
    for name in ("t", "log"):
        leat.sql(sink(name, "", db.options()) + f"INSERT INTO {name} VALUES (1), (2)")
        db.wait_rows(f"TABLE {name} ORDER BY 1", [(1,), (2,)])
    db.execute("VACUUM FULL t")
    db.execute("TRUNCATE log")
    wait_until("the rewrite is shown", lambda: "VACUUM FULL" in str(leat.connectors()["t"]["warnings"]))
    wait_until("the loss is shown", lambda: "only new rows" in str(leat.connectors()["log"]["warnings"]))
    assert "emptied" not in str(leat.connectors()["t"]["warnings"])
    leat.sql("PAUSE t")
    db.execute("TRUNCATE rest; INSERT INTO t VALUES (9)")
    leat.sql("RESUME t")
    db.wait_rows("TABLE t ORDER BY 1", [(1,), (2,), (9,)])
    for statement in ("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY)", "TRUNCATE t"):
        db.execute(statement)
        db.wait_rows("TABLE t ORDER BY 1", [(1,), (2,)])
    assert db.execute("TABLE log") == []


def test_a_replay_rejects_each_row_once(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE t (id int PRIMARY KEY CHECK (id <> 2))")
    leat.sql(sink("t", "", db.options() + ", 'sink.resync.delete-all'='true'") + "INSERT INTO t VALUES (1), (2), (3)")
    db.wait_rows("TABLE t ORDER BY 1", [(1,), (3,)])
    db.execute("ALTER TABLE t ADD CHECK (id <> 1) NOT VALID")
    leat.sql("RESUME t RESYNC")
    db.wait_rows("TABLE t", [(3,)])
    wait_until("both are rejected", lambda: len(leat.consume("t-rejected")) >= 2)
    keys = [str(record["key"]) for record in leat.consume("t-rejected")]
    assert len(keys) == len(set(keys)) == 2, keys


def test_a_statement_trigger_that_raises_rejects_no_row(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("""
        CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no %', TG_NAME; END $$;
        CREATE TRIGGER deletes BEFORE DELETE ON t EXECUTE FUNCTION refuse();
        CREATE TRIGGER inserts AFTER INSERT ON t EXECUTE FUNCTION refuse()""")
    leat.sql(sink("t", "", db.options()))
    produce(leat, "t", (1, None), (2, {}))
    wait_until("the deletion is retried", lambda: "no deletes" in str(leat.connectors()["t"]["error"]))
    db.execute("DROP TRIGGER deletes ON t")
    wait_until("the insertion is retried", lambda: "no inserts" in str(leat.connectors()["t"]["error"]))
    db.execute("DROP TRIGGER inserts ON t")
    db.wait_rows("TABLE t", [(2,)])
    assert leat.consume("t-rejected") == []


def test_dropping_either_table_during_a_write_is_clean(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    sessions = "SELECT wait_event_type FROM pg_stat_activity WHERE usename = 'leat' AND datname = current_database()"
    db.execute("CREATE TABLE t (id int PRIMARY KEY)")
    leat.sql(sink("t", "", db.options()) + "INSERT INTO t VALUES (1)")
    db.wait_rows("TABLE t", [(1,)])
    with db.connect(autocommit=False) as holder:
        holder.execute("LOCK t")
        leat.sql("INSERT INTO t VALUES (2)")
        db.wait_rows(sessions, [("Lock",)])
        holder.execute("DROP TABLE t")
    assert "does not exist" in leat.wait_state("t", "failed")["error"]
    db.execute("CREATE TABLE t (id int PRIMARY KEY)")
    leat.sql("RESUME t")
    db.wait_rows("TABLE t ORDER BY 1", [(1,), (2,)])
    with ThreadPoolExecutor() as pool, db.connect(autocommit=False) as holder:
        holder.execute("INSERT INTO t VALUES (4)")
        leat.sql("INSERT INTO t VALUES (3), (4)")
        db.wait_rows(sessions, [("Lock",)])
        drop = pool.submit(leat.sql, "DROP TABLE t")
        wait_until("the cleanup has begun", lambda: db.execute(f"{sessions} AND query LIKE 'DELETE%'") or not db.execute("TABLE leat_offsets"))
        holder.rollback()
        drop.result()
    wait_until("the connector is gone", lambda: not leat.connectors())
    db.wait_rows(sessions, [])
    assert db.execute("TABLE leat_offsets") == []
    assert db.execute("TABLE t ORDER BY 1") == [(1,), (2,)]


def test_create_table_names_what_is_missing(rig: Rig) -> None:
    db, leat, options = rig.db, rig.leat, rig.db.options()
    db.execute(f"CREATE TABLE t (id int NOT NULL, v text, d numeric(5, 1)); CREATE ROLE {rig.name} LOGIN PASSWORD '{PASSWORD}'")
    db.execute("REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE VIEW w AS TABLE t")
    for statement, expected in [
        (sink("w", KEYED, options), "cannot upsert into the view"),
        (sink("absent", KEYED, options), "'auto-create'='true'"), (sink("t", "(id INT, w INT)", options), "no column w"),
        (sink("t", "(v STRING)", options), "requires the column id"), (sink("t", "(id DATE)", options), "integer in PostgreSQL"),
        (sink("t", KEYED, options.replace("postgresql:", "jdbc:mysql:")), "only PostgreSQL"),
        (sink("t", KEYED, options.replace(PASSWORD, "wrong")), "authentication failed"),
    ]:
        assert expected in (error := leat.error(statement)), error
    statement = sink("t", "(id INT PRIMARY KEY NOT ENFORCED, d DECIMAL(5, 2))", db.options(username=rig.name))
    for _ in ("privileges", "unique index", "leat_offsets"):
        db.execute(leat.error(statement).split("\n")[0].split("run in PostgreSQL: ")[1].split("or: ")[-1])
    leat.sql(statement)
    assert "rounds d" in str(leat.notices), leat.notices
    leat.sql("INSERT INTO t VALUES (1, 1.5)")
    db.wait_rows("SELECT id, d::text FROM t", [(1, "1.5")])


def test_a_schema_change_is_followed_or_stops_the_sink(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int)")
    leat.sql(sink("t", "(id INT PRIMARY KEY NOT ENFORCED, n BIGINT)", db.options()) + "INSERT INTO t VALUES (1, 1)")
    db.wait_rows("TABLE t", [(1, 1)])
    db.execute("ALTER TABLE t ALTER n TYPE bigint, ADD extra int DEFAULT 7")
    leat.sql(f"INSERT INTO t VALUES (1, {2**40})")
    db.wait_rows("TABLE t", [(1, 2**40, 7)])
    db.execute("ALTER TABLE t DROP n")
    leat.sql("INSERT INTO t VALUES (2, 2)")
    assert "column" in leat.wait_state("t", "failed")["error"]
    db.execute("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, n bigint)")
    leat.sql("RESUME t")
    db.wait_rows("TABLE t ORDER BY 1", [(1, 2**40), (2, 2)])


def test_appends_are_exactly_once_despite_crashes_and_a_database_that_is_behind(rig: Rig) -> None:
    db, leat, proxy = rig.db, rig.leat, rig.proxy(rig.db.server.port)
    db.execute("CREATE TABLE t (id int)")
    leat.sql(sink("t", "", db.options(proxy.port) + ", 'sink.buffer-flush.max-rows'='5'"))
    for step in range(6):
        leat.command("produce", "t", text="".join(f'{{"id":{500 * step + index}}}\n' for index in range(500)))
        db.wait_rows(f"SELECT count(*) > {500 * step} FROM t", [(True,)])
        if step == 2:
            leat.kill(1)
            leat.start(1)
        elif step == 3:
            db.server.stop("immediate")
            db.server.start()
        elif step == 4:
            db.execute("CREATE TABLE earlier AS SELECT positions, (SELECT array_agg(id) FROM t) ids FROM leat_offsets")
        proxy.cut()
    db.wait_rows("SELECT count(*), count(DISTINCT id) FROM t", [(3000, 3000)])
    db.execute("UPDATE leat_offsets SET positions = e.positions FROM earlier e; DELETE FROM t USING earlier WHERE id <> ALL (ids)")
    db.wait_rows("SELECT count(*), count(DISTINCT id) FROM t", [(3000, 3000)])


def test_a_database_that_is_ahead_of_a_restored_cluster_needs_a_resync(rig: Rig) -> None:
    (rig.directory / "store").mkdir()
    store = f"file://{rig.directory}/store"
    db, leat = rig.db, rig.brokers(settings={"leat.remote.url": store, "leat.connector.secret.key": "k" * 32})
    db.execute("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE log (id int)")
    leat.sql(sink("t", "", db.options()) + sink("log", "", db.options()))
    leat.sql("INSERT INTO t VALUES (1); INSERT INTO log VALUES (1)")
    leat.command("backup")
    leat.sql("INSERT INTO t VALUES (2); INSERT INTO log VALUES (2)")
    db.wait_rows("SELECT count(*) FROM t, log", [(4,)])
    leat.stop(1)
    shutil.rmtree(data := leat.directory / "node-1")
    run_leat("restore", "--from", store, "--data-dir", data, "--node-id", 1, "--cluster-id", "second", "--voters", f"1@127.0.0.1:{leat.ports[1].peers}")
    leat.start(1)
    for name in ("t", "log"):
        leat.wait_state(name, "paused")
        leat.sql(f"INSERT INTO {name} VALUES (3), (4); RESUME {name}")
        assert f"RESUME {name} RESYNC" in leat.wait_state(name, "failed")["error"]
        leat.sql(f"RESUME {name} RESYNC")
    db.wait_rows("TABLE t ORDER BY 1", [(1,), (3,), (4,)])
    db.wait_rows("SELECT DISTINCT id FROM log ORDER BY 1", [(1,), (2,), (3,), (4,)])
    assert "may repeat" in str(leat.connectors()["log"]["warnings"])


def test_tls_and_password_methods(rig: Rig) -> None:
    db, leat = rig.postgres(), rig.leat
    data = db.server.data
    db.execute(f"CREATE TABLE t (id int); SET password_encryption = md5; CREATE USER md5 SUPERUSER PASSWORD '{PASSWORD}'")
    db.execute(f"CREATE USER clear SUPERUSER PASSWORD '{PASSWORD}'")
    assert "does not offer TLS" in leat.error(sink("t", "", db.options() + ", 'sslmode'='require'"))
    create_certificates(data, POSTGRES_USER)
    methods = {"postgres": "trust", "md5": "md5", "clear": "password", "leat": "scram-sha-256"}
    (data / "pg_hba.conf").write_text("".join(f"hostssl all {user} 127.0.0.1/32 {method}\n" for user, method in methods.items()))
    db.execute("ALTER SYSTEM SET ssl = on")
    db.server.stop()
    db.server.start()
    trusted, other = (f", 'ssl.ca.pem'='{(data / name).read_text()}'" for name in ("ca.crt", "other.crt"))
    assert "certificate" in leat.error(sink("t", "", db.options() + other))
    for count, (user, tls) in enumerate([("md5", ""), ("clear", ", 'sslmode'='require'"), ("leat", trusted)], 1):
        leat.sql(sink("t", "", db.options(username=user) + tls) + "INSERT INTO t VALUES (1)")
        db.wait_rows("SELECT count(*) FROM t", [(count,)])
        leat.sql("DROP TABLE t")


def test_the_sink_follows_a_failover_and_replays_what_was_lost(rig: Rig) -> None:
    primary = rig.postgres()
    primary.execute("CREATE TABLE t (id int)")
    proxy = rig.proxy(primary.server.port)
    rig.leat.sql(sink("t", "", primary.options().replace("//", f"//127.0.0.1:{proxy.port},")) + "INSERT INTO t VALUES (1)")
    primary.wait_rows("TABLE t", [(1,)])
    standby = rig.postgres(standby_of=primary.server)
    standby.execute("ALTER SYSTEM SET primary_conninfo = ''")
    standby.server.stop()
    standby.server.start()
    proxy.target_port = standby.server.port
    proxy.cut()
    rig.leat.sql("INSERT INTO t VALUES (2)")
    primary.wait_rows("TABLE t ORDER BY 1", [(1,), (2,)])
    primary.server.stop("immediate")
    standby.server.promote()
    standby.wait_rows("TABLE t ORDER BY 1", [(1,), (2,)])
