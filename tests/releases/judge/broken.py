"""Every broken release is undone. One that never answers costs no request, and the others fail requests only briefly."""

import itertools
import json
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from defects import DEFECTS
from lab import Lab, checked, until
from shop import HEALTH_CHECK, Shop, Visitors

MAX_OUTAGE = 30
PROBATION = 600

# The seconds between two requests.
BUSY, QUIET = 0.1, 3


class Variant(NamedTuple):
    health_check: bool
    uploads: bool
    update_config: bool
    busy: bool


VARIANTS = [Variant(*choice) for choice in itertools.product([False, True], repeat=4)]


def run(options):
    """Returns the failures."""
    cases = []
    for number, defect in enumerate(DEFECTS):
        # These two variants differ in every choice.
        pair = [VARIANTS[number % 16], VARIANTS[15 - number % 16]]
        if not options.names or defect.name in options.names:
            cases += [(defect, variant) for variant in (VARIANTS if options.all else pair)]
        cases += [(defect, variant) for variant in VARIANTS if case_name(defect, variant) in options.names]
    if not cases:
        return [f"no defect has one of the names {options.names}"]
    cases.sort(key=lambda case: VARIANTS.index(case[1]) % 8)
    with Lab(["m1"], ["w1", "w2"]) as lab, ThreadPoolExecutor(options.at_once, initializer=lab.enter_client_network) as pool:
        failures = pool.map(lambda case: try_case(lab, *case), cases)
        return [failure for failure in failures if failure]


def case_name(defect, variant):
    return f"{defect.name}-{VARIANTS.index(variant)}"


def create_shop(lab, defect, variant):
    shop = Shop(lab, case_name(defect, variant), defect.server)
    shop.web["mem_limit"] = "128m"
    if variant.health_check:
        shop.web["healthcheck"] = HEALTH_CHECK
    if variant.uploads:
        shop.add_uploads()
    if variant.update_config:
        shop.web["deploy"]["update_config"] = {"parallelism": 1, "delay": "1s"}
    if defect.file == "worker.js":
        shop.file["services"]["worker"] = {"build": ".", "image": shop.name, "command": "node worker.js"}
    return shop


def try_case(lab, defect, variant):
    shop = create_shop(lab, defect, variant)
    try:
        result = measure(shop, defect, variant)
    except (RuntimeError, TimeoutError) as error:
        print(json.dumps({"defect": defect.name, **variant._asdict(), "error": str(error)}))
        return f"{shop.name}: {error}\n{shop.cluster('status').stdout}{shop.cluster('ps').stdout}"
    finally:
        shop.remove()
    print(json.dumps({"defect": defect.name, **variant._asdict(), **result}))
    if result["exit"] not in (0, 8) or result["exit"] == 0 and not (defect.answers or defect.file == "worker.js"):
        return f"{shop.name}: the deploy exited with {result['exit']}"
    if result["outage_s"] > MAX_OUTAGE or result["failed"] and not defect.answers:
        return f"{shop.name}: {result['failed']} requests failed within {result['outage_s']} s"
    return None


def measure(shop, defect, variant):
    shop.write("good")
    checked(shop.deploy())
    until("the first release serves", lambda: shop.serves("good"))
    visitors = Visitors(shop, BUSY if variant.busy else QUIET)
    visitors.start()
    try:
        shop.write("broken")
        shop.edit(defect.file, defect.old, defect.new)
        began, deploy = time.monotonic(), shop.deploy()
        while not is_undone(shop):
            if time.monotonic() > began + PROBATION:
                raise TimeoutError(f"the release has stayed: {deploy.stderr}")
            time.sleep(3)
        took = time.monotonic() - began
        until("the first release serves again", lambda: shop.serves("good"))
    finally:
        outage = visitors.finish()
    counts = {"requests": visitors.sent, "failed": len(visitors.failures), "causes": Counter(visitors.causes), "outage_s": round(outage, 1)}
    return {"exit": deploy.returncode, "undone_after_s": round(took), **counts, "reason": shop.releases()[-1].get("Reason")}


def is_undone(shop):
    return [release["Result"] for release in shop.releases()] == ["succeeded", "undone"]
