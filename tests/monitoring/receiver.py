"""Receives webhooks and heartbeats, and prints one line for each. Signatures are checked with the
reference library of Standard Webhooks. Requests to /hang get no response after the first."""

import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from standardwebhooks import Webhook

WEBHOOK = Webhook(sys.argv[1])
HANG = threading.Lock()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.accept("heartbeat")

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        if self.path == "/hang":
            HANG.acquire()
            self.accept("hang")
        else:
            self.accept(WEBHOOK.verify(body, dict(self.headers))["title"])

    def accept(self, line):
        with open(sys.argv[2], "a") as log:
            print(line, file=log)
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
