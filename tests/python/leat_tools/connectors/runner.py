"""Runs the `test_*` functions of a package's modules, each with a new `Rig`."""

import argparse
import importlib
import pkgutil
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any

from ..cache import Unavailable
from .rig import Rig, SharedServers

Test = Callable[[Any], None]


def discover(package: str) -> Iterator[tuple[str, Test]]:
    for module in pkgutil.iter_modules(importlib.import_module(package).__path__):
        for name, test in vars(importlib.import_module(f"{package}.{module.name}")).items():
            if name.startswith("test_") and callable(test):
                yield f"{module.name}.{name}", test


def passes(name: str, test: Test, rig: Rig) -> bool:
    started = time.monotonic()
    with rig:
        try:
            test(rig)
            assert not any("panicked" in log for log in rig.logs().values()), "a broker has panicked"
        except Unavailable:
            raise
        except Exception:
            print(f"FAILED {name}\n{traceback.format_exc()}\n{rig.diagnosis()}", flush=True)
            return False
    print(f"ok     {name} ({time.monotonic() - started:.1f} s)", flush=True)
    return True


def run(tool: str, rig_type: type[Rig], shared: SharedServers) -> int:
    parser = argparse.ArgumentParser(prog=f"leat_tools {tool}", description=__doc__)
    parser.add_argument("filters", nargs="*", metavar="FILTER", help="run only the tests whose MODULE.NAME contains one of these")
    parser.add_argument("--list", action="store_true", help="only print their names")
    parser.add_argument("-x", "--fail-fast", action="store_true", help="stop at the first failure")
    arguments = parser.parse_args()
    tests = {name: test for name, test in discover(f"leat_tools.{tool}") if any(part in name for part in arguments.filters or [""])}
    if unmatched := [part for part in arguments.filters if not any(part in name for name in tests)]:
        parser.error(f"no test matches {unmatched}")
    if arguments.list:
        print(*tests, sep="\n")
        return 0
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    failed = []
    with shared:
        for name, test in tests.items():
            if not passes(name, test, rig_type(shared)):
                if arguments.fail_fast:
                    return 1
                failed.append(name)
    print(f"{len(tests) - len(failed)} passed, {len(failed)} failed", *failed, sep="\n  ")
    return 1 if failed else 0


def main(tool: str, rig_type: type[Rig], shared: SharedServers) -> int:
    try:
        return run(tool, rig_type, shared)
    except Unavailable as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main("connectors", Rig, SharedServers()))
