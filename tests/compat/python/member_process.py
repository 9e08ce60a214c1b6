"""The controller's handle on a group member: a process that takes commands line by line, and the
events it has reported."""

import os
import shlex
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from sample import KILLS

# A killed member is noticed only when its session expires, which some clients default to 30 seconds
# or more.
WAIT = 100 if KILLS else 40


class CommandError(Exception):
    """The member responded with an error. `name` is its protocol name, or the client's own."""

    def __init__(self, words):
        super().__init__(" ".join(words))
        self.name = words[0]


class Member:
    def __init__(self, command, bootstrap, log):
        self.assigned = []  # its partitions, as of its last event
        self.changes = []  # its assignment and revocation events, in order
        self.records = []  # (partition, offset), in order of arrival
        self.errors = []  # errors that no command caused
        self.responses = []
        self.ended = False
        self.changed = threading.Condition()
        # A separate process group lets a kill include a client that runs as a child process.
        self.process = subprocess.Popen([*shlex.split(command), "--bootstrap", bootstrap], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, stderr=log, text=True, start_new_session=True)
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            with self.changed:
                self.take(*line.split())
                self.changed.notify_all()
        with self.changed:
            self.ended = True
            self.changed.notify_all()

    def take(self, kind, *words):
        """Handles one line of output."""
        if kind == "record":
            self.records.append((int(words[0]), int(words[1])))
        elif kind in ("assigned", "revoked"):
            numbers = [int(w) for w in words]
            self.assigned = numbers if kind == "assigned" else [p for p in self.assigned if p not in numbers]
            self.changes.append((kind, numbers))
        elif kind == "lost":
            self.errors.append(list(words))
        else:
            self.responses.append((kind, list(words)))

    def send_command(self, *command):
        """Sends a command, and returns the words of the response after the first."""
        try:
            self.process.stdin.write(" ".join(map(str, command)) + "\n")
            self.process.stdin.flush()
        except BrokenPipeError:
            pass  # the process has exited, which is handled below
        with self.changed:
            assert self.changed.wait_for(lambda: self.responses or self.ended, WAIT), f"no response to {command} in {WAIT} s"
            assert self.responses, f"it exited before responding to {command}"
            kind, words = self.responses.pop(0)
        if kind == "error":
            raise CommandError(words)
        return words

    def query_offsets(self, *command):
        """Sends a command, and parses the response as {partition: offset}."""
        return offsets_of(self.send_command(*command))

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Stops the process for the duration of the block."""
        os.killpg(self.process.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.killpg(self.process.pid, signal.SIGCONT)

    def kill(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def offsets_of(words):
    return {int(p): int(o) for p, o in (word.split(":") for word in words)}
