"""Starts `runner` in a virtual environment that has DuckDB."""

import os
import subprocess
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("batch", ROOT / "tests/batch/requirements.txt"))
    if "--install" in sys.argv:
        return
    if "--memory" in sys.argv:
        subprocess.run(["cargo", "build", "--quiet", "--workspace", "--example", "in_memory_sql"], cwd=ROOT, check=True)
    os.execv(python, [python, "-m", "leat_tools.batch.runner", *sys.argv[1:]])
