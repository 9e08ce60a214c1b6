"""A transaction of the source stays whole: in views, in views of views, and in the database of a sink."""

import json
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from ..wait import wait_until
from .rig import Brokers, Rig
from .servers import Database

TIMEOUT_S = 300

DIFFERENCE = """
    CREATE MATERIALIZED VIEW difference AS SELECT a.total - b.total AS difference, b.total
    FROM (SELECT SUM(abalance) AS total FROM pgbench_accounts) a, (SELECT SUM(bbalance) AS total FROM pgbench_branches) b;
    CREATE MATERIALIZED VIEW of_accounts AS SELECT SUM(abalance) AS total FROM pgbench_accounts;
    CREATE MATERIALIZED VIEW of_branches AS SELECT SUM(bbalance) AS total FROM pgbench_branches;
    CREATE MATERIALIZED VIEW of_views AS SELECT a.total - b.total AS difference, b.total FROM of_accounts a, of_branches b"""
DIFFERENCES = ("difference", "of_views")
ACCOUNTS = """
    CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL);
    ALTER TABLE accounts REPLICA IDENTITY FULL;
    INSERT INTO accounts SELECT n, 0 FROM generate_series(1, 200) n;
    CREATE TABLE parts (part int PRIMARY KEY, total bigint, volume bigint)"""
PARTS = "SELECT id % 20 AS part, SUM(balance) AS total, SUM(ABS(balance)) AS volume FROM accounts GROUP BY 1"


def create_source(leat: Brokers, name: str) -> None:
    leat.sql(f"CREATE TABLE {name} USING CONNECTION bank WITH ('connector'='postgres-cdc', 'table-name'='{name}')")


def published(leat: Brokers, topic: str) -> list[dict[str, Any]]:
    return [json.loads(record["value"]) for record in leat.consume(topic) if record["value"]]


@contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    stopped = threading.Event()

    def repeat() -> None:
        while not stopped.wait(0.01):
            action()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


def test_the_balances_of_pgbench_never_differ(rig: Rig) -> None:
    db, leat = rig.db, rig.brokers(3)
    db.server.run("pgbench", "--initialize", db.server.dsn(db.name))
    db.execute("ALTER TABLE pgbench_accounts REPLICA IDENTITY FULL; ALTER TABLE pgbench_branches REPLICA IDENTITY FULL")
    load = [str(db.server.bin / "pgbench"), "-n", "--client=2", "--rate=100", "--time=2", db.server.dsn(db.name)]

    def wait_for_totals() -> None:
        counts = {view: len(published(leat, view)) for view in DIFFERENCES}
        wait_until("more totals are published", lambda: all(len(published(leat, view)) > count + 5 for view, count in counts.items()), TIMEOUT_S)

    with repeating(lambda: subprocess.run(load, capture_output=True, timeout=TIMEOUT_S)):
        leat.sql(f"CREATE CONNECTION bank WITH ({db.options()})")
        create_source(leat, "pgbench_accounts")
        create_source(leat, "pgbench_branches")
        leat.sql(DIFFERENCE)
        wait_for_totals()
        node = leat.connectors()["pgbench_accounts"]["broker"]
        leat.kill(node)
        wait_for_totals()
        leat.start(node)
        # This takes several commits in Leat.
        db.execute("UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid <= 30000; UPDATE pgbench_branches SET bbalance = bbalance + 30000")
        wait_for_totals()
        leat.sql("SAVEPOINT difference 'busy'; SAVEPOINT of_views 'common'")
        wait_for_totals()
    [(total,)] = db.execute("SELECT sum(bbalance) FROM pgbench_branches")
    wait_until("the last total is published", lambda: all(published(leat, view)[-1]["total"] == total for view in DIFFERENCES), TIMEOUT_S)
    for view in DIFFERENCES:
        assert {row["difference"] for row in published(leat, view)} == {0}, published(leat, view)


def transfer(db: Database, number: int) -> None:
    payer, payee = number * 7 % 200 + 1, (number * number + 3) % 200 + 1
    db.execute(f"UPDATE accounts SET balance = balance - {number} WHERE id = {payer}; UPDATE accounts SET balance = balance + {number} WHERE id = {payee}")


def test_transfers_add_up_in_chained_views_queries_and_a_sink_smoke(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute(ACCOUNTS)
    leat.sql(f"CREATE CONNECTION bank WITH ({db.options()})")
    create_source(leat, "accounts")
    leat.sql(f"""
        CREATE MATERIALIZED VIEW by_part WITH (partitions=5) AS {PARTS};
        CREATE TABLE parts (part INT PRIMARY KEY NOT ENFORCED, total BIGINT, volume BIGINT) USING CONNECTION bank
        WITH ('connector'='jdbc', 'table-name'='parts', 'sink.buffer-flush.max-rows'='1');
        CREATE MATERIALIZED VIEW copied WITH (partitions=3) AS SELECT * FROM by_part WHERE part >= 0;
        CREATE MATERIALIZED VIEW overall AS SELECT SUM(total) AS total, SUM(volume) AS volume FROM copied;
        INSERT INTO parts SELECT * FROM copied""")
    # A copy has no cuts of its own.
    leat.sql("CREATE TABLE same AS SELECT * FROM by_part; CREATE MATERIALIZED VIEW again AS SELECT SUM(total) AS total, SUM(volume) AS volume FROM same")
    numbers, in_sink, in_query = iter(range(1, 1 << 30)), set[tuple[Any, ...]](), set[tuple[Any, ...]]()

    def has_seen_many() -> bool:
        in_sink.update(db.execute("SELECT sum(total), sum(volume) FROM parts HAVING count(*) > 0"))
        rows = leat.sql("SET 'wait' = '0 s'; SELECT SUM(total), SUM(volume) FROM by_part HAVING COUNT(*) > 0")
        in_query.update(tuple(row) for row in rows if not leat.notices)
        return min(len(in_sink), len(in_query)) > 20

    with repeating(lambda: transfer(db, next(numbers))):
        wait_until("many totals are seen", has_seen_many, TIMEOUT_S, interval_s=0.01)
    expected = db.execute(f"{PARTS} ORDER BY 1")
    db.wait_rows("SELECT * FROM parts ORDER BY 1", expected)
    assert {total for total, _ in in_sink | in_query} == {0}, (in_sink, in_query)
    for view in ("overall", "again"):
        leat.wait_rows(f"SELECT volume FROM {view}", [[sum(row[2] for row in expected)]])
        assert {row["total"] for row in published(leat, view)} <= {0, None}, published(leat, view)


def pause_one_side_of_a_total(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    leat.sql(f"CREATE CONNECTION bank WITH ({db.options()})")
    for name in "ab":
        db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, v int); ALTER TABLE {name} REPLICA IDENTITY FULL; INSERT INTO {name} VALUES (1, 0)")
        create_source(leat, name)
    leat.sql("CREATE MATERIALIZED VIEW total AS SELECT SUM(a.v + b.v) AS total, SUM(a.v) AS moved FROM a JOIN b ON a.id = b.id")
    leat.wait_rows("SELECT moved FROM total", [[0]])
    leat.sql("PAUSE b")
    leat.wait_state("b", "paused")


def test_a_view_is_right_while_a_resumed_table_catches_up(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    pause_one_side_of_a_total(rig)
    for moved in range(5, 55, 5):
        db.execute("UPDATE a SET v = v + 5; UPDATE b SET v = v - 5")
        leat.wait_rows("SELECT v FROM a", [[moved]])
        if moved == 25:
            leat.sql("RESUME b")
    leat.wait_rows("SELECT moved FROM total", [[50]])
    assert {row["total"] for row in published(leat, "total")} == {0}, published(leat, "total")


def test_a_view_waits_for_a_table_whose_snapshot_waits(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE other (n int)")
    pause_one_side_of_a_total(rig)
    with db.connect(autocommit=False) as writer:
        # A new snapshot waits for this transaction.
        writer.execute("INSERT INTO other VALUES (1)")
        for moved in (5, 10, 15):
            db.execute("UPDATE a SET v = v + 5; UPDATE b SET v = v - 5")
            leat.wait_rows("SELECT v FROM a", [[moved]])
            if moved == 5:
                leat.sql("RESUME b RESYNC")
        wait_until("the view says why it waits", lambda: "waits for the connector" in str(leat.sql("SHOW PIPELINES")))
    leat.wait_rows("SELECT moved FROM total", [[15]])
    assert {row["total"] for row in published(leat, "total")} == {0}, published(leat, "total")


def test_a_view_starts_on_a_source_that_is_paused(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute(ACCOUNTS)
    leat.sql(f"CREATE CONNECTION bank WITH ({db.options()})")
    create_source(leat, "accounts")
    leat.wait_rows("SELECT COUNT(*) FROM accounts", [[200]])
    leat.wait_state("accounts", "running")
    leat.sql("PAUSE accounts")
    leat.wait_state("accounts", "paused")
    leat.sql("CREATE MATERIALIZED VIEW total AS SELECT COUNT(*) AS n FROM accounts")
    leat.wait_rows("SELECT n FROM total", [[200]])


def test_many_rejected_rows_do_not_split_a_cut(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("CREATE TABLE counts (id int PRIMARY KEY, n bigint NOT NULL)")
    leat.sql(f"""
        CREATE CONNECTION bank WITH ({db.options()});
        CREATE STREAM ids (id INT) WITH (kafka_topic='ids', dialect='standard');
        CREATE TABLE counts (id INT PRIMARY KEY NOT ENFORCED, n BIGINT) USING CONNECTION bank
        WITH ('connector'='jdbc', 'table-name'='counts', 'sink.buffer-flush.max-rows'='100');
        PAUSE counts;
        INSERT INTO counts SELECT id, CASE WHEN id % 100 = 0 THEN COUNT(*) END FROM ids GROUP BY id""")
    leat.command("produce", "ids", text="".join(f'{{"id": {id}}}\n' for id in range(12_000)))
    leat.wait_rows("SELECT COUNT(*) FROM counts", [[12_000]])
    leat.sql("RESUME counts")
    wait_until("all rows are delivered", lambda: leat.connectors()["counts"]["rows"] == 120, TIMEOUT_S)
    assert leat.connectors()["counts"]["rejected"] == 11_880
    [(first, total)] = db.execute("SELECT count(*), (SELECT count(*) FROM counts) FROM counts, leat_offsets o WHERE age(counts.xmin) > age(o.xmin)")
    assert (first, total) == (0, 120), f"{first} of {total} rows precede the last transaction"


def test_a_sink_that_waits_for_the_rest_of_a_transaction_shows_its_lag(rig: Rig) -> None:
    db, leat, proxy = rig.db, rig.leat, rig.proxy(rig.db.server.port)
    db.execute("""
        CREATE TABLE notes (id int PRIMARY KEY, body text); ALTER TABLE notes REPLICA IDENTITY FULL; INSERT INTO notes VALUES (0, '');
        CREATE TABLE copied (LIKE notes INCLUDING ALL)""")
    leat.sql(f"""
        CREATE CONNECTION bank WITH ({db.options(proxy.port)});
        CREATE TABLE notes USING CONNECTION bank WITH ('connector'='postgres-cdc', 'table-name'='notes');
        CREATE TABLE copied WITH ('connector'='jdbc', 'table-name'='copied', {db.options()});
        INSERT INTO copied SELECT * FROM notes""")
    db.wait_rows("SELECT count(*) FROM copied", [(1,)])
    wait_until("the sink has no lag", lambda: leat.connectors()["copied"]["lag"] == 0)
    proxy.stall(12 << 20)
    db.execute("INSERT INTO notes SELECT n, repeat('x', 1000) FROM generate_series(1, 16000) n")
    wait_until("the sink's topic has part of the transaction", lambda: len(leat.consume("copied")) > 100)
    wait_until("the sink shows its lag", lambda: leat.connectors()["copied"]["lag"] >= 100)
    assert db.execute("SELECT count(*) FROM copied") == [(1,)]
    proxy.restore()
    db.wait_rows("SELECT count(*) FROM copied", [(16001,)])
    wait_until("the sink has no lag", lambda: leat.connectors()["copied"]["lag"] == 0)


def test_a_temporal_join_waits_for_a_paused_source(rig: Rig) -> None:
    db, leat = rig.db, rig.leat
    db.execute("""
        CREATE TABLE rates (id int PRIMARY KEY, rate int, changed timestamp NOT NULL); ALTER TABLE rates REPLICA IDENTITY FULL;
        INSERT INTO rates VALUES (1, 10, '2024-01-01 00:00:00')""")
    leat.sql(f"""
        CREATE CONNECTION bank WITH ({db.options()});
        CREATE TABLE rates (id INT PRIMARY KEY NOT ENFORCED, rate INT, changed TIMESTAMP(3), WATERMARK FOR changed AS changed)
        USING CONNECTION bank WITH ('connector'='postgres-cdc', 'table-name'='rates', 'idle'='3 s');
        CREATE TABLE orders (id INT, placed TIMESTAMP(3), WATERMARK FOR placed AS placed)
        WITH ('connector'='kafka', 'topic'='orders', 'format'='json', 'partitions'='1', 'idle'='3 s');
        CREATE STREAM priced AS SELECT o.placed, r.rate FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.placed r ON o.id = r.id""")
    leat.wait_rows("SELECT rate FROM rates", [[10]])
    leat.sql("PAUSE rates")
    leat.wait_state("rates", "paused")
    leat.sql("INSERT INTO orders VALUES (1, TIMESTAMP '2024-01-01 00:00:01')")
    db.execute("UPDATE rates SET rate = 20, changed = '2024-01-01 00:00:00.5'; SELECT pg_sleep(10)")
    leat.sql("SHOW PIPELINES")
    assert "priced waits for rates" in " ".join(leat.notices), leat.notices
    leat.sql("RESUME rates")
    assert [row["rate"] for row in wait_until("the order is joined", lambda: published(leat, "priced"))] == [20]
