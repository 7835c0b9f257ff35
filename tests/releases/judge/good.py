"""Good releases amid power cuts, full disks, leader changes, database restarts and slow starts. None may be undone."""

import collections
import json
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from lab import Lab, checked, run as run_command, until
from shop import HEALTH_CHECK, Shop, Visitors

STACKS = 10
DATABASE = {
    "image": "sites-base",
    "stop_signal": "SIGINT",
    "restart": "always",
    "volumes": ["data:/data"],
    "command": [
        "bash",
        "-ec",
        """install -d -o postgres -m 700 /data /run/postgresql
        as_postgres="setpriv --reuid postgres --regid postgres --init-groups"
        [ -s /data/PG_VERSION ] || { $$as_postgres initdb -N -A trust /data; echo 'host all all all trust' >>/data/pg_hba.conf; }
        exec $$as_postgres postgres -D /data -c listen_addresses='*' -c shared_buffers=8MB""",
    ],
    "healthcheck": {"test": "pg_isready -U postgres -h 127.0.0.1", "interval": "10s", "start_period": "60s", "start_interval": "1s"},
}


def run(options):
    """Returns the failures."""
    with Lab(["m1", "m2", "m3"], ["w1", "w2"]) as lab, ThreadPoolExecutor(STACKS, initializer=lab.enter_client_network) as pool:
        shops = list(pool.map(lambda number: create_shop(lab, number), range(STACKS)))
        faults = Faults(lab, shops, random.Random(options.seed))
        faults.start()
        try:
            count = -(-options.releases // STACKS)
            exits = list(pool.map(lambda shop: release(shop, count, random.Random(f"{options.seed} {shop.name}")), shops))
        finally:
            faults.finish()
        failures = [failure for found in pool.map(lambda shop: check(shop, count), shops) for failure in found]
        results = collections.Counter(release["Result"] for shop in shops for release in shop.releases()[1:])
        print(json.dumps({"results": results, "exits": sum(exits, collections.Counter()), "faults": faults.counts}))
        return failures + faults.errors


def create_shop(lab, number):
    shop = Shop(lab, f"shop{number}", ["gunicorn", "gunicorn", "gunicorn", "node", "php"][number % 5])
    if number % 2:
        shop.web["healthcheck"] = HEALTH_CHECK
    if number % 4 == 2:
        shop.add_uploads()
    if number % 3 == 0:
        shop.web["deploy"]["update_config"] = {"parallelism": 1, "delay": "1s"}
    if shop.server == "gunicorn":
        shop.file["services"]["db"], shop.file["volumes"]["data"] = DATABASE, {}
        shop.web["environment"] = {"DATABASE_URL": "postgresql://postgres@db/postgres"}
        shop.web["depends_on"] = {"db": {"condition": "service_healthy"}}
    shop.write("0")
    checked(shop.deploy())
    return shop


def release(shop, count, chance):
    """Deploys that many releases, and counts the exit codes. A deploy whose build a fault has ended is repeated."""
    exits, visitors = collections.Counter(), Visitors(shop, chance.choice([0.3, 3]))
    visitors.start()
    for number in range(1, count + 1):
        shop.write(str(number))
        if shop.server != "php" and chance.random() < 0.2:
            start_slowly(shop, chance.randint(10, 25))
        while len(until("the history is readable", shop.releases)) <= number:
            deploy = shop.deploy()
            exits[deploy.returncode] += 1
            if deploy.returncode != 0:
                print(f"{shop.name}, release {number}: exit code {deploy.returncode}: {deploy.stderr[-800:]}")
        time.sleep(chance.uniform(0, 15))
    visitors.finish()
    return exits


def start_slowly(shop, seconds):
    if shop.server == "gunicorn":
        shop.edit("app.py", "app = Flask", f"__import__('time').sleep({seconds})\napp = Flask")
    else:
        shop.edit("server.js", "server.listen(8000);", f"setTimeout(() => server.listen(8000), {seconds}000);")


def check(shop, count):
    try:
        until("the last release succeeds", lambda: [it["Result"] for it in shop.releases()[-1:]] == ["succeeded"], seconds=300)
        until("the last release serves", lambda: shop.serves(str(count)))
    except TimeoutError as error:
        return [f"{shop.name}: {error}\n{shop.cluster('history').stdout}{shop.cluster('status').stdout}"]
    return [f"{shop.name}: {release}" for release in shop.releases() if release["Result"] == "undone"]


class Faults(threading.Thread):
    """Causes one fault after the other."""

    def __init__(self, lab, shops, chance):
        super().__init__(daemon=True)
        self.lab, self.shops, self.chance = lab, shops, chance
        self.has_ended, self.counts, self.errors = threading.Event(), collections.Counter(), []

    def run(self):
        faults = [self.power_cut, self.full_disk, self.leader_change, self.database_restart]
        try:
            while not self.has_ended.wait(self.chance.uniform(5, 15)):
                fault = self.chance.choice(faults)
                fault()
                self.counts[fault.__name__] += 1
        except (RuntimeError, TimeoutError) as error:
            self.errors.append(f"a fault could not be caused: {error}")

    def finish(self):
        self.has_ended.set()
        self.join()

    def power_cut(self):
        host = self.chance.choice(self.lab.managers[1:] + self.lab.workers)
        checked(self.lab.script("kill", host))
        time.sleep(self.chance.uniform(2, 30))
        checked(self.lab.script("boot", host))
        self.lab.start_daemon(host)

    def full_disk(self):
        disk = self.lab.disk(self.chance.choice(self.lab.workers))
        until("the disk is full", lambda: resize(disk, used_bytes(disk)).returncode == 0)
        time.sleep(self.chance.uniform(10, 30))
        checked(resize(disk, "8g"))

    def leader_change(self):
        nodes = until("there is a leader", lambda: [it for it in self.lab.list("node", "ls") if it["ManagerStatus"] == "Leader"])
        leader = nodes[0]["Hostname"]
        checked(self.lab.script("exec", leader, "sh", "-c", "kill -9 $(cat /run/daemon.pid)"))
        time.sleep(self.chance.uniform(1, 5))
        self.lab.start_daemon(leader)

    def database_restart(self):
        for shop in self.chance.sample([shop for shop in self.shops if "db" in shop.file["services"]], 3):
            shop.cluster("exec", "db", "bash", "-c", "kill -QUIT 1")


def used_bytes(disk):
    usage = os.statvfs(disk)
    return (usage.f_blocks - usage.f_bfree) * usage.f_frsize


def resize(disk, size):
    return run_command("mount", "-o", f"remount,size={size}", disk)
