"""Starts `disaster` in a virtual environment that has confluent-kafka."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("tiering", ROOT / "tests/python/tiering-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.tiering.disaster", *sys.argv[1:]])
