"""Starts `runner` in a virtual environment that has the reference decoders."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("evolution", ROOT / "tests/python/evolution-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.evolution.runner", *sys.argv[1:]])
