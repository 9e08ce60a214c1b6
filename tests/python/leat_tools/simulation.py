"""Runs the cluster simulation: traces one seed, or searches for a seed that violates an invariant."""

import argparse
import os
import re
import subprocess
import time

from .seed import choose_seed
from .workspace import ROOT


def duration(value: str) -> int:
    """Parses 30, 30s, 10m or 2h into seconds."""
    if not (match := re.fullmatch(r"(\d+)([smh]?)", value)):
        raise ValueError(value)
    return int(match[1]) * {"m": 60, "h": 3600}.get(match[2], 1)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("seed", nargs="?", type=int, help="print every event of this seed")
    mode.add_argument("--for", dest="duration", type=duration, help="search for this long, from LEAT_SIM_FROM, LEAT_TEST_SEED or the time")
    args = parser.parse_args()
    if args.seed is None:
        first = os.environ.get("LEAT_SIM_FROM") or choose_seed(None, int(time.time()) * 1000)
        env = {**os.environ, "LEAT_SIM_FROM": str(first), "LEAT_SIM_SECONDS": str(args.duration)}
        build = ["--profile", "checked"]
    else:
        env = {**os.environ, "LEAT_SIM_SEED": str(args.seed)}
        # With `-p leat`, it reuses the build of the tests.
        build = ["-p", "leat"]
    command = ["cargo", "test", "--quiet", *build, "-p", "leat-simulation", "--lib", "cluster::clusters_", "--", "--nocapture"]
    return subprocess.run(command, cwd=ROOT, env=env | {"LEAT_TEST_TIMEOUT": "0"}).returncode
