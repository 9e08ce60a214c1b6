"""Type-checks and lints the web console, and runs its tests in headless Chromium.

console/README.md describes the tests and their environment variables."""

import argparse
import os
import shutil
import subprocess

from .cache import require, run_quietly, stamped
from .leat import require_binary
from .workspace import ROOT

CONSOLE = ROOT / "console"
TIMEOUT_S = 1800


def install() -> None:
    """Installs the pinned tools into console/node_modules, which git ignores."""
    modules = CONSOLE / "node_modules"
    with stamped(modules / ".leat-tools", CONSOLE / "package.json", CONSOLE / "package-lock.json") as is_stale:
        if is_stale:
            run_quietly("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=CONSOLE)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("subjects", nargs="*", metavar="SUBJECT", help="run only console/test/SUBJECT.test.js")
    subjects = parser.parse_args().subjects
    require(node="nodejs", npm="npm")
    if "CHROMIUM" not in os.environ and not any(map(shutil.which, ("chromium-browser", "google-chrome"))):
        require(chromium="chromium")
    environment = os.environ | {"LEAT_BIN": str(require_binary())}
    install()
    commands = [["npm", "run", "--silent", "check"], ["npm", "test", "--silent", "--", *subjects]]
    results = [subprocess.run(command, cwd=CONSOLE, env=environment, stdin=subprocess.DEVNULL, timeout=TIMEOUT_S) for command in commands]
    return 1 if any(result.returncode != 0 for result in results) else 0
