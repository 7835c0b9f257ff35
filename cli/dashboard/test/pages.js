// Every page, in both themes and on a phone; live updates; and hostile text.

import assert from "node:assert/strict";
import { it } from "node:test";
import { cluster, inspect, inspectBoth, open, press, see, startDashboard, until, visit } from "./lab.js";

const MARKUP = "<img/src=x/onerror=alert(1)><b>bold</b>";
/** The text that shows that a page has loaded, by path. */
const PAGES = {
  services: "shop-api",
  stacks: "https://shop.example.com",
  routes: "Lab CA",
  nodes: "Leader",
  "nodes/w1": "Network",
  volumes: "peers",
  "volumes/shop_data": "Not tested",
  images: "shop-db",
  secrets: "api_key",
  events: "operator",
  "logs/shop-api": "serves port",
  deploy: "Stack name",
  "services/shop-web": "Latency",
  "services/mailer": "keeps crashing",
  "": "Service mailer",
};

export function testPages(page) {
  it("loads less than 150 kB for the first page", async (test) => {
    await see(page, "shop-web.4");
    const size = await page.evaluate(
      "performance.getEntries().reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0)",
    );
    test.diagnostic(`the first page transferred ${size} bytes`);
    assert(size > 10_000 && size < 150_000);
  });

  it("shows every page, also in the dark theme on a phone", async () => {
    for (const [path, text] of Object.entries(PAGES)) {
      const name = path.replace("/", "-") || "overview";
      await visit(page, path, text);
      if (/^(services|nodes)\//.test(path)) await press(page, "5m");
      await inspectBoth(page, name);
    }
    await page.locator(".finding", { hasText: "mailer" }).locator("summary").click();
    await see(page, "cannot connect to smtp:25");
  });

  it("has a menu on a phone", async () => {
    await page.setViewportSize({ width: 390, height: 860 });
    await press(page, "Menu");
    await inspect(page, "menu");
    await page.getByRole("link", { name: "Images" }).click();
    await page.getByRole("link", { name: "Images" }).waitFor({ state: "hidden" });
    await page.setViewportSize({ width: 1360, height: 860 });
  });

  it("shows a scale from the command line without a reload", async (test) => {
    await visit(page, "", "shop-api.3");
    const delays = [];
    for (const replicas of [4, 5, 6, 7, 8]) {
      const start = Date.now();
      await Promise.all([
        cluster(`scale --detach shop-api=${replicas}`),
        page.waitForFunction((name) => document.body.textContent.includes(name), `shop-api.${replicas}`),
      ]);
      delays.push(Date.now() - start);
    }
    test.diagnostic(`from the start of the command to the page: ${delays.join(", ")} ms`);
  });

  it("finds a service by keyboard, and shows the logs and the change of a selected range", async () => {
    await page.keyboard.press("/");
    await page.getByRole("combobox").fill("p-web");
    await inspect(page, "search");
    await page.keyboard.press("Enter");
    await see(page, "Latency");
    const { x, y, width } = await page.locator(".u-over").first().boundingBox();
    await page.mouse.move(x + 1, y + 20);
    await page.mouse.down();
    await page.mouse.move(x + width - 1, y + 20, { steps: 4 });
    await page.mouse.up();
    for (const text of ["Changes in the selected range", "COLOR=*** (changed)", "url:/"]) await see(page, text);
    assert(!(await page.content()).includes("private-"));
    await press(page, "Dark mode");
    await inspect(page, "selection");
    await press(page, "Light mode");
  });

  it("keeps markup in logs, labels and messages as text, also after the service is removed", async () => {
    await cluster(`node update --label-add note=${MARKUP} w2`);
    await cluster(`service create --init=false --name hostile -m ${MARKUP} --label note=${MARKUP} web`);
    await visit(page, "logs/hostile", "serves port");
    await cluster("exec hostile sh -c", `echo '${MARKUP}' >/proc/1/fd/1`);
    await see(page.getByRole("log"), MARKUP);
    await page.getByLabel("Search the logs").fill("b.ld");
    await page.keyboard.press("Enter");
    await until(async () => (await page.locator(".logs div").count()) === 1);
    for (const path of ["services/hostile/deployments", "services/hostile/settings", "nodes/w2", "events"]) {
      await visit(page, path, MARKUP);
      assert.equal(await page.locator("main img").count(), 0);
    }
    await cluster("service rm hostile");
    await see(page, "removed");
    await visit(page, "services/hostile", "no such service now");
    await see(page.getByRole("log"), MARKUP);
    await inspect(page, "removed");
  });

  it("stays usable when the state is multiplied to 1,000 nodes and 10,000 tasks", async (test) => {
    const multiply = (text) => {
      const state = JSON.parse(text);
      const Nodes = Array.from({ length: 1000 }, (_, index) => ({
        ...state.Nodes[0],
        ID: `${index}`,
        Hostname: `n${index}`,
        Status: index === 617 ? "Down" : "Ready",
      }));
      const Tasks = Array.from({ length: 10_000 }, (_, index) => ({
        ...state.Tasks[0],
        ID: `${index}`,
        NodeID: `${index % 1000}`,
        Slot: index + 1,
        State: "running",
      }));
      return JSON.stringify({ ...state, Nodes, Tasks });
    };
    const large = await open(await startDashboard(), (page) =>
      page.routeWebSocket(/socket/, (socket) =>
        socket.connectToServer().onMessage((text) => socket.send(multiply(text))),
      ),
    );
    await large.getByRole("link", { name: "n617: Down" }).waitFor();
    await inspect(large, "large");
    const start = Date.now();
    await large.getByLabel("Node, service or label").fill("down");
    await until(async () => (await large.locator(".tile").count()) === 10);
    test.diagnostic(`filtering took ${Date.now() - start} ms`);
    await large.close();
  });
}
