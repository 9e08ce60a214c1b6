"""A MinIO server on loopback, with dummy keys and one bucket."""

import http.client
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from hashlib import sha256
from hmac import digest
from pathlib import Path
from urllib.parse import quote

from ..cache import require
from ..process import Server
from ..wait import wait_until

BUCKET, KEY, SECRET, REGION = "leat", "testkey", "testsecret", "us-east-1"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION, "AWS_EC2_METADATA_DISABLED": "true"}


def signed_headers(method: str, path: str, port: int, body: bytes = b"", service: str = "s3") -> dict[str, str]:
    """The headers of a request without a query, by AWS Signature Version 4."""
    now, body_hash = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), sha256(body).hexdigest()
    headers = {"host": f"127.0.0.1:{port}", "x-amz-content-sha256": body_hash, "x-amz-date": now}
    names, scope = ";".join(headers), f"{now[:8]}/{REGION}/{service}/aws4_request"
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    request = "\n".join([method, quote(path), "", lines, names, body_hash])
    key = f"AWS4{SECRET}".encode()
    for part in [*scope.split("/"), "\n".join(["AWS4-HMAC-SHA256", now, scope, sha256(request.encode()).hexdigest()])]:
        key = digest(key, part.encode(), "sha256")
    return {**headers, "authorization": f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"}


def create_bucket(server: Server, port: int) -> bool:
    server.check()
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    connection.request("PUT", f"/{BUCKET}", headers=signed_headers("PUT", f"/{BUCKET}", port))
    return connection.getresponse().status == 200


@contextmanager
def running(root: Path, port: int) -> Iterator[Path]:
    """Yields the bucket's directory, in which each object is a directory with the object's name."""
    require(minio="none; conda-forge has minio-server")
    environment = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
    command = ["minio", "server", root / "minio", "--address", f"127.0.0.1:{port}", "--certs-dir", root / "certs"]
    server = Server(command, root / "minio.log", env=environment, own_session=True)
    try:
        wait_until(lambda: f"MinIO creates the bucket:\n{server.output()[-2000:]}", lambda: create_bucket(server, port), retry_on=OSError)
        yield root / "minio" / BUCKET
    finally:
        server.stop(kill=True)
