"""Starts `runner` in a virtual environment that has pyarrow."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("round-trip", ROOT / "tests/python/round-trip-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.round_trip.runner", *sys.argv[1:]])
