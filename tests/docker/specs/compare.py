"""Creates generated services in two daemons, and compares what each returns, field by field.

    python3 compare.py OUR_SOCKET DOCKERS_SOCKET COUNT

Both daemons must be single-node swarms with the image `web`. It fails on a difference that allowed.txt does not explain.
"""

import collections
import concurrent.futures
import fnmatch
import http.client
import json
import pathlib
import re
import socket
import sys
import threading
import time
import urllib.parse

import generate

BATCH = 20
MAX_KINDS = 10
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)")
ADDRESS = re.compile(r"\b(10\.(?!1\.2\.)|172\.)[\d.]+(/\d+)?")
IDENTIFIER = re.compile(r"(?<![0-9a-z])([0-9a-f]{64}|[0-9a-z]{25}|[0-9a-f]{12})(?![0-9a-z])")
# Each daemon chooses these numbers, so only their presence is compared.
COUNTERS = ("Index", "PID", "Pid", "time", "timeNano", "IPPrefixLen", "listed.Created")


class Daemon:
    def __init__(self, path):
        self.path, self.events = path, []
        # Docker keeps only its last 256 events.
        stream = self.send("GET", "/events")
        threading.Thread(target=lambda: [self.events.append(json.loads(line)) for line in stream], daemon=True).start()
        value = {"Name": "value", "Data": "eA=="}
        self.objects = {
            "Network": self.call("POST", "/networks/create", {"Name": "shared", "Driver": "overlay"})["Id"],
            "Secret": self.call("POST", "/secrets/create", value)["ID"],
            "Config": self.call("POST", "/configs/create", value)["ID"],
        }

    def send(self, method, path, body=None):
        connection = http.client.HTTPConnection("docker")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(300)
        connection.sock.connect(self.path)
        connection.request(method, f"/v1.41{path}", body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status >= 400:
            raise RuntimeError(f"{self.path}: {method} {path}: {response.read()} {json.dumps(body)}")
        return response

    def call(self, method, path, body=None):
        with self.send(method, path, body) as response:
            return json.loads(response.read() or "null")

    def listing(self, path, **filters):
        return self.call("GET", f"{path}filters={urllib.parse.quote(json.dumps(filters))}")

    def observe(self, seeds):
        """Runs a batch of services, and returns everything that can be read about each."""
        self.events.clear()
        names = [self.create(seed) for seed in seeds]
        seen = [self.read(name) for name in names]
        for name in names:
            self.call("DELETE", f"/services/{name}")
        wait_for("the containers are gone", lambda: not self.call("GET", "/containers/json?all=1"))
        for each in seen:
            wait_for("the last events arrive", lambda each=each: {"container destroy", "service remove"} <= events_of(each, self.events).keys())
            each["events"] = events_of(each, self.events)
        return seen

    def create(self, seed):
        spec = generate.spec(seed, self.objects)
        self.call("POST", "/services/create", spec)
        return spec["Name"]

    def read(self, name):
        def running():
            return [task for task in self.listing("/tasks?", service=[name]) if task["Status"]["State"] == "running"]

        task = wait_for(f"{name} runs in {self.path}", running, lambda: self.listing("/tasks?", service=[name]))[0]
        container = task["Status"]["ContainerStatus"]["ContainerID"]
        return {
            "service": self.call("GET", f"/services/{name}"),
            "task": task,
            "container": self.call("GET", f"/containers/{container}/json"),
            "listed": self.listing("/containers/json?", id=[container])[0],
        }


def wait_for(what, check, explain=lambda: ""):
    deadline = time.monotonic() + 120
    while not (found := check()):
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out waiting until {what}: {explain()}")
        time.sleep(0.1)
    return found


def events_of(seen, events):
    """Returns the first event of each kind of a service and of its container. How often a probe runs is a matter of time."""
    actors, found = (seen["service"]["ID"], seen["container"]["Id"]), {}
    for event in list(events):
        if event["Actor"]["ID"] in actors:
            found.setdefault(f"{event['Type']} {event['Action'].split(':')[0]}", event)
    return found


def order(item):
    if not isinstance(item, dict):
        return item
    return [str(item.get(key, "")) for key in ("Destination", "Type", "PrivatePort")] if item.get("IP") != "::" else ["~"]


def flatten(value, path, fields):
    if isinstance(value, dict) and value:
        for key, item in value.items():
            flatten(item, f"{path}.{key}", fields)
    elif isinstance(value, list) and value:
        # Docker returns these lists in no particular order.
        if path.endswith((".Env", "container.Mounts", "listed.Mounts", ".Aliases", ".Ports")):
            value = sorted(value, key=order)
        for index, item in enumerate(value[:1] if path.endswith("Health.Log") else value):
            flatten(item, f"{path}.{index}", fields)
    elif path == "listed.Status":
        fields[path] = re.sub(r"^Up [^(]+", "Up ", value)
    elif isinstance(value, str):
        fields[path] = ADDRESS.sub("ADDRESS", IDENTIFIER.sub("ID", value if value.startswith("0001-") else TIME.sub("TIME", value)))
    else:
        fields[path] = bool(value) if path.endswith(COUNTERS) else value
    return fields


def differences(ours, theirs):
    """Yields the paths at which two observations differ. In a spec, even a zero value differs from a missing field."""
    for part in theirs:
        one, other = flatten(ours[part], part, {}), flatten(theirs[part], part, {})
        for path in one.keys() | other.keys():
            values = [one.get(path), other.get(path)]
            if not path.startswith("service.Spec.") or path.endswith(".Labels"):
                values = [value or None for value in values]
            has_children = any(known.startswith(f"{path}.") for known in [*one, *other])
            if values[0] != values[1] and not has_children:
                sign = "-" if values[0] is None else "+" if values[1] is None else "~"
                yield sign + re.sub(r"\.\d+(/\w+)?(?=\.|$)", ".N", path), values


def allowed_kinds():
    """Returns the patterns of each allowed kind, by its reason."""
    blocks = (pathlib.Path(__file__).parent / "allowed.txt").read_text().strip().split("\n\n")[1:]
    lines = [block.splitlines() for block in blocks]
    return {block[0]: [pattern.strip() for line in block[1:] for pattern in line.split(",")] for block in lines}


def main():
    daemons, count, kinds = [Daemon(path) for path in sys.argv[1:3]], int(sys.argv[3]), allowed_kinds()
    counts, examples = collections.Counter(), {}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for start in range(0, count, BATCH):
            seeds = range(start, min(start + BATCH, count))
            ours, theirs = (job.result() for job in [pool.submit(daemon.observe, seeds) for daemon in daemons])
            for seed, one, other in zip(seeds, ours, theirs, strict=True):
                found = {}
                for path, values in differences(one, other):
                    kind = next((reason for reason, paths in kinds.items() if any(fnmatch.fnmatch(path, it) for it in paths)), path)
                    found[kind] = f"seed {seed}: ours {values[0]!r:.90}, Docker's {values[1]!r:.90}"
                counts.update(found.keys())
                examples = found | examples
    for kind, number in sorted(counts.items()):
        print(f"{number} of {count}: {kind}" + ("" if kind in kinds else f" IS NOT ALLOWED; {examples[kind]}"))
    sys.exit(len(kinds) > MAX_KINDS or any(kind not in kinds for kind in counts))


main()
