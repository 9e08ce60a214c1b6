"""Starts `runner` in a virtual environment that has pyiceberg and DuckDB."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("iceberg", ROOT / "tests/python/iceberg-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.iceberg.runner", *sys.argv[1:]])
