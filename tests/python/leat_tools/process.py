"""Server processes: starting and stopping them, and reading their resource usage."""

import os
import resource
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

HZ = os.sysconf("SC_CLK_TCK")


def pinned(command: Sequence[object], cpu: str | None) -> list[str]:
    return [*(["taskset", "-c", cpu] if cpu else []), *map(str, command)]


def raise_file_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def broker_environment() -> dict[str, str]:
    """A broker reads every `LEAT_` variable as a configuration key, and rejects unknown keys."""
    return {name: value for name, value in os.environ.items() if not name.startswith("LEAT_")}


class Usage:
    """CPU seconds and memory of a process, from /proc."""

    def __init__(self, pid: int) -> None:
        stat = Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].split()
        self.user, self.system = int(stat[11]) / HZ, int(stat[12]) / HZ
        status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines() if ":" in line)
        # `user` and `system` count clock ticks. The process's CPU clock counts nanoseconds; this is
        # the id that clock_getcpuclockid(3) returns for it.
        self.cpu = time.clock_gettime(~pid << 3 | 2)
        self.rss_mib, self.anonymous_mib, self.peak_mib = (int(status[key].split()[0]) / 1024 for key in ("VmRSS", "RssAnon", "VmHWM"))


class Server:
    """A broker process, Leat or Apache Kafka, whose output is appended to a log file.

    Benchmarks set `own_session`, so that the scheduler does not group the broker with its clients."""

    def __init__(
        self, command: Sequence[object], log: Path, cpu: str | None = None, own_session: bool = False, env: Mapping[str, str] | None = None
    ) -> None:
        self.log = log
        log.parent.mkdir(parents=True, exist_ok=True)
        with open(log, "ab") as output:
            self._log_start = output.tell()
            self.started = time.monotonic()
            # The child inherits the limit. A `preexec_fn` can crash it if this process has threads.
            raise_file_limit()
            self.process = subprocess.Popen(
                pinned(command, cpu), stdin=subprocess.DEVNULL, stdout=output, stderr=output, env={**broker_environment(), **(env or {})},
                start_new_session=own_session)
        self.pid = self.process.pid

    def output(self) -> str:
        """What this process has logged so far."""
        with open(self.log, "rb") as log:
            log.seek(self._log_start)
            return log.read().decode(errors="replace")

    def check(self) -> None:
        """Raises if the process has exited."""
        if self.process.poll() is not None:
            raise RuntimeError(f"the broker exited with status {self.process.returncode}:\n{self.output()[-3000:]}")

    def usage(self) -> Usage:
        return Usage(self.pid)

    def has_deleted_segments(self) -> bool:
        """Whether deleted segments are still open. Leat frees their space gradually."""
        for descriptor in Path(f"/proc/{self.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                if descriptor.readlink().name.endswith(".log (deleted)"):
                    return True
        return False

    def stop(self, kill: bool = False, timeout_s: float = 120) -> int:
        """Sends SIGTERM or SIGKILL, and SIGKILL after the timeout. Returns the exit status."""
        self.process.send_signal(signal.SIGKILL if kill else signal.SIGTERM)
        try:
            return self.process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.process.wait()
