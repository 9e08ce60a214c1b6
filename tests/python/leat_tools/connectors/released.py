"""This build continues the PostgreSQL and RabbitMQ connectors of each release from their stored positions.

tests/released/NAME/connectors.tar.xz has a killed broker, and the data directory of its PostgreSQL (64-bit,
little-endian). RabbitMQ needs none: a stream with the same messages counts as the same stream.
With `LEAT_RECORD_RELEASE=NAME`, the test first creates a missing archive from `LEAT_BIN`."""

import os
import subprocess
from pathlib import Path

from ..releases import RELEASES, release_binary
from ..wait import wait_until
from ..workspace import ROOT
from .own_rows import copied
from .rabbitmq import Queue
from .rig import Brokers, Rig
from .servers import PASSWORD, Database, Postgres

DIRECTORY = ROOT / "tests/released"
ARCHIVE = "connectors.tar.xz"
STREAM = "released"
CONNECTORS = ("orders", "events", "totals", "deliveries")
# Nothing expires, however old the archive is.
SETTINGS = {
    "log.retention.ms": -1, "transaction.remove.expired.transaction.cleanup.interval.ms": 2**31 - 1, "transaction.state.log.num.partitions": 1,
}

TABLES = f"""
CREATE TABLE orders USING CONNECTION shop WITH ('connector'='postgres-cdc', 'table-name'='orders');
CREATE TABLE events (n INT) USING CONNECTION mq WITH ('connector'='rabbitmq', 'queue'='{STREAM}');
CREATE TABLE totals (item STRING PRIMARY KEY NOT ENFORCED, n BIGINT)
  USING CONNECTION shop WITH ('connector'='jdbc', 'table-name'='totals', 'auto-create'='true');
CREATE TABLE deliveries (n INT) USING CONNECTION shop WITH ('connector'='jdbc', 'table-name'='deliveries', 'auto-create'='true');
INSERT INTO totals SELECT item, COUNT(*) FROM orders GROUP BY item;
INSERT INTO deliveries SELECT n FROM events;
"""
ORDERS = "SELECT id, item FROM orders ORDER BY id"
TOTALS = "SELECT item, n FROM totals ORDER BY item"
DELIVERIES = "SELECT n FROM deliveries ORDER BY n"


def numbers(count: int) -> list[tuple[int]]:
    return [(n,) for n in range(count)]


def start(rig: Rig, db: Database) -> tuple[Brokers, Queue]:
    """The archive's own addresses are not allowed, so nothing is sent to whatever has those ports now."""
    rig.name = STREAM
    hosts = f"127.0.0.1:{db.server.port},127.0.0.1:{rig.rabbitmq.port}"
    return rig.brokers(settings={**SETTINGS, "leat.connector.allowed.hosts": hosts}), Queue(rig, "stream")


def rabbitmq_options(rig: Rig) -> str:
    return f"'url'='amqp://127.0.0.1:{rig.rabbitmq.port}/%2F', 'username'='leat', 'password'='{PASSWORD}'"


def create_archive(rig: Rig, archive: Path) -> None:
    # The templates and the WAL of initdb would be most of the archive.
    db = rig.postgres({"wal_recycle": "off"})
    for statement in ("UPDATE pg_database SET datistemplate = false", "DROP DATABASE template0", "DROP DATABASE template1", "SELECT pg_switch_wal()", "CHECKPOINT"):
        db.execute(statement)
    db.execute("CREATE TABLE orders (id int PRIMARY KEY, item text NOT NULL); ALTER TABLE orders REPLICA IDENTITY FULL")
    db.execute("INSERT INTO orders VALUES (1, 'tea'), (2, 'tea'), (3, 'jam')")
    leat, stream = start(rig, db)
    stream.publish(range(10))
    leat.sql(f"CREATE CONNECTION shop WITH ({db.options()}); CREATE CONNECTION mq WITH ({rabbitmq_options(rig)}); {TABLES}")
    db.wait_rows(TOTALS, [("jam", 1), ("tea", 2)])
    db.wait_rows(DELIVERIES, numbers(10))

    # One sink is paused, and the other is killed within a transaction.
    leat.sql("PAUSE totals")
    with db.connect(autocommit=False) as blocker:
        blocker.execute("LOCK deliveries IN SHARE MODE")
        db.execute("UPDATE orders SET item = 'figs' WHERE id = 3")
        stream.publish(range(10, 20))
        leat.wait_rows(TOTALS, [("figs", 1), ("tea", 2)])
        leat.wait_rows(DELIVERIES, numbers(20))
        wait_until("the sink waits for the lock", lambda: db.execute("SELECT pid FROM pg_locks WHERE NOT granted"))
        leat.kill(1)
        db.execute("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'leat'")
    db.execute("INSERT INTO orders VALUES (4, 'figs'); UPDATE orders SET item = 'oats' WHERE id = 1")
    db.server.stop()
    flags = "--sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 --exclude=reserve --exclude=postmaster.opts".split()
    subprocess.run(["tar", *flags, "-cJf", archive, "-C", rig.directory, "cluster-0/node-1", "-C", db.server.directory, "data"], check=True)


def check_archive(rig: Rig, archive: Path) -> None:
    subprocess.run(["tar", "-xf", archive, "-C", rig.directory], check=True)
    db = Database(Postgres(rig, copy_of=rig.directory / "data"))
    leat, stream = start(rig, db)
    stream.publish(range(30))

    # The connectors of a copy are paused. Each has moved some rows, and has more to move.
    for name in CONNECTORS:
        leat.wait_state(name, "paused")
    leat.wait_rows(ORDERS, [(1, "tea"), (2, "tea"), (3, "figs")])
    leat.wait_rows(TOTALS, [("figs", 1), ("tea", 2)])
    leat.wait_rows(DELIVERIES, numbers(20))
    assert db.execute(TOTALS) == [("jam", 1), ("tea", 2)] and db.execute(DELIVERIES) == numbers(10)
    slots, changes = db.slots(), len(leat.consume("orders"))

    leat.sql(f"ALTER CONNECTION shop SET ({db.options()}); ALTER CONNECTION mq SET ({rabbitmq_options(rig)})")
    leat.sql("".join(f"RESUME {name};" for name in CONNECTORS))
    leat.wait_rows(ORDERS, [(1, "oats"), (2, "tea"), (3, "figs"), (4, "figs")])
    db.wait_rows(TOTALS, [("figs", 2), ("oats", 1), ("tea", 1)])
    db.wait_rows(DELIVERIES, numbers(30))
    assert db.slots() == slots and len(leat.consume("orders")) == changes + 2, "the source has repeated a change or its snapshot"


def test_connectors_continue_from_the_positions_of_each_release(rig: Rig) -> None:
    if (release := os.environ.get("LEAT_RECORD_RELEASE")) and not (DIRECTORY / release / ARCHIVE).exists():
        create_archive(rig, DIRECTORY / release / ARCHIVE)
    archives = sorted(DIRECTORY.glob(f"*/{ARCHIVE}"))
    assert archives
    for archive in archives:
        with Rig(rig.shared) as own:
            try:
                check_archive(own, archive)
                assert not any("panicked" in log for log in own.logs().values()), "a broker has panicked"
            except Exception as error:
                error.add_note(f"{archive}\n{own.diagnosis()}")
                raise


def test_a_running_filter_of_0_4_stops_deleting_foreign_rows(rig: Rig) -> None:
    """`LEAT_TEST_FROM` can name that release's binary, which is otherwise built."""
    db, leat = rig.db, rig.leat
    current = leat.binary
    leat.stop(1)
    leat.directory, leat.binary = rig.directory / "released", Path(release_binary(os.environ.get("LEAT_TEST_FROM", RELEASES[3])))
    leat.start(1)
    copied(rig)
    leat.sql("INSERT INTO o SELECT * FROM t WHERE v = 'a'")
    db.execute("INSERT INTO t VALUES (3, 'a')")
    db.wait_rows("TABLE o ORDER BY 1", [(1, "a"), (3, "a")])
    leat.binary = current
    leat.restart(1)
    db.execute("INSERT INTO t VALUES (4, 'a')")
    db.wait_rows("SELECT count(*) FROM o", [(3,)])
    leat.command("cluster", "upgrade", "--execute")

    def omits_a_foreign_deletion() -> bool:
        (last,), records = db.execute("SELECT max(id) FROM t")[0], len(leat.consume("o"))
        db.execute("UPDATE t SET v = v || 'b' WHERE id = 2; INSERT INTO t SELECT max(id) + 1, 'a' FROM t")
        db.wait_rows("SELECT max(id) FROM o", [(last + 1,)])
        return len(leat.consume("o")) == records + 1

    wait_until("the pipeline has its next generation", omits_a_foreign_deletion)
    db.execute("INSERT INTO o VALUES (2, 'mine'); DELETE FROM t WHERE id = 2; UPDATE t SET v = 'b' WHERE id = 1; DELETE FROM t WHERE id > 3")
    db.wait_rows("TABLE o ORDER BY 1", [(2, "mine"), (3, "a")])
