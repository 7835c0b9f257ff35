// Gives the cluster some traffic and one problem, and runs the browser tests in order. With QUICK, it runs only those
// of the general pages and of access.

import { createServer } from "node:http";
import { get } from "node:https";
import { after, describe } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { testAccess } from "./access.js";
import { testActions } from "./actions.js";
import { ADDRESS, LAB, QUICK, SCREENSHOTS, browser, cluster, open, startDashboard } from "./lab.js";
import { testPages } from "./pages.js";
import { deployStacks, request, testStacks } from "./stacks.js";
import { testTeam } from "./team.js";

async function sendTraffic() {
  const options = { host: ADDRESS, headers: { host: "shop.example.com" }, rejectUnauthorized: false };
  for (;;) {
    get(options, (response) => response.resume()).on("error", () => {});
    request("/");
    await sleep(SCREENSHOTS ? 70 + 30 * Math.sin(Date.now() / 25_000) : 1000, null, { ref: false });
  }
}

sendTraffic();
createServer((_, response) => response.end())
  .listen(8000, "127.0.0.1")
  .unref();
await cluster("notify add --name on-call http://127.0.0.1:8000");
await cluster("backup-target create peers hosts --schedule never --verify never --passphrase-file", `${LAB}/ca.key`);
await Promise.all([cluster("volume backup shop_data"), deployStacks()]);
if (SCREENSHOTS) await sleep(170_000);
await cluster("service update --env-add COLOR=private-red --limit-memory 64m shop-web -m", "limit the memory");
if (SCREENSHOTS) await sleep(90_000);
await cluster(
  "service create --detach --name mailer --constraint node.hostname==w1 web sh -c",
  "echo 'cannot connect to smtp:25'; exit 1",
);

const link = await startDashboard();
const page = await open(link);

describe("the dashboard", () => {
  testPages(page);
  if (!QUICK) testActions(page);
  // Publishing mostly waits, and the two suites share no stack.
  describe("side by side", { concurrency: true, skip: !!QUICK }, () => {
    describe("published", { concurrency: false }, testTeam);
    describe("stacks", { concurrency: false }, testStacks);
  });
  testAccess(page, link);
  after(() => browser.close());
});
