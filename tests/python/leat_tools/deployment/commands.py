"""Running commands with a timeout."""

import subprocess
from collections.abc import Callable, Mapping

TIMEOUT_S = 120
# Options of `leat`. A former address of a broker drops all packets, so a client must give up on it early and retry.
CLIENT_TIMEOUTS = ("--timeout", "100", "-X", "request.timeout.ms=5000", "-X", "socket.connection.setup.timeout.ms=3000")


class Failed(Exception):
    """A command has failed. The message has its output."""


def run(*command: object, env: Mapping[str, str] | None = None, stdin: str = "") -> str:
    """Returns the standard output."""
    argv = [str(word) for word in command]
    result = subprocess.run(argv, env=env, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S)
    if result.returncode != 0:
        raise Failed(f"{' '.join(argv[-12:])} exited with status {result.returncode}:\n{result.stdout[-3000:]}{result.stderr[-3000:]}")
    return result.stdout


def expect_failure(action: Callable[[], object], message: str) -> None:
    try:
        action()
    except Failed as error:
        output = str(error).partition("\n")[2]
        assert message in output, f"expected {message!r} from {error}"
    else:
        raise AssertionError(f"expected a failure with {message!r}")
