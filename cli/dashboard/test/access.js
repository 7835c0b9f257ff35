// Who can reach the local dashboard, what a reader can do, and a lost connection.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { get } from "node:http";
import { it } from "node:test";
import { ADDRESS, CLUSTER_BIN, cluster, open, press, see, sendDirectly, startDashboard, visit } from "./lab.js";

export function testAccess(page, link) {
  const status = (path, headers) =>
    new Promise((resolve) => {
      const finish = (response) => {
        resolve(response.statusCode);
        response.socket.destroy();
      };
      get(new URL(path, link), { headers }, finish).on("upgrade", finish);
    });

  it("refuses a used link, other hosts, other origins and missing sessions", async () => {
    const second = await open(link);
    await see(second, "already used");
    await second.close();
    const authorization = `Bearer ${await page.evaluate("localStorage.session")}`;
    const upgrade = {
      connection: "upgrade",
      upgrade: "websocket",
      "sec-websocket-version": 13,
      "sec-websocket-key": btoa("x".repeat(16)),
    };
    const variants = [
      {},
      { authorization: "" },
      { host: "evil.test", origin: "http://evil.test" },
      { origin: "http://127.0.0.1:1" },
    ];
    for (const [path, headers, success] of [
      ["/api/list/secrets", {}, 200],
      ["/api/socket", upgrade, 101],
    ]) {
      const requests = variants.map((variant) =>
        status(path, { authorization, origin: new URL(link).origin, ...headers, ...variant }),
      );
      assert.deepEqual(await Promise.all(requests), [success, 401, 403, 403]);
    }
  });

  it("lets a read token see, but not act", async () => {
    const CLUSTER_TOKEN = await cluster("token create --role read viewer");
    const reader = await open(await startDashboard({ CLUSTER_HOST: `${ADDRESS}:4740`, CLUSTER_TOKEN }));
    await see(reader, "Read access");
    for (const [path, text] of Object.entries({
      "services/shop-web": "shop-web.1",
      "services/shop-web/deployments": "COLOR=***",
      "stacks/news/releases": "Launch the site",
      "stacks/news/variables": "API_KEY",
    })) {
      await visit(reader, path, text);
      const buttons = reader.getByRole("button", { name: /Scale|Restart|Roll back|Terminal|Promote|Add|Change$/ });
      assert.equal(await buttons.count(), 0);
    }
    const actions = [
      { type: "scale", service: "shop-web", replicas: 0 },
      { type: "roll-back-stack", stack: "news" },
      { type: "set-variable", stack: "news", name: "A", value: "1", plain: true },
      { type: "drain", node: "w1" },
      { type: "back-up", volume: "shop_data" },
      { type: "silence", target: "shop", hours: 1 },
    ];
    for (const request of [
      ...actions.map((action) => ({ action })),
      { terminal: { task: "shop-db", size: { rows: 9, cols: 9 } } },
    ]) {
      assert.match(await sendDirectly(reader, request), /does not allow this operation/);
    }
    assert.deepEqual(reader.errors, []);
    await reader.close();
  });

  it("shows a lost connection, and resumes", async () => {
    await visit(page, "services", "shop-web");
    process.kill(Number(readFileSync("/run/daemon.pid")), "SIGKILL");
    await see(page, "Reconnecting.");
    spawn(CLUSTER_BIN, ["daemon"], { stdio: "ignore" }).unref();
    await page.locator(".banner").waitFor({ state: "detached" });
    await cluster("service create --detach --name later web");
    await see(page, "later");
  });

  it("ends the session at logout", async () => {
    const authorization = `Bearer ${await page.evaluate("localStorage.session")}`;
    const otherTab = await page.context().newPage();
    await otherTab.goto(page.url());
    await see(otherTab, "Log out");
    await press(page, "Log out");
    await see(otherTab, "For a new link");
    await see(page, "For a new link");
    assert.equal(await status("/api/list/secrets", { authorization }), 401);
  });
}
