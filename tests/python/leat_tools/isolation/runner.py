"""Runs ordinary and careless SQL on five brokers of 256 MiB, through faults and operator actions.
No broker may die, no record may be lost, and each pipeline must equal DuckDB or, if it is careless, stop with a reason.
A seed decides the statements, rows and events, but not their timing. A failed run keeps its directory."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from random import Random

from ..seed import choose_seed
from .brokers import Brokers
from .events import EVENTS
from .scenario import Scenario, Size

BY_NAME = {event.__name__: event for event in EVENTS}


def run(seed: int, size: Size, only: Sequence[str], counts: Counter[str]) -> bool:
    rng, directory, started = Random(seed), Path(tempfile.mkdtemp(prefix=f"leat-isolation-{seed}-")), time.monotonic()
    brokers, is_passed = Brokers(directory, rng), True
    events = [name for name in rng.sample(list(BY_NAME), len(BY_NAME)) if name in only][: size.events]
    try:
        with brokers, closing(Scenario(brokers, rng, size, counts)) as scenario:
            scenario.start()
            for name in events:
                brokers.check()
                scenario.log(name)
                BY_NAME[name](scenario)
                scenario.write()
                counts[f"events: {name}"] += 1
            scenario.finish()
        shutil.rmtree(directory)
    except Exception:
        is_passed = False
        traceback.print_exc(file=sys.stdout)
    verdict = "ok" if is_passed else f"FAILED, see {directory}"
    print(f"seed {seed}: {verdict}; {time.monotonic() - started:.0f} s, at most {brokers.peak_mib:.0f} MiB; {', '.join(events)}", flush=True)
    return is_passed


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools isolation", description=__doc__)
    parser.add_argument("--seed", type=int, help="of the first run")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--events", type=int, default=5, help=f"in each run, of {len(EVENTS)}")
    parser.add_argument("--only", nargs="+", choices=BY_NAME, default=list(BY_NAME), metavar="EVENT", help=", ".join(BY_NAME))
    parser.add_argument("--rows", type=int, default=200, help="orders that are written after each event")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    first, size, counts = choose_seed(options.seed), Size(options.events, options.rows), Counter[str]()
    failed = [seed for seed in range(first, first + options.runs) if not run(seed, size, options.only, counts)]
    for name, count in sorted(counts.items()):
        print(f"{count:6} {name}")
    print(f"{options.runs - len(failed)} of {options.runs} runs passed" + (f"; failed: {failed}" if failed else ""))
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
