"""Starts `results` in a virtual environment that has DuckDB."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("batch", ROOT / "tests/batch/requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.queries.results", *sys.argv[1:]])
