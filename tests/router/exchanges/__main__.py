"""Runs the exchanges of a range of seeds, and prints the differences: `exchanges NAMESPACE FIRST_SEED COUNT`."""

import asyncio
import collections
import itertools
import logging
import sys

import client
import compare
import grammar
from server import Attempt, Server

CONCURRENT_EXCHANGES = 12
# A difference counts if it appears with each of these timeouts. Early closes race in every proxy.
TIMEOUTS = [1.5, 6, 15]
NAMES = map(str, itertools.count())


class Run:
    def __init__(self):
        self.server, self.counts, self.allowed, self.unexpected = Server(), collections.Counter(), collections.Counter(), {}

    async def observe(self, proxy, exchange, timeout):
        name = f"{proxy}-{next(NAMES)}"
        attempt = self.server.attempts[name] = Attempt(exchange, timeout)
        await client.send(proxy, name, attempt)
        del self.server.attempts[name]
        return compare.facts_of(attempt)

    async def check(self, exchange):
        keys = None
        for timeout in TIMEOUTS:
            own, *peers = await asyncio.gather(*(self.observe(proxy, exchange, timeout) for proxy in client.PORTS))
            reasons = {key: compare.reason(exchange, key, own) for key in compare.differences(own, *peers)}
            found = {key for key, reason in reasons.items() if not reason}
            self.counts["differed only at first"] += bool(keys and not keys & found)
            keys = found if keys is None else keys & found
            if not keys:
                break
        self.allowed.update({reason for reason in reasons.values() if reason})
        self.counts["the peers have different outcomes" if peers[0]["outcome"] != peers[1]["outcome"] else "compared"] += 1
        self.counts["answered by the server"] += own["outcome"][1] is True
        for key in keys:
            self.unexpected.setdefault(key, []).append((exchange, own.get(key), peers[0].get(key)))

    async def run(self, namespace, seeds):
        await self.server.start(namespace)
        for proxy in client.PORTS:
            for _ in range(100):
                if (await self.observe(proxy, grammar.Exchange(0, "h1", "h1"), 5))["outcome"] == (True, True, "200"):
                    break
                await asyncio.sleep(0.1)
            else:
                sys.exit(f"{proxy} does not forward a plain request")

        async def work(pending):
            for seed in pending:
                await self.check(grammar.generate(seed))

        pending = iter(seeds)
        await asyncio.gather(*(work(pending) for _ in range(CONCURRENT_EXCHANGES)))

    def report(self):
        for reason, count in self.allowed.most_common():
            print(f"allowed in {count}: {reason}")
        for key, cases in sorted(self.unexpected.items()):
            print(f"DIFFERENT in {len(cases)}: {key}")
            for it, own, peers in sorted(cases, key=lambda case: len(case[0].features))[:12]:
                print(f"  seed {it.seed}: {own!a:.80} instead of {peers!a:.80}: {describe(it)}")
        for request in self.server.strays:
            print(f"STRAY request: {request.start!a:.100}")
        print(", ".join(f"{count} {what}" for what, count in self.counts.items()))


def describe(it):
    """Returns what distinguishes an exchange from the plainest one."""

    def changes(changed, plain):
        return {key: value for key, value in vars(changed).items() if value != getattr(plain, key) and key not in ("chunks", "seed", "features")}

    plain = grammar.Exchange(0, "", "")
    parts = changes(it, plain) | {"request": changes(it.request, plain.request), "response": changes(it.response, plain.response)}
    return " ".join(f"{key}={value!a:.130}" for key, value in parts.items() if value)


def main(namespace, first, count):
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    seeds, run = range(int(first), int(first) + int(count)), Run()
    print(f"seeds {seeds[0]} to {seeds[-1]}")
    asyncio.run(run.run(namespace, seeds))
    run.report()
    # A run in which little gets through would show nothing.
    is_vacuous = len(seeds) >= 100 and min(run.counts["compared"], run.counts["answered by the server"]) < len(seeds) / 2
    return int(bool(run.unexpected or run.server.strays or is_vacuous))


sys.exit(main(*sys.argv[1:]))
