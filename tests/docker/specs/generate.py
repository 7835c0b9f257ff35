"""Generates service specs from a seed. Each field that Swarm's clients send is present in some of them."""

import random

SECOND = 1_000_000_000


def some(rng, share, fields):
    """Returns an object with a random part of the fields, each with one of its values."""
    return {key: rng.choice(values) for key, values in fields.items() if rng.random() < share}


def mounts(rng, name):
    candidates = [
        {"Type": "volume", "Source": f"{name}-data", "Target": "/data"},
        {"Type": "volume", "Source": f"{name}-cache", "Target": "/cache", "VolumeOptions": {"NoCopy": True, "Labels": {"a": "b"}}},
        {"Type": "volume", "Target": "/anonymous"},
        {"Type": "bind", "Source": "/usr/share", "Target": "/share", "ReadOnly": True},
        {"Type": "bind", "Source": "/usr/bin", "Target": "/tools", "ReadOnly": True, "BindOptions": {"Propagation": "rprivate"}},
        {"Type": "tmpfs", "Target": "/memory", "TmpfsOptions": {"SizeBytes": 1 << 20, "Mode": 0o700}},
        {"Type": "tmpfs", "Target": "/scratch"},
    ]
    return rng.sample(candidates, rng.randint(1, 3))


def reference(noun, objects, rng):
    file = {"Name": rng.choice(["value", f"/etc/{noun}"]), "UID": rng.choice(["0", "33"]), "GID": "0", "Mode": rng.choice([0o444, 0o400])}
    return [{"File": file, f"{noun}ID": objects[noun], f"{noun}Name": "value"}]


def container(rng, name, objects):
    check = {"Test": ["CMD", "true"], "Interval": SECOND, "Timeout": 5 * SECOND, "Retries": 2}
    process = rng.choice([{"Command": ["sleep", "900"]}, {"Command": ["sleep"], "Args": ["900"]}, {"Args": ["sleep", "900"]}])
    optional = {
        "Labels": [{"team": "a"}, {"empty": "", "com.example.x": "1"}],
        "Env": [["A=1"], ["B=two words", "A="], ["SLOT={{.Service.Name}}"]],
        "Hostname": ["box", "{{.Service.Name}}-x"],
        "Dir": ["/tmp", "/"],
        "User": ["33", "33:44"],
        "Groups": [["50"], ["50", "60"]],
        "Init": [True, False],
        "StopSignal": ["SIGINT", "SIGKILL"],
        "TTY": [True],
        "OpenStdin": [True],
        "ReadOnly": [True],
        "Mounts": [mounts(rng, name)],
        "Healthcheck": [check, {**check, "Test": ["CMD-SHELL", "exit 0"], "StartPeriod": SECOND}, {"Test": ["NONE"]}],
        "Hosts": [["10.1.2.3 one"], ["10.1.2.3 one two", "10.1.2.4 three"]],
        "DNSConfig": [{}, {"Nameservers": ["10.1.2.53"]}, {"Search": ["example.test"], "Options": ["ndots:2"]}],
        "Secrets": [reference("Secret", objects, rng)],
        "Configs": [reference("Config", objects, rng)],
        "Isolation": ["default"],
        "Sysctls": [{"net.core.somaxconn": "512"}],
        "CapabilityAdd": [["CAP_NET_ADMIN"]],
        "CapabilityDrop": [["CAP_MKNOD"], ["CAP_CHOWN", "CAP_NET_RAW"]],
        "Ulimits": [[{"Name": "nofile", "Soft": 100, "Hard": 200}]],
    }
    return {"Image": "web:latest", "StopGracePeriod": rng.choice([1, SECOND // 10]), **process, **some(rng, 0.3, optional)}


def template(rng, name, objects):
    limits = some(rng, 0.6, {"NanoCPUs": [SECOND // 2], "MemoryBytes": [64 << 20], "Pids": [100]})
    reservations = some(rng, 0.6, {"NanoCPUs": [SECOND // 100], "MemoryBytes": [8 << 20]})
    restart = {"Condition": ["any", "on-failure", "none"], "Delay": [SECOND, 0], "MaxAttempts": [0, 3], "Window": [60 * SECOND]}
    placement = {
        "Constraints": [["node.role==manager"], ["node.platform.os == linux", "node.labels.zone!=b"]],
        "Preferences": [[{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]],
        "Platforms": [[{"Architecture": "amd64", "OS": "linux"}]],
    }
    optional = {
        "Resources": [{}, {"Limits": limits}, {"Limits": limits, "Reservations": reservations}],
        "RestartPolicy": [some(rng, 0.6, restart)],
        "Placement": [some(rng, 0.5, placement)],
        "Networks": [[{"Target": objects["Network"]}], [{"Target": objects["Network"], "Aliases": [f"{name}-alias"]}]],
        "LogDriver": [{"Name": "json-file"}, {"Name": "json-file", "Options": {"max-size": "1m", "tag": "x"}}, {"Name": "local"}],
        "ForceUpdate": [1, 7],
    }
    return {"ContainerSpec": container(rng, name, objects), **some(rng, 0.4, optional)}


def spec(seed, objects):
    """Returns the spec with a number. `objects` has the IDs of a network, a secret and a config."""
    rng, name = random.Random(seed), f"s{seed}"
    update = {
        "Parallelism": [0, 1, 3],
        "Delay": [SECOND],
        "FailureAction": ["pause", "continue"],
        "Monitor": [2 * SECOND],
        "MaxFailureRatio": [0.25],
        "Order": ["stop-first", "start-first"],
    }
    port = {"TargetPort": 80, "PublishedPort": 10_000 + seed, **some(rng, 0.5, {"Protocol": ["tcp", "udp"], "Name": ["http"]})}
    on_host = {**port, "PublishMode": "host"}
    optional = {
        "Labels": [{"tier": "web"}, {"com.docker.stack.namespace": "shop"}],
        "Mode": [{"Replicated": {"Replicas": 1}}, {"Replicated": {}}, {"Global": {}}],
        "UpdateConfig": [some(rng, 0.6, update)],
        "RollbackConfig": [some(rng, 0.6, update)],
        "EndpointSpec": [{"Mode": "dnsrr"}, {"Mode": "vip"}, {"Ports": [on_host]}, {"Mode": "dnsrr", "Ports": [on_host]}, {"Ports": [port]}],
    }
    return {"Name": name, "TaskTemplate": template(rng, name, objects), **some(rng, 0.5, optional)}
