"""MinIO, and SeaweedFS with its REST catalog, from conda-forge. They listen only on loopback, and have dummy keys."""

import json
import os
import tempfile
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

from ..conda import install
from ..ports import free_port
from ..process import Server
from ..tiering import minio
from ..wait import TIMEOUT_S, wait_until

WAREHOUSE = "warehouse"


def start_minio(stack: ExitStack, port: int) -> None:
    os.environ["PATH"] = f"{install('minio-server', '2025.01.20.14.49.07')}{os.pathsep}{os.environ['PATH']}"
    stack.enter_context(minio.running(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-minio-"))), port))


class SeaweedFs:
    """A store with the table bucket `WAREHOUSE`. Its catalog needs no authentication."""

    def __init__(self, stack: ExitStack) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-seaweedfs-")))
        self.store_port, self.catalog_port = free_port(), free_port()
        flags = {
            "ip": "127.0.0.1", "ip.bind": "127.0.0.1", "master.telemetry": "false", "dir": directory, "volume.max": 100,
            "master.volumeSizeLimitMB": 256, "master.electionTimeout": "1s", "s3": "true", "s3.port": self.store_port,
            "s3.port.iceberg": self.catalog_port,
            **{f"{part}.port": free_port() for part in ("master", "volume", "filer")},
            **{f"{part}.port.grpc": free_port() for part in ("master", "volume", "filer", "s3")},
            **{f"{part}.localSocket": directory / f"{part}.sock" for part in ("filer", "s3")},
        }
        command = [install("seaweedfs", "4.18") / "weed", f"-logdir={directory}", "server", *(f"-{key}={value}" for key, value in flags.items())]
        for part in ("master", "volume", "filer", "s3"):
            # No flag moves these sockets.
            stack.callback(Path(f"/tmp/seaweedfs-{part}-grpc-{flags[f'{part}.port.grpc']}.sock").unlink, missing_ok=True)
        self.server = Server(command, directory / "output", own_session=True, env=minio.CREDENTIALS)
        stack.callback(self.server.stop, kill=True)
        wait_until(lambda: f"SeaweedFS creates the bucket:\n{self.server.output()[-2000:]}", self._create_bucket, retry_on=OSError)

    def _create_bucket(self) -> bool:
        self.server.check()
        body = json.dumps({"name": WAREHOUSE}).encode()
        with closing(HTTPConnection("127.0.0.1", self.store_port, timeout=TIMEOUT_S)) as http:
            http.request("PUT", "/buckets", body, minio.signed_headers("PUT", "/buckets", self.store_port, body, "s3tables"))
            response = http.getresponse()
            if response.status != 200:
                raise OSError(f"{response.status}: {response.read().decode()}")
        return True
