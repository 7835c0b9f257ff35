"""A cluster of hosts from `deploy/lab`, and a client that controls it with a token."""

import ctypes
import json
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

BINARY = os.environ["CLUSTER_BIN"]
CLIENT = "client"
CLONE_NEWNET = 0x40000000


def run(*command):
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def checked(result):
    if result.returncode != 0:
        raise RuntimeError(f"{result.args} exited with {result.returncode}: {result.stdout}{result.stderr}")
    return result.stdout


def until(what, check, seconds=120):
    """Returns the first true result of `check`."""
    deadline = time.monotonic() + seconds
    while not (result := check()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s until {what}")
        time.sleep(1)
    return result


class Lab:
    def __init__(self, managers, workers):
        self.managers, self.workers = managers, workers
        self.directory = Path(tempfile.mkdtemp(prefix="cluster-judge.", dir="/var/tmp"))
        self.addresses, self.access = {}, []

    def __enter__(self):
        try:
            self.form()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.script("down")
        for host in self.workers:
            run("umount", "--lazy", self.disk(host))
        shutil.rmtree(self.directory)

    def form(self):
        first, hosts = self.managers[0], self.managers + self.workers
        for host in self.workers:
            self.disk(host).mkdir(parents=True)
            checked(run("mount", "-t", "tmpfs", "-o", "size=8g", "tmpfs", self.disk(host)))
        checked(self.script("up", *hosts, CLIENT))
        for host in hosts:
            self.addresses[host] = checked(self.script("address", host)).strip()
            self.start_daemon(host)
        checked(self.on(first, "init"))
        for host in hosts[1:]:
            token = checked(self.on(first, "join-token", "manager" if host in self.managers else "worker", "-q")).strip()
            checked(self.on(host, "join", "--token", token, f"{self.addresses[first]}:4740"))
        checked(self.on(first, "image", "import", os.environ["SITES_IMAGE"]))
        checked(self.on(first, "update", "--keep-releases", "100"))
        token = checked(self.on(first, "token", "create", "--role", "operator", "tests")).strip()
        managers = ",".join(f"{self.addresses[host]}:4740" for host in self.managers)
        self.access = [f"CLUSTER_HOST={managers}", f"CLUSTER_TOKEN={token}"]
        # Each host unpacks the large layer before any time is measured.
        checked(self.cluster("service", "create", "--name", "warm", "--mode", "global-job", "sites-base", "true"))
        checked(self.cluster("service", "rm", "warm"))

    def script(self, verb, *words):
        return run("deploy/lab", verb, self.directory, *words)

    def disk(self, host):
        return self.directory / host / "disk"

    def on(self, host, *words):
        return self.script("exec", host, BINARY, *words)

    def cluster(self, *words, directory="/"):
        return self.script("exec", CLIENT, "env", "--chdir", directory, *self.access, BINARY, *words)

    def list(self, *words):
        """Returns the objects that a command lists, or none if it fails."""
        return [json.loads(line) for line in self.cluster(*words, "--format", "json").stdout.splitlines()]

    def start_daemon(self, host):
        script = f"{BINARY} daemon >>{self.directory}/{host}.log 2>&1 & echo $! >/run/daemon.pid"
        checked(self.script("exec", host, "sh", "-c", script))
        until(f"the daemon of {host} listens", lambda: self.on(host, "status").stdout)

    def enter_client_network(self):
        """Moves the calling thread into the client's network namespace."""
        pid = (self.directory / CLIENT / "pid").read_text().strip()
        with open(f"/proc/{pid}/ns/net") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")
