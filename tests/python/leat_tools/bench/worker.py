"""Runs a section, in this process or in a virtual environment that has its third-party packages."""

import importlib
import pickle
import signal
import subprocess
import sys
from pathlib import Path

from .section import Section


def measure(name: str, section: Section) -> None:
    importlib.import_module(f"{__package__}.sections.{name.replace('-', '_')}").measure(section)


def measure_with(python: Path, name: str, section: Section) -> None:
    """The child returns its rounds in the file that passes the section to it, even if it is terminated."""
    file = section.directory / "section.pickle"
    file.write_bytes(pickle.dumps(section))
    process = subprocess.Popen([python, "-m", __name__, name, file], stdout=sys.stderr)
    try:
        if status := process.wait():
            raise RuntimeError(f"its process exited with status {status}")
    finally:
        process.terminate()
        process.wait()
        measured = pickle.loads(file.read_bytes())
        section.figures, section.versions, section.failures = measured.figures, measured.versions, measured.failures


def run_child(name: str, file: Path) -> None:
    # Unwind once, on the parent's signal, so that the servers are stopped.
    signal.signal(signal.SIGINT, lambda *_: None)
    signal.signal(signal.SIGTERM, lambda received, _: sys.exit(128 + received))
    section = pickle.loads(file.read_bytes())
    try:
        with section.attempt(name):
            measure(name, section)
    finally:
        file.write_bytes(pickle.dumps(section))


if __name__ == "__main__":
    run_child(sys.argv[1], Path(sys.argv[2]))
