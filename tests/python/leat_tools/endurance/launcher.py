"""Starts `runner` in a virtual environment that has the clients."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("endurance", ROOT / "tests/python/endurance-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.endurance.runner", *sys.argv[1:]])
