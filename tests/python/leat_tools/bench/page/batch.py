"""Runs `bench-queries`, which needs its own interpreter with DuckDB, and collects its figures."""

import json
import subprocess
import sys

from .section import Section


def measure(section: Section) -> None:
    output = section.directory / "figures.json"
    options = ["--records", str(section.sizes.batch_records), "--rounds", "1", "--output", str(output)]
    with subprocess.Popen([sys.executable, "-m", "leat_tools", "bench-queries", *options], stdout=sys.stderr) as process:
        try:
            if status := process.wait():
                raise RuntimeError(f"bench-queries exited with status {status}")
        finally:
            process.terminate()
            if output.exists():
                section.figures |= json.loads(output.read_text())
