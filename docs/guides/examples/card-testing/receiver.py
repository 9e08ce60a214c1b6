"""Prints the alerts that the broker posts."""

from http.server import BaseHTTPRequestHandler, HTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        print(self.rfile.read(int(self.headers["content-length"])).decode(), flush=True)
        self.send_response_only(204)
        self.end_headers()


HTTPServer(("127.0.0.1", 8099), Handler).serve_forever()
