"""The `leat` binary: its commands, and the class through which every subcommand starts its brokers."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Self

from .cache import Unavailable
from .process import Server, broker_environment
from .wait import wait_until
from .workspace import leat_binary

ANY_PORT = "127.0.0.1:0"
COMMAND_TIMEOUT_S = 900


class CommandError(RuntimeError):
    """A `leat` command has failed."""


def set_flags(settings: Mapping[str, object]) -> list[str]:
    return [word for key, value in settings.items() for word in ("--set", f"{key}={value}")]


def require_binary(binary: Path | None = None) -> Path:
    binary = binary or leat_binary()
    if not os.access(binary, os.X_OK):
        raise Unavailable(f"{binary} does not exist: build it, or set LEAT_BIN")
    return binary


def run_leat(*words: object, text: str = "", binary: Path | None = None) -> subprocess.CompletedProcess[str]:
    """Runs a command with `text` as its input."""
    argv = [str(word) for word in (require_binary(binary), *words)]
    result = subprocess.run(argv, input=text, env=broker_environment(), capture_output=True, encoding="utf-8", timeout=COMMAND_TIMEOUT_S)
    if result.returncode != 0:
        raise CommandError(f"leat {' '.join(argv[1:])}: {result.stderr.strip()}")
    return result


class Leat(Server):
    """Starts a broker and returns at once; `wait_ready` blocks until it accepts clients. A `with` block
    waits too, and kills it at the end. The log defaults to `DATA_DIR.log`. An empty `http` disables HTTP."""

    def __init__(
        self, data_dir: Path, *, listen: str = ANY_PORT, http: str = "", settings: Mapping[str, object] | None = None,
        flags: Sequence[object] = (), binary: Path | None = None, log: Path | None = None, log_level: str | None = None,
        cpu: str | None = None, own_session: bool = False,
    ) -> None:
        self.binary, self.data_dir, self.bootstrap, self.http = require_binary(binary), data_dir, listen, http
        command = [self.binary, "broker", "--data-dir", data_dir, "--listen", listen, "--http-listen", http, *flags]
        log = log or data_dir.with_name(f"{data_dir.name}.log")
        super().__init__([*command, *set_flags(settings or {})], log, cpu, own_session, {"LEAT_LOG": log_level} if log_level else None)

    def __enter__(self) -> Self:
        return self.wait_ready()

    def __exit__(self, *_: object) -> None:
        self.stop(kill=True)

    def wait_ready(self) -> Self:
        """Waits until the broker prints its addresses, and stores them. Kills it on failure."""
        try:
            addresses = wait_until(lambda: f"the broker starts:\n{self.output()[-3000:]}", self._addresses, interval_s=0.002)
        except BaseException:
            self.stop(kill=True)
            raise
        self.bootstrap, self.http = addresses["bootstrap"], addresses.get("http", "")
        return self

    def command(self, *words: object, text: str = "") -> str:
        """Runs a command against this broker, and returns its output."""
        return run_leat(*words, "-b", self.bootstrap, text=text, binary=self.binary).stdout

    def get(self, path: str) -> str:
        """Returns the body of an HTTP response. Raises `OSError` unless its status is 200."""
        with closing(HTTPConnection(self.http, timeout=60)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read().decode()
        if response.status != 200:
            raise OSError(f"{path} responds with {response.status}: {body}")
        return body

    def _addresses(self) -> dict[str, str] | None:
        self.check()
        addresses = dict(re.findall(r"^(bootstrap|http)=(\S+)\n", self.output(), re.MULTILINE))
        return addresses if "bootstrap" in addresses and (not self.http or "http" in addresses) else None
