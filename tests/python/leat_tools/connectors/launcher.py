"""Starts `runner` in a virtual environment that has the servers' clients."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("connectors", ROOT / "tests/python/connectors-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.connectors.runner", *sys.argv[1:]])
