"""An HTTP proxy before a REST catalog. It interferes with commits, and adds what SeaweedFS lacks: a prefix,
OAuth 2, and the options of the store."""

import json
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from ..ports import free_port
from ..wait import TIMEOUT_S, wait_until

# A status and a body.
Response = tuple[int, bytes]
# Gets the function that forwards a commit. Without a response, the connection is closed.
Interceptor = Callable[[Callable[[], Response]], Response | None]


def error(status: int, kind: str) -> Response:
    return status, json.dumps({"error": {"message": kind, "type": kind, "code": status}}).encode()


@dataclass
class Authority:
    """`tokens` has all that it has issued, and `valid` those that it accepts."""

    client_id: str
    client_secret: str
    lifetime_s: int = 3600
    tokens: list[str] = field(default_factory=list)
    valid: set[str] = field(default_factory=set)
    scopes: set[str] = field(default_factory=set)

    def issue(self, body: bytes) -> Response:
        form = dict(parse_qsl(body.decode()))
        if [form.get(key) for key in ("grant_type", "client_id", "client_secret")] != ["client_credentials", self.client_id, self.client_secret]:
            return 401, b'{"error": "invalid_client"}'
        self.scopes.add(form.get("scope", ""))
        self.tokens.append(token := f"token-5be1c7-{len(self.tokens)}")
        self.valid.add(token)
        return 200, json.dumps({"access_token": token, "token_type": "bearer", "expires_in": self.lifetime_s}).encode()


class HeldCommit:
    """An interceptor that holds a commit back, before the catalog has seen it or after that."""

    def __init__(self, is_applied: bool = False) -> None:
        self._is_applied, self._arrived, self._released = is_applied, threading.Event(), threading.Event()
        self._response: Response | None = None

    def __call__(self, forward: Callable[[], Response]) -> Response:
        applied = forward() if self._is_applied else None
        self._arrived.set()
        self._released.wait()
        self._response = applied or forward()
        return self._response

    def wait(self) -> None:
        wait_until("a commit arrives", self._arrived.is_set)

    def release(self) -> int:
        """Returns the catalog's status."""
        self._released.set()
        return wait_until("the catalog responds", lambda: self._response)[0]


class CatalogProxy:
    """`requests` has the method, target and status of each request, and `updates` the changes of all commits."""

    def __init__(self, target_port: int) -> None:
        self.port, self.target_port = free_port(), target_port
        self.prefix = ""
        self.authority: Authority | None = None
        self.table_config: dict[str, str] = {}
        self.requests: list[tuple[str, str, int | None]] = []
        self.updates: list[dict[str, Any]] = []
        self._interceptors: dict[str, Interceptor] = {}
        self._compactions: dict[str, HeldCommit] = {}
        self._server = ThreadingHTTPServer(("127.0.0.1", self.port), partial(_Handler, self))
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def intercept(self, table: str, interceptor: Interceptor) -> None:
        """Applies to the next commit that adds rows to the table."""
        self._interceptors[table] = interceptor

    def hold(self, table: str, is_applied: bool = False) -> HeldCommit:
        self.intercept(table, held := HeldCommit(is_applied))
        return held

    def hold_compaction(self, table: str) -> HeldCommit:
        self._compactions[table] = HeldCommit()
        return self._compactions[table]

    def respond(self, method: str, target: str, authorization: str, body: bytes) -> Response | None:
        path = urlsplit(target).path
        if self.authority and path.endswith("/oauth/tokens"):
            return self.authority.issue(body)
        if self.authority and authorization not in {f"Bearer {token}" for token in list(self.authority.valid)}:
            return error(401, "NotAuthorizedException")
        if path == "/v1/config":
            return 200, json.dumps({"defaults": {}, "overrides": {"prefix": self.prefix} if self.prefix else {}}).encode()
        root = f"/v1/{self.prefix}/" if self.prefix else "/v1/"
        if not target.startswith(root):
            return error(400, "BadRequestException")
        forward = partial(self._forward, method, f"/v1/{target.removeprefix(root)}", body)
        updates = json.loads(body or "{}").get("updates", [])
        self.updates += updates
        interceptor = self._interceptors.pop(path.rsplit("/", 1)[1], None) if _adds_rows(updates) else None
        if any(update.get("snapshot", {}).get("summary", {}).get("operation") == "replace" for update in updates):
            interceptor = self._compactions.pop(path.rsplit("/", 1)[1], None)
        return interceptor(forward) if interceptor else forward()

    def _forward(self, method: str, target: str, body: bytes) -> Response:
        with closing(HTTPConnection("127.0.0.1", self.target_port, timeout=TIMEOUT_S)) as http:
            http.request(method, target, body, {"Content-Type": "application/json"})
            response = http.getresponse()
            content = response.read()
        if self.table_config and b'"metadata-location"' in content:
            content = json.dumps(json.loads(content) | {"config": self.table_config}).encode()
        return response.status, content


def _adds_rows(updates: list[dict[str, Any]]) -> bool:
    summaries = [update["snapshot"]["summary"] for update in updates if "snapshot" in update]
    return any(summary["operation"] != "replace" and int(summary.get("added-records", 0)) for summary in summaries)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def __init__(self, proxy: CatalogProxy, *arguments: Any) -> None:
        self.proxy = proxy
        # A broker can be killed at any time.
        with suppress(ConnectionError):
            super().__init__(*arguments)

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        response = self.proxy.respond(self.command, self.path, self.headers.get("Authorization", ""), body)
        self.proxy.requests.append((self.command, self.path, response[0] if response else None))
        if not response:
            self.close_connection = True
            return
        self.send_response(response[0])
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(response[1])))
        self.end_headers()
        self.wfile.write(response[1])

    do_HEAD = do_POST = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass
