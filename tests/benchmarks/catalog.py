"""The benchmark programs, and the figure that each row of docs/performance.md takes from their output."""

from figures import Figure, Json, Text

# The commands of each benchmark. One whose name ends in `-previous` runs with the last release as CLUSTER_BIN.
PROGRAMS = {
    "writes": "tests/scaling/writes",
    "dispatch": "tests/scaling/managers dispatch 100 1000; tests/scaling/managers dispatch",
    "router": 'tests/router/peers "$CLUSTER_BIN" 7 nginx',
    "idle": "tests/scaling/idle 30",
    "containers": "deploy/bench scale start lifecycle loss",
    "containers-previous": "deploy/bench thousand",
    "failover": "deploy/bench failover; tests/scaling/failover",
    "failover-previous": "deploy/bench failover; tests/scaling/failover",
    "deploys": "tests/releases/edit-to-live 5 50 files peers",
    "managers": "deploy/bench place commit network",
    "sleep": "tests/scaling/sleep 0",
    "overlay": "tests/overlay/benchmark",
    "images": "deploy/bench build exec",
    "backups": "tests/backups/benchmark 1 5",
    "logs": "tests/monitoring/log-search",
    "size": 'stat --format "%s bytes" "$CLUSTER_BIN"',
}

PREVIOUS = "Last release"


def deploy(case):
    return Json("deploys", "median_ms", bench=case, scale=1e-3)


def scaling(key, replicas=1000, program="containers"):
    return Json(program, key, bench="scale", replicas=replicas)


def dispatch(key, nodes, scale=1):
    return Json("dispatch", key, nodes=nodes, scale=scale)


def idle(label, role):
    ours, swarm = (Json("idle", key, bench=f"idle-{role}") for key in ["cpu_ms_per_minute", "swarm"])
    return Figure(f"CPU time per minute of {label}", "ms", ours, "Swarm", swarm)


def memory(label, role):
    ours, swarm = (Json("idle", key, bench=f"memory-{role}", scale=1e-6) for key in ["bytes", "swarm"])
    return Figure(f"Memory of {label}", "MB", ours, "Swarm", swarm)


def router(label, unit, row, **options):
    ours, nginx = (Text("router", rf"^\| {row} \| {cells} \|$") for cells in [r"(\S+) \| \S+", r"\S+ \| (\S+)"])
    return Figure(label, unit, ours, "nginx", nginx, **options)


def overlay(label, unit, pattern):
    return Figure(label, unit, Text("overlay", f"^encrypted {pattern}"), "wireguard-go", Text("overlay", f"^wireguard-go {pattern}"))


def build(label, case):
    ours, docker = (Json("images", "median_ms", bench=f"{builder}-{case}") for builder in ["ours", "docker"])
    return Figure(label, "ms", ours, "BuildKit", docker)


def access(label, unit, case, key="mb_per_second"):
    ours, docker = (Json("images", key, bench=f"{program}-{case}") for program in ["own", "docker"])
    return Figure(label, unit, ours, "Docker", docker)


def backup(label, step, unit="s", column=r"(\S+) "):
    ours, restic = (Text("backups", rf"^{step} {program} {column}") for program in ["cluster", "restic"])
    return Figure(label, unit, ours, "restic", restic)


def search(label, pattern):
    ours, peer = (Text("logs", rf"^{program} found \d+ lines for {pattern}.* in (\S+) s") for program in ["ours", "peer"])
    return Figure(label, "s", ours, "zstd and grep", peer)


def wake(label, state, occurrence=0):
    return Figure(label, "ms", Text("sleep", rf"^{state} +median (\S+) ms", occurrence=occurrence))


def failover(label, key, bench, **options):
    ours, previous = (Json(program, key, bench=bench) for program in ["failover", "failover-previous"])
    return Figure(label, "ms", ours, PREVIOUS, previous, **options)


FIGURES = [
    Figure("5 replicas of a built image", "s", deploy("edit-5-replicas"), "Swarm", deploy("swarm-5-replicas")),
    Figure("The same deploy, beside Compose", "s", deploy("edit-5-replicas"), "Compose", deploy("compose-5-replicas")),
    Figure("50 replicas", "s", deploy("edit-50-replicas"), "5 replicas", deploy("edit-5-replicas")),
    Figure("5 replicas that mount 10,000 files of 1 kB", "s", deploy("edit-among-10000-files"), "10 files", deploy("edit-among-10-files")),
    Figure("From 0 to 120 replicas on three hosts", "ms", scaling("started.median_ms", 120), "Swarm", Json("containers", "median_ms", bench="swarm-120-replicas")),
    Figure("From 0 to 1,000 replicas on five hosts", "containers/s", scaling("started.per_second"), PREVIOUS, scaling("started.per_second", program="containers-previous")),
    Figure("CPU time for each of those containers", "ms", scaling("started.machine_cpu_ms_each")),
    Figure("The kernel's part of that time", "ms", scaling("started.kernel_cpu_ms_each")),
    Figure("Stopping those 1,000 replicas", "containers/s", scaling("ended.per_second"), PREVIOUS, scaling("ended.per_second", program="containers-previous")),
    Figure("Starting and removing containers without a cluster, four at a time", "containers/s", Json("containers", "cluster.containers_per_second", bench="start"), "crun", Json("containers", "crun.containers_per_second", bench="start")),
    Figure("From a request to one running replica", "ms", Json("containers", "create_to_running.median_ms", bench="lifecycle")),
    Figure("Replacing a killed container, without a restart delay", "ms", Json("containers", "killed_to_replaced.median_ms", bench="lifecycle")),
    Figure("From disconnecting a host until its tasks run elsewhere", "ms", Json("containers", "cut_to_replaced.median_ms", bench="loss")),
    Figure("Starting 10,000 tasks on 1,000 agents", "tasks/s", dispatch("tasks_per_second", 1000), "1,000 on 100", dispatch("tasks_per_second", 100)),
    Figure("The network views that each of those agents receives", "kB", dispatch("view_bytes_per_node", 1000, 1e-3), "1,000 on 100", dispatch("view_bytes_per_node", 100, 1e-3)),
    Figure("The largest share of traffic of a replica, relative to the smallest", "times", dispatch("share_ratio", 1000)),
    Figure("Placing 100,000 tasks on 1,000 nodes", "tasks/s", Json("managers", "decisions_per_second", bench="place")),
    Figure("1,000 concurrent writers", "writes/s", Text("writes", r"^cluster: \S+ \S+ (\S+)"), "etcd", Text("writes", r"^etcd: \S+ \S+ (\S+)")),
    Figure("The latency of a single writer", "ms", Json("managers", "median_ms", bench="commit", connections=1)),
    # The time depends on whether the first election succeeds, so a median of five varies too much for a check.
    failover("From killing the leader's process to the next write", "longest_gap_ms", "failover", is_checked=False),
    failover("From disconnecting an idle leader to the next write", "ms", "leader-disconnected"),
    idle("the leader", "leader"),
    idle("another manager", "follower"),
    idle("a worker", "worker"),
    memory("the leader", "leader"),
    memory("another manager", "follower"),
    memory("a worker", "worker"),
    Figure("Size of the binary", "MB", Text("size", r"(\d+) bytes", scale=1e-6)),
    wake("nginx, awake", "awake"),
    wake("nginx, frozen", "frozen"),
    wake("Ten frozen replicas", "frozen", 1),
    wake("nginx, stopped", "stopped"),
    wake("A stopped BusyBox server with a health check", "stopped", 1),
    Figure("Connecting to one of 10,000 virtual IPs", "µs", Json("managers", "service_us", bench="network"), "Directly", Json("managers", "direct_us", bench="network")),
    Figure("Changing one endpoint, with 10,000 services", "ms", Json("managers", "endpoint_change_ms", bench="network")),
    Figure("Throughput of the plain overlay", "Mbit/s", Text("overlay", r"^plain +(\S+) Mbit")),
    overlay("Throughput of the encrypted overlay", "Mbit/s", r" *(\S+) Mbit"),
    overlay("Its CPU time for each gigabyte", "s", r".* (\S+) CPU s/GB"),
    Figure("Its round trip", "ms", Text("overlay", r"^encrypted .* round trip (\S+) ms")),
    router("HTTP/1.1 on 32 kept connections", "requests/s", "kept HTTP/1.1: requests/s"),
    router("CPU time for each of those requests", "µs", "µs a request"),
    router("The same on 320 connections", "µs", "µs a request with ten times the connections"),
    router("The p99 latency on 32 connections", "ms", "p99, ms", is_checked=False),
    router("HTTP/2 over TLS", "requests/s", "h2 over TLS: requests/s"),
    router("CPU time for an HTTP/2 request", "µs", "µs a request there"),
    router("CPU time for a new connection and a request", "µs", "µs for a new connection and a request"),
    router("CPU time for a TLS 1.3 handshake", "µs", "µs for a TLS 1.3 handshake"),
    router("Idle memory (PSS)", "MB", r"MB at rest \(PSS\)"),
    router("Memory for each idle connection", "kB", "the same after 35 s", is_checked=False),
    build("Building ten `RUN echo` steps", "echo"),
    build("Those steps from the cache", "echo-cached"),
    build("Copying 5,000 files into an image", "copy"),
    build("Those files from the cache", "copy-cached"),
    build("Those files after one has changed", "copy-one-changed"),
    build("Building a layer of 234 MB", "layer"),
    access("`exec web true`", "ms", "exec-latency", "ms_each"),
    access("Output from `exec`", "MB/s", "exec-out"),
    access("Input to `exec`", "MB/s", "exec-in"),
    access("`cp` from a container", "MB/s", "cp-out"),
    access("`cp` to a container", "MB/s", "cp-in"),
    search("Searching 1 GB of archived logs for a word", '"error"'),
    search("Searching them for a regular expression", "orders"),
    backup("The first backup", "first"),
    backup("Its peak memory", "first", "MB", r"\S+ (\S+) "),
    backup("A backup without changes", "unchanged"),
    backup("A restore", "restore"),
]
