"""Starts `runner` in a virtual environment that has DuckDB and confluent-kafka."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("isolation", ROOT / "tests/python/isolation-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.isolation.runner", *sys.argv[1:]])
