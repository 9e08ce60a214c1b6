"""A stand-in for a container of packaging/Dockerfile: the binary under test and the C library in an otherwise empty,
read-only root, with the image's entry point and environment, and its own network, host name and process ids."""

import json
import os
import re
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from ..wait import wait_until
from ..workspace import ROOT, leat_binary
from .commands import run
from .network import Network

# The user of distroless images with the tag `nonroot`.
IMAGE_USER = 65532
START = 'echo "$1" > /proc/sys/kernel/hostname && mount --all --fstab "$2" && shift 2 && exec setpriv --no-new-privs chroot "$@"'


def instruction(name: str) -> str:
    """The arguments of the Dockerfile's last instruction of this name."""
    dockerfile = (ROOT / "packaging/Dockerfile").read_text().replace("\\\n", " ")
    return re.findall(rf"^{name} (.*)$", dockerfile, re.MULTILINE)[-1]


@dataclass(frozen=True)
class Mount:
    source: Path
    target: str
    is_read_only: bool = False


class Container:
    """Output is appended to `DIRECTORY/HOSTNAME.log`. `groups` starts with the primary group."""

    def __init__(
        self, directory: Path, network: Network, hostname: str, *, env: Mapping[str, str] | None = None, mounts: Sequence[Mount] = (),
        user: int = IMAGE_USER, groups: Sequence[int] = (IMAGE_USER,), fqdn: str = "", resolver: str = "",
    ) -> None:
        self.hostname, self.address, self.log = hostname, network.attach(), directory / f"{hostname}.log"
        self._network = network
        image_env = dict(word.split("=", 1) for word in shlex.split(instruction("ENV")))
        # The cluster's health must not depend on the free space of the machine that runs the test.
        self.env = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LEAT_DISK_LOW_PERCENT": "0", **image_env, **(env or {})}

        private = Path(tempfile.mkdtemp(dir=directory))
        image, root, fstab = private / "image", private / "root", private / "fstab"
        for path in (root, image / "proc", image / "etc"):
            path.mkdir(parents=True)
        (image / "etc/hosts").write_text(f"127.0.0.1 localhost\n{self.address} {fqdn} {hostname}\n")
        (image / "etc/resolv.conf").write_text(f"nameserver {network.gateway}\n{resolver}")
        libraries = [Mount(Path(path).resolve(), path, True) for path in ("/lib", "/lib64") if Path(path).exists()]
        devices = [Mount(Path(path), path) for path in ("/dev/null", "/dev/urandom")]
        lines = [f"{image} {root} none bind,ro", f"proc {root}/proc proc defaults"]
        for mount in (*libraries, *devices, Mount(leat_binary(), "/usr/bin/leat", True), *mounts):
            target = image / mount.target.lstrip("/")
            (target if mount.source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            target.touch()
            lines.append(f"{mount.source} {root}{mount.target} none bind,{'ro' if mount.is_read_only else 'rw'}")
        fstab.write_text("\n".join(lines) + "\n")
        self.prefix = [
            "nsenter", f"--net=/run/netns/{self.address}", "unshare", "--uts", "--mount", "--pid", "--fork", "sh", "-c", START, "-",
            hostname, str(fstab), f"--userspec={user}:{groups[0]}", f"--groups={','.join(map(str, groups))}", str(root),
        ]

    def start(self, args: Sequence[str] | None = None) -> None:
        """Runs the image's entry point as process 1."""
        command = [*json.loads(instruction("ENTRYPOINT")), *(args or json.loads(instruction("CMD")))]
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([*self.prefix, *command], env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def execute(self, *command: object) -> str:
        """Like `docker exec`."""
        return run(*self.prefix, *command, env=self.env)

    def check(self) -> None:
        assert self.process.poll() is None, f"{self.hostname} exited with status {self.process.returncode}"

    def stop(self, grace_s: float) -> None:
        """Requires a clean exit within the grace period."""
        self._signal(signal.SIGTERM)
        status = self.process.wait(grace_s)
        assert status == 0, f"{self.hostname} exited with status {status} after SIGTERM"
        self._network.detach(self.address)

    def crash(self) -> None:
        """Like the failure of its machine: peers receive nothing."""
        self._network.detach(self.address)
        self._signal(signal.SIGKILL)
        self.process.wait()

    def _signal(self, number: int) -> None:
        self.check()
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        wait_until(f"{self.hostname} has a process", children.read_text)
        os.kill(int(children.read_text()), number)
