"""Runs the compatibility programs, each with an unmodified third-party client, against a broker.
Dependencies are installed in a cache outside the repository. A client whose toolchain is missing fails."""

import argparse
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

from ..cache import Unavailable
from ..cluster import Cluster
from ..wait import wait_until
from . import brokers, clients, systems
from .clients import Program

# Stops a client that hangs. Each check has its own, shorter timeout.
TIMEOUT_S = int(os.environ.get("LEAT_COMPAT_LIMIT_S", 600))
# Clients mostly wait, so more of them run at once than there are cores.
JOBS = int(os.environ.get("LEAT_COMPAT_JOBS", 4))


@dataclass
class Summary:
    counts: Counter[str] = field(default_factory=Counter)
    lines: list[str] = field(default_factory=list)
    # Printed after `lines`, so that the end of the output says what failed.
    failures: list[str] = field(default_factory=list)

    def add(self, outcome: str, name: str, detail: str, causes: Iterable[str] = ()) -> None:
        self.counts[outcome] += 1
        (self.failures if outcome == "failed" else self.lines).extend([f"{name:16} {detail}", *(f"    {line}" for line in causes)])


class Job:
    """Runs the programs of one client in order, under one deadline."""

    def __init__(self, name: str, programs: list[Program], bootstrap: str, work_dir: Path) -> None:
        self.name, self.pending, self.bootstrap = name, list(programs), bootstrap
        self.stdout, self.stderr = work_dir / f"{name}.out", work_dir / f"{name}.err"
        self.started = time.monotonic()
        self.deadline = self.started + TIMEOUT_S * (3 if name in systems.DEFINITIONS else 1)
        self.status, self.timed_out = 0, False
        self.process = self._spawn()

    def _spawn(self) -> subprocess.Popen[bytes]:
        program = self.pending.pop(0)
        argv = [*map(str, program.argv), "--bootstrap", self.bootstrap]
        env = os.environ | {name: str(value) for name, value in program.env.items()}
        with open(self.stdout, "ab") as stdout, open(self.stderr, "ab") as stderr:
            return subprocess.Popen(argv, env=env, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, process_group=0)

    def poll(self) -> bool:
        """Advances the job. Returns whether it has finished."""
        if self.process.poll() is None:
            if time.monotonic() < self.deadline:
                return False
            self.timed_out = True
            self.cancel()
            return True
        self.status = self.status or self.process.returncode
        if not self.pending:
            return True
        self.process = self._spawn()
        return False

    def cancel(self) -> None:
        for number in (signal.SIGTERM, signal.SIGKILL):
            if self.process.poll() is None:
                os.killpg(self.process.pid, number)
                with suppress(subprocess.TimeoutExpired):
                    self.process.wait(10)

    def report(self, summary: Summary) -> None:
        output = self.stdout.read_text(errors="replace")
        print(f"\n== {self.name}\n{output}", end="", flush=True)
        totals = [(int(passed), int(failed)) for passed, failed in re.findall(r"(?m)^(\d+) passed, (\d+) failed$", output)]
        detail = "{} passed, {} failed".format(*map(sum, zip(*totals))) if totals else f"exit {self.status}"
        if self.timed_out:
            detail = f"{detail}, timed out" if totals else "timed out"
        has_failed = self.timed_out or self.status != 0
        causes: list[str] = []
        if has_failed:
            errors = self.stderr.read_text(errors="replace").splitlines()
            print(*errors[-20:], sep="\n", file=sys.stderr)
            causes = re.findall(r"(?m)^FAIL .*", output)[:8] or output.splitlines()[-2:] + errors[-6:]
        summary.add("failed" if has_failed else "passed", self.name, f"{detail} ({time.monotonic() - self.started:.0f} s)", causes)


def install(names: list[str], summary: Summary) -> dict[str, list[Program]]:
    """Returns the programs of the clients that can run."""
    installed = {}
    for name in names:
        try:
            installed[name] = (systems if name in systems.DEFINITIONS else clients).programs(name)
        except Unavailable as error:
            summary.add("failed", name, str(error))
        except subprocess.CalledProcessError as error:
            summary.add("failed", name, "could not be installed", [str(error), *(error.output or "").splitlines()[-6:]])
    return installed


def run_all(installed: dict[str, list[Program]], bootstrap: str, work_dir: Path, summary: Summary) -> None:
    queue = list(installed.items())
    running: list[Job] = []
    try:
        while queue or running:
            while queue and len(running) < JOBS:
                running.append(Job(*queue.pop(0), bootstrap, work_dir))
            # Each job has its own deadline.
            for job in wait_until("a client finishes", lambda: [job for job in running if job.poll()], math.inf):
                running.remove(job)
                job.report(summary)
    finally:
        # Clients stop before the broker does, or they would wait for it.
        for job in running:
            job.cancel()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    target = parser.add_mutually_exclusive_group()
    target.add_argument("--bootstrap", metavar="HOST:PORT", help="use a running broker instead of starting LEAT_BIN or the release build")
    target.add_argument("--secure", action="store_true", help=f"use TLS, SASL and minimal ACLs; clients: {' '.join(clients.SECURE)}")
    target.add_argument("--cluster", action="store_true", help="start three brokers, and give each topic three replicas")
    parser.add_argument("--kill-every", type=int, metavar="SECONDS", help="with --cluster: kill and restart the brokers in turn")
    parser.add_argument("--data", type=Path, metavar="DIR", help="keep the data directory of the broker or cluster here")
    parser.add_argument("--install", action="store_true", help="only install the clients")
    parser.add_argument("--members", action="store_true", help="only print NAME=COMMAND for a group member of each client")
    names = f"any of: {' '.join(clients.DEFAULT)}; or a system, which runs only if named: {' '.join(systems.DEFINITIONS)}"
    parser.add_argument("clients", nargs="*", metavar="CLIENT", help=names)
    args = parser.parse_intermixed_args()
    known = clients.MEMBERS if args.members else [*clients.DEFAULT, *systems.DEFINITIONS]
    if unknown := [name for name in args.clients if name not in known]:
        parser.error(f"unknown clients: {' '.join(unknown)}")
    if args.kill_every and not args.cluster:
        parser.error("--kill-every requires --cluster")
    excluded = clients.NOT_IDEMPOTENT if args.kill_every else ()
    if named := [name for name in args.clients if name in excluded]:
        parser.error(f"--kill-every requires an idempotent producer, which these lack: {' '.join(named)}")
    default = clients.MEMBERS if args.members else clients.SECURE if args.secure else clients.DEFAULT
    args.clients = args.clients or [name for name in default if name not in excluded]
    return args


def main() -> int:
    args, summary = parse_arguments(), Summary()
    if args.members:
        print(*map(clients.member_argument, args.clients), sep="\n")
        return 0
    if args.install:
        install(args.clients, summary)
        print(*summary.lines, *summary.failures, sep="\n")
        return int(summary.counts["failed"] > 0)

    with ExitStack() as cleanup:
        work_dir = Path(cleanup.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        data_dir = (args.data or work_dir / "data").absolute()
        bootstrap, servers, killer = args.bootstrap, {}, None
        if args.cluster:
            # With long timeouts, an election could outlast the time between two kills.
            cluster = cleanup.enter_context(Cluster(data_dir, settings=brokers.SETTINGS, default_timeouts=bool(args.kill_every)))
            bootstrap, servers = cluster.bootstrap, cluster.servers
            os.environ["COMPAT_REPLICAS"] = "3"
        elif not bootstrap:
            broker = cleanup.enter_context(brokers.start_broker(data_dir, work_dir, args.secure))
            bootstrap, servers = broker.bootstrap, {1: broker}
        if args.secure:
            os.environ.update(brokers.add_users(data_dir, work_dir))
        print(f"broker at {bootstrap}", flush=True)

        installed = install(args.clients, summary)
        if args.kill_every:
            os.environ["COMPAT_KILLS"] = "yes"
            killer = brokers.BrokerKiller(cluster, args.kill_every)
            killer.start()
            cleanup.callback(killer.stop)
        run_all(installed, bootstrap, work_dir, summary)

        if killer:
            killer.stop()
            summary.lines.append(f"brokers were killed and restarted {killer.restarts} times")
            if killer.error:
                summary.add("failed", "a broker", f"did not restart:\n{killer.error}")
        for node, server in servers.items():
            if server.process.poll() is not None:
                summary.add("failed", f"broker {node}", f"exited:\n{server.output()[-3000:]}")
            server.stop(timeout_s=10)

    print("\n== summary", *summary.lines, *summary.failures, sep="\n")
    print("{passed} passed, {failed} failed".format_map(summary.counts))
    return int(summary.counts["failed"] > 0)
