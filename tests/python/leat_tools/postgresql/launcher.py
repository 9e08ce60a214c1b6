"""Starts `runner` in a virtual environment that has psycopg."""

import os
import sys

from ..cache import virtualenv
from ..workspace import ROOT


def main() -> None:
    python = str(virtualenv("postgresql", ROOT / "tests/python/postgresql-requirements.txt"))
    os.execv(python, [python, "-m", "leat_tools.postgresql.runner", *sys.argv[1:]])
