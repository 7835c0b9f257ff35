// Every action, checked through the command line.

import assert from "node:assert/strict";
import { it } from "node:test";
import { act, cluster, confirm, inspect, inspectBoth, list, press, see, until, visit } from "./lab.js";

const service = async (name) => (await list(`service ls --filter name=${name}`))[0];
const revisions = async () => (await list("service history shop-api")).length;

export function testActions(page) {
  const dialog = page.getByRole("dialog");

  it("scales, restarts, rolls back, resumes and promotes", async () => {
    await visit(page, "services/shop-api", "shop-api.1");
    await act(page, "Scale", "cluster service scale shop-api=2", { Replicas: "2" });
    await until(async () => (await service("shop-api")).Replicas === "2/2");
    await see(page, /^Scale, \d\d:/);
    await act(page, "Restart", "cluster service restart shop-api");
    assert.equal(await revisions(), 2);
    await visit(page, "services/shop-api/deployments", "Revision 2");
    await press(page, "Roll back");
    await see(dialog, "Rollback to revision 1");
    await confirm(page, "cluster service rollback --to 1 shop-api");
    await until(async () => (await service("shop-api")).State === "rolled back");
    await cluster("service update --canary 1 --env-add A=1 shop-api");
    await cluster("rollout pause shop-api");
    await act(page, "Resume", "cluster rollout resume shop-api");
    await see(page, "1 of 2 replicas are updated");
    await inspect(page, "rollout");
    await act(page, "Promote", "cluster rollout promote shop-api");
    await until(async () => (await service("shop-api")).State === "ok");
  });

  it("drains and activates a node", async () => {
    await visit(page, "nodes/w1", "Tasks");
    await press(page, "Drain");
    await see(dialog, "shop-db cannot move");
    await visit(page, "nodes/w2", "Tasks");
    await act(page, "Drain", "cluster node drain w2");
    await see(page, "No tasks should be running.");
    await act(page, "Activate", "--availability active w2");
    assert((await list("node ls")).every((node) => node.Availability === "Active"));
  });

  it("writes a file in the terminal, backs it up and restores it", async () => {
    await visit(page, "services/shop-db", "shop-db.1");
    await press(page, "Terminal");
    const terminal = page.frameLocator("iframe").locator(".xterm-rows");
    await see(terminal, "#");
    await page.locator("iframe").click();
    await page.keyboard.type("echo $((6 * 7))x | tee /data/note\n");
    await see(terminal, "42x");
    await inspect(page, "terminal");
    await press(dialog, "Close");
    await visit(page, "volumes/shop_data", "peers");
    await act(page, "Back up", "cluster volume backup shop_data");
    await cluster("exec shop-db rm /data/note");
    await until(async () => (await page.locator("tbody tr").count()) === 2);
    await act(page, "Restore", "cluster volume restore --at");
    await until(async () => (await cluster("exec shop-db cat /data/note")) === "42x");
  });

  it("silences an alert and ends the silence", async () => {
    await visit(page, "alerts", "Service mailer");
    await inspectBoth(page, "alerts");
    await act(
      page.locator(".finding", { hasText: "Service mailer" }),
      "Silence",
      "cluster alerts silence --for 2h mailer",
      { Hours: "2" },
    );
    assert.deepEqual(
      (await list("alerts --filter name=mailer")).map((alert) => alert.State),
      ["silenced"],
    );
    await act(page, "End", "cluster alerts unsilence");
    assert.deepEqual(await list("alerts silences"), []);
  });

  it("adds, tests and removes a channel, and rotates a secret", async () => {
    await act(page, "Add channel", "cluster notify add --name chat", {
      URL: "http://127.0.0.1:8000/chat",
      Name: "chat",
    });
    const row = page.getByRole("row", { name: "chat" });
    await act(row, "Test", "cluster notify test chat");
    await act(row, "Remove", "cluster notify rm chat");
    assert.deepEqual(
      (await list("notify ls")).map((channel) => channel.Name),
      ["on-call"],
    );
    await visit(page, "secrets", "api_key");
    await act(page, "Rotate", "cluster secret update shop_api_key", { "New value": "private\nlines" });
    await visit(page, "services/shop-api/deployments", "version 1 → version 2");
    await inspect(page, "revisions");
    await until(async () => (await cluster("exec shop-api cat /run/secrets/api_key")) === "private\nlines");
  });

  it("deploys a pasted file, but only with the plan that was shown", async () => {
    const plan = async (compose, text) => {
      await page.getByLabel("Compose file").fill(compose);
      await press(page, "Show plan");
      await see(page.locator(".steps, .notice"), text);
    };
    await visit(page, "deploy", "Stack name");
    await page.getByLabel("Stack name").fill("blog");
    await plan("services:\n  app:\n    imag: web", "imag");
    await inspect(page, "deploy-error");
    await plan("services:\n  app:\n    image: web", "Create service blog-app");
    await cluster("service create --detach --name blog-old --replicas 0 --label com.docker.stack.namespace=blog web");
    await press(page, "Deploy");
    await see(page, "plan has changed");
    assert.equal(await service("blog-app"), undefined);
    await plan("services:\n  app:\n    image: web", "Remove service blog-old");
    await inspect(page, "deploy-plan");
    assert(await page.getByRole("button", { name: "Deploy" }).isDisabled());
    await page.getByLabel("Type blog to confirm").fill("blog");
    await press(page, "Deploy");
    await see(page, "1/1");
    assert.deepEqual(page.errors, []);
  });
}
