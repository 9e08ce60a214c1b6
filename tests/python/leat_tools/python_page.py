"""Runs the code of docs/guides/python.md against a broker, and compares its output with the page's."""

import argparse
import difflib
import re
import subprocess
import tempfile
from pathlib import Path

from .cache import virtualenv
from .leat import Leat
from .ports import free_address
from .workspace import ROOT

PAGE = ROOT / "docs/guides/python.md"
REQUIREMENTS = ROOT / "tests/python/python-page-requirements.txt"
TIMEOUT_S = 120


def blocks(page: str, language: str) -> str:
    """The concatenated code blocks of one language."""
    return "".join(re.findall(rf"^```{language}\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    page = PAGE.read_text()
    packages = re.findall(r"^([\w-]+)==", REQUIREMENTS.read_text(), re.MULTILINE)
    if blocks(page, "sh").split() != ["pip", "install", *packages]:
        print(f"{PAGE} must install exactly the packages of {REQUIREMENTS}")
        return 1
    python = virtualenv("python-page", REQUIREMENTS)
    postgres = free_address()
    with tempfile.TemporaryDirectory() as directory, Leat(Path(directory) / "data", flags=["--postgres-listen", postgres]) as broker:
        code = blocks(page, "python").replace("127.0.0.1:9092", broker.bootstrap).replace("127.0.0.1:9432", postgres)
        broker.command("produce", "rides", text=blocks(page, "json"))
        result = subprocess.run([str(python), "-"], input=code, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S)
    difference = list(difflib.unified_diff(blocks(page, "text").splitlines(), result.stdout.splitlines(), "page", "actual", lineterm=""))
    if result.returncode != 0 or difference:
        print(f"{PAGE}: its code exited with status {result.returncode}", *difference, sep="\n")
        return 1
    print(f"{PAGE} prints what it shows")
    return 0
