"""A site that stores an order for each request, and a worker. The file `release` has the number and the fault."""

import os
import signal
import socket
import sys
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2

RELEASE, FAULT = Path("release").read_text().split()


def store(release):
    """Inserts a row, which needs the column from this release's migration."""
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as database:
        database.cursor().execute(f"insert into orders (release, c{RELEASE}) values (%s, 1)", [release])
        database.commit()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if FAULT == "site-unhealthy":
            self.send_error(500)
            return
        if self.path == "/":
            store(RELEASE)
        body = f"container {socket.gethostname()}\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def site():
    if FAULT == "site-exits":
        sys.exit("the configuration is wrong")
    server = ThreadingHTTPServer(("", 81 if FAULT == "site-does-not-listen" else 80), Handler, bind_and_activate=False)
    server.daemon_threads, server.request_queue_size = False, 128
    server.server_bind()
    server.server_activate()
    signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
    with server:
        server.serve_forever(0.1)


def worker():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    for _ in range({"worker-exits": 0, "worker-exits-late": 2}.get(FAULT, 1_000_000)):
        store(0)
        time.sleep(1)
    sys.exit("the queue is unreachable")


{"site": site, "worker": worker}[sys.argv[1]]()
