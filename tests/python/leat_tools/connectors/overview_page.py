"""Runs docs/guides/connectors/README.md: its example, and what it says about monitoring."""

import json
import re

from ..wait import wait_until
from ..workspace import ROOT
from .rig import Brokers, Rig

PAGE = (ROOT / "docs/guides/connectors/README.md").read_text()


def wait_problems(leat: Brokers, *expected: str) -> None:
    def kinds() -> set[str]:
        return {problem["kind"] for problem in json.loads(leat.live.get("/v1/cluster/health"))["problems"] if f"`{problem['kind']}`" in PAGE}

    wait_until(lambda: f"the problems are {kinds()}, not {expected}", lambda: kinds() == set(expected))


def test_smoke_four_statements_maintain_a_result(rig: Rig) -> None:
    db = rig.db
    section = PAGE.split("\n## From PostgreSQL to PostgreSQL\n")[1].split("\n## ")[0]
    page = section.replace("5432/shop", f"5432/{db.name}").replace("5432", str(db.server.port))
    setup, broker, statements, changes, result, cleanup = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)
    db.execute(f"CREATE ROLE app LOGIN REPLICATION PASSWORD 'change-me'; ALTER DATABASE {db.name} OWNER TO app; SET ROLE app; {setup}")
    leat = rig.brokers(settings=dict(re.findall(r"--set (\S+)=(\S+)", broker)))
    assert statements.count(";") == 4
    leat.command("sql", "-e", statements)
    db.execute(changes)
    query, _, _, *rows = result.removeprefix("shop=> ").splitlines()
    db.wait_rows("SELECT to_regclass('totals') IS NOT NULL", [(True,)])
    db.wait_rows(query, [(item, int(count)) for item, _, count in map(str.split, rows)])

    expected = [["orders", "postgres-cdc", "shop", "running"], ["totals", "jdbc", "shop", "running"]]
    wait_until("both run", lambda: [row[:4] for row in leat.sql("SHOW CONNECTORS")] == expected)
    wait_until("the sink has no lag", lambda: leat.connectors()["totals"]["lag"] == 0)
    metric = re.compile(r"leat_connector_\w+")
    wait_until("the documented metrics exist", lambda: set(metric.findall(leat.live.get("/metrics"))) == set(metric.findall(PAGE)))

    leat.command("sql", "-e", cleanup)
    wait_until("the slot is dropped", lambda: not db.slots() and not leat.connectors())
    assert len(db.execute(query)) == len(rows)
    assert not any("change-me" in log for log in rig.logs().values())


def test_health_follows_a_connector(rig: Rig) -> None:
    db, leat, proxy = rig.db, rig.leat, rig.proxy(rig.db.server.port)
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int); ALTER TABLE t REPLICA IDENTITY FULL")
    leat.sql(f"CREATE TABLE t WITH ('connector'='postgres-cdc', 'table-name'='t', {db.options(proxy.port)})")
    leat.wait_state("t", "running")
    leat.sql("PAUSE t")
    [slot] = db.slots()
    assert any(f"{slot} retains WAL" in notice and "max_slot_wal_keep_size" in notice for notice in leat.notices), leat.notices
    wait_problems(leat, "paused_connectors")
    assert "the WAL of a source" in leat.live.get("/v1/cluster/health")

    proxy.is_refusing = True
    proxy.cut()
    leat.sql("RESUME t")
    wait_problems(leat, "retrying_connectors")
    proxy.restore()
    wait_problems(leat)

    db.execute("ALTER TABLE t RENAME n TO m")
    wait_problems(leat, "stopped_connectors")
    assert "the WAL of a source" in leat.live.get("/v1/cluster/health")
    assert 'leat_connector_state{connector="t",kind="postgres-cdc",state="failed"} 1' in leat.live.get("/metrics")

    proxy.is_refusing = True
    leat.sql("DROP TABLE t")
    wait_problems(leat, "pending_connector_cleanup")
    wait_until("the cleanup has an error", lambda: leat.connectors()["t"]["error"])
    proxy.restore()
    wait_problems(leat)
    assert not db.slots()
