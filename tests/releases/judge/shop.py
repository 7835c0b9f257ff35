"""A Compose project with one of the sites, and its visitors."""

import http.client
import itertools
import json
import shutil
import threading
import time
from pathlib import Path

from lab import checked

SITES = Path(__file__).parent / "sites"
VISIT = [("GET", "/"), ("GET", "/cart"), ("POST", "/pay")]
HEALTH_CHECK = {"test": ["CMD", "busybox", "wget", "-qO-", "http://127.0.0.1:8000/up"], "interval": "10s", "start_period": "2m"}


class Shop:
    def __init__(self, lab, name, server):
        self.lab, self.name, self.server = lab, name, server
        self.directory = lab.directory / "projects" / name
        self.web = {"build": ".", "image": name, "x-route": f"http://{name}.test,port=8000", "deploy": {"replicas": 2}}
        self.file = {"services": {"web": self.web}, "volumes": {}}

    def add_uploads(self):
        self.file["volumes"]["uploads"] = {}
        self.web["volumes"] = ["uploads:/uploads"]

    def write(self, version):
        """Restores the site's own files, with a version that each page returns."""
        shutil.copytree(SITES / self.server, self.directory, dirs_exist_ok=True)
        (self.directory / "version").write_text(version)

    def edit(self, name, old, new):
        path = self.directory / name
        text = path.read_text()
        assert old in text, f"{name} does not contain {old}"
        path.write_text(text.replace(old, new, 1))

    def cluster(self, *words):
        return self.lab.cluster(*words, directory=self.directory)

    def deploy(self):
        (self.directory / "compose.yaml").write_text(json.dumps(self.file))
        return self.cluster("deploy", "--yes", "--timeout", "10m")

    def releases(self):
        """Returns the history, the oldest release first."""
        return self.lab.list("history", "-p", self.name)[::-1]

    def remove(self):
        checked(self.cluster("down", "--volumes", "--yes"))

    def request(self, method, path):
        """Returns the status and the body, or the name of an error. The thread must be in the client's network."""
        connection = http.client.HTTPConnection(self.lab.addresses[self.lab.managers[0]], timeout=10)
        try:
            connection.request(method, path, headers={"Host": f"{self.name}.test"})
            response = connection.getresponse()
            return response.status, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            return type(error).__name__, ""
        finally:
            connection.close()

    def serves(self, version):
        return all(self.request(*request) == (200, version) for request in VISIT * 3)


class Visitors(threading.Thread):
    """Requests the pages of a shop in turn at a fixed rate, which a slow response does not lower."""

    def __init__(self, shop, pause):
        super().__init__(daemon=True)
        self.shop, self.pause, self.has_ended = shop, pause, threading.Event()
        self.sent, self.failures, self.causes = 0, [], []

    def run(self):
        threads = []
        for request in itertools.cycle(VISIT):
            if self.has_ended.wait(self.pause):
                break
            threads.append(threading.Thread(target=self.send, args=request))
            threads[-1].start()
        for thread in threads:
            thread.join()
        self.sent = len(threads)

    def send(self, method, path):
        sent = time.monotonic()
        status, _ = self.shop.request(method, path)
        if status != 200:
            self.failures.append(sent)
            self.causes.append(str(status))

    def finish(self):
        """Stops, and returns the seconds from the first failed request to the last."""
        self.has_ended.set()
        self.join()
        return max(self.failures, default=0) - min(self.failures, default=0)
