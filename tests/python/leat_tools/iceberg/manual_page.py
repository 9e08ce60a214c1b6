"""Runs the example of docs/guides/connectors/iceberg.md."""

import os
import re
import subprocess
from contextlib import chdir

from ..process import broker_environment
from ..wait import TIMEOUT_S, wait_until
from ..workspace import ROOT
from .lakes import Directory
from .rig import Rig
from .sink import SMOKE_READERS, Sink, append


def test_smoke_a_file_becomes_a_table_that_duckdb_reads(rig: Rig) -> None:
    section = (ROOT / "docs/guides/connectors/iceberg.md").read_text().split("\n## From a file to DuckDB\n")[1].split("\n## ")[0]
    start, script, query, result = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    assert start.startswith("mkdir lake\nleat broker ")
    lake = Directory("shop", rig.directory / "lake")
    leat = rig.brokers(settings=dict(re.findall(r"--set (\S+)=(\S+)", start.replace("$PWD", str(rig.directory)))))
    (programs := rig.directory / "bin").mkdir()
    (programs / "leat").symlink_to(leat.binary)
    environment = broker_environment() | {"PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "LEAT_BOOTSTRAP_SERVER": leat.bootstrap}
    shell = subprocess.run(["sh", "-ec", script], cwd=rig.directory, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert shell.returncode == 0, shell.stderr

    sink = Sink(rig, leat, lake, "totals")
    wait_until("the table has rows", sink.rows)
    with chdir(rig.directory):
        found = rig.duckdb.execute(query).to_arrow_table()
    lines = [found.column_names, *([str(value) for value in row.values()] for row in found.to_pylist())]
    assert lines == [line.split() for line in result.splitlines()], lines

    append(leat, "orders", [{"id": 4, "item": "jam", "price": 4}])
    sink.verify([("jam", 7), ("tea", 9)], SMOKE_READERS)
