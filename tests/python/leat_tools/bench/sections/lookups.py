"""Prepared lookups by key per CPU second of the server, in Leat and in PostgreSQL, over the same rows."""

import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import psycopg

from ...leat import Leat
from ...ports import free_port
from ...postgresql import server
from ...process import HZ
from ..section import Section

CLIENTS, INSERT_ROWS = 4, 2_000
COLUMNS = "aid int, bid int, abalance int, filler text"
# Name: the relation, and the condition. The rows are as wide as those of `pgbench --initialize`.
CASES = {
    "table": "accounts WHERE aid = :aid",
    "composite key": "pairs WHERE aid = :aid AND bid = :bid",
    "materialized view": "totals WHERE aid = :aid",
}


@dataclass
class Target:
    name: str
    port: int
    cpu_s: Callable[[], float]

    @property
    def url(self) -> str:
        return f"postgresql://postgres@127.0.0.1:{self.port}/postgres"


def stat(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def cpu_s(pid: int) -> float:
    """Includes the children that have ended, such as PostgreSQL's backends."""
    return sum(map(int, stat(pid)[11:15])) / HZ


def load(target: Target, rows: int) -> None:
    with psycopg.connect(target.url, autocommit=True, prepare_threshold=None) as connection:
        for table, key in ("accounts", "aid"), ("pairs", "aid, bid"):
            connection.execute(f"CREATE TABLE {table} ({COLUMNS}, PRIMARY KEY ({key}))")
            for start in range(0, rows, INSERT_ROWS):
                values = (f"({aid}, {aid % 10}, {aid * 7 % 1000}, '{aid:84}')" for aid in range(start, min(start + INSERT_ROWS, rows)))
                connection.execute(f"INSERT INTO {table} VALUES {', '.join(values)}")
        connection.execute("CREATE MATERIALIZED VIEW totals AS SELECT aid, sum(abalance) AS abalance FROM accounts GROUP BY aid")
        connection.execute("SET 'wait' = '600 s'" if target.name == "leat" else "CREATE UNIQUE INDEX ON totals (aid)")
        if target.name != "leat":
            connection.execute("VACUUM ANALYZE")
        for case in CASES:
            query = f"SELECT abalance FROM {CASES[case]}".replace(":aid", "%(aid)s").replace(":bid", "%(bid)s")
            for aid in range(0, rows, rows // 100 + 1):
                found = connection.execute(query, {"aid": aid, "bid": aid % 10}).fetchall()
                assert found == [(aid * 7 % 1000,)], f"{target.name}, {case}: {aid} has {found}"


def lookups_per_cpu_s(target: Target, script: Path, seconds: int) -> float:
    before = target.cpu_s()
    command = ["pgbench", "-n", "-M", "prepared", "-c", str(CLIENTS), "-T", str(seconds), "-f", str(script), target.url]
    output = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=seconds + 120).stdout
    return int(re.findall(r"actually processed: (\d+)", output)[0]) / (target.cpu_s() - before)


def measure(section: Section) -> None:
    sizes, leat_port, postgres_port = section.sizes, free_port(), free_port()
    section.versions["postgresql"] = str(server.VERSION)
    with (
        server.start(postgres_port, "-c listen_addresses=127.0.0.1 -c statement_timeout=0 -c shared_buffers=1GB -c autovacuum=off") as postgres,
        Leat(section.directory / "data", flags=["--postgres-listen", f"127.0.0.1:{leat_port}"]) as leat,
    ):
        postmaster = int(stat(postgres.connection.info.backend_pid)[1])

        def postgres_cpu_s() -> float:
            # The backends of the last run end and are reaped meanwhile.
            postgres.execute("SELECT pg_sleep(0.5)")
            return cpu_s(postmaster)

        targets = [Target("leat", leat_port, lambda: cpu_s(leat.pid)), Target("postgresql", postgres_port, postgres_cpu_s)]
        for target in targets:
            load(target, sizes.lookup_rows)
        for case in CASES:
            script = section.directory / "script.sql"
            script.write_text(f"\\set aid random(0, {sizes.lookup_rows - 1})\n\\set bid :aid % 10\nSELECT abalance FROM {CASES[case]};\n")
            for target in sizes.rounds * targets:
                section.record(case, target.name, {"per_cpu_s": lookups_per_cpu_s(target, script, sizes.lookup_s)})
