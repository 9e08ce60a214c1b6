"""A program's directory for state and logs, and its child processes, which never outlive it."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from checks import Checks

# Other systems take minutes to start.
WAIT = 420


class Stage:
    def __init__(self, checks: Checks) -> None:
        self.checks = checks
        self.directory = Path(tempfile.mkdtemp(prefix=f"{checks.topic}-"))
        self.processes: dict[subprocess.Popen[bytes], signal.Signals] = {}  # with the signal that stops each gracefully
        # Makes JVMs start fast, and keeps the files that a killed one leaves in this directory.
        os.environ["JAVA_TOOL_OPTIONS"] = " ".join([
            os.environ.get("JAVA_TOOL_OPTIONS", ""), "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", f"-Djava.io.tmpdir={self.directory}"])
        # The runner terminates a program that times out.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        for process in list(reversed(self.processes)):
            self.end(process)
        if kind or self.checks.failed:
            print(f"logs and state are in {self.directory}", flush=True)
        else:
            shutil.rmtree(self.directory)

    def start(self, name: str, *command: str | Path, user: str | None = None, ends_by: signal.Signals = signal.SIGTERM,
              **environment: str) -> subprocess.Popen[bytes]:
        """Starts a process, and appends its output to `NAME.log`."""
        with open(self.directory / f"{name}.log", "ab") as log:
            process = subprocess.Popen(command, env={**os.environ, **environment}, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                       start_new_session=True, user=user)
        self.processes[process] = ends_by
        return process

    def kill(self, process: subprocess.Popen[bytes]) -> None:
        """Sends SIGKILL to a process and its children."""
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait(WAIT)
        self.processes.pop(process, None)

    def end(self, process: subprocess.Popen[bytes]) -> None:
        """Gives the processes ten seconds to stop gracefully."""
        with suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, self.processes[process])
            process.wait(10)
        self.kill(process)
