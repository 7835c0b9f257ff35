// Every action, checked through the command line.

import assert from "node:assert/strict";
import { it } from "node:test";
import { cluster, inspect, list, press, see, until, visit } from "./lab.js";

const service = async (name) => (await list(`service ls --filter name=${name}`))[0];
const revisions = async () => (await list("service history shop-api")).length;

export function testActions(page) {
  const dialog = page.getByRole("dialog");

  /** Confirms an action whose dialog shows `command`, and waits for its end. */
  async function act(verb, command, amount) {
    await press(page, verb);
    if (amount) await dialog.getByRole("spinbutton").fill(amount);
    await see(dialog, command);
    await press(dialog, verb);
    await until(async () => !(await dialog.isVisible()) || dialog.getByText("Done.").isVisible());
    if (await dialog.isVisible()) await inspect(page, verb).then(() => press(dialog, "Close"));
  }

  it("scales, restarts, rolls back, resumes and promotes", async () => {
    await visit(page, "services/shop-api", "Revision 1");
    await act("Scale", "cluster service scale shop-api=2", "2");
    await until(async () => (await service("shop-api")).Replicas === "2/2");
    await see(page, /^Scale \d\d:/);
    await act("Restart", "cluster service restart shop-api");
    assert.equal(await revisions(), 2);
    await act("Roll back", "cluster service rollback shop-api");
    await until(async () => (await service("shop-api")).State === "rolled back");
    await cluster("service update --canary 1 --env-add A=1 shop-api");
    await cluster("rollout pause shop-api");
    await act("Resume", "cluster rollout resume shop-api");
    await see(page, "1 of 2 replicas are updated");
    await inspect(page, "rollout");
    await act("Promote", "cluster rollout promote shop-api");
    await until(async () => (await service("shop-api")).State === "ok");
  });

  it("drains and activates a node", async () => {
    await visit(page, "nodes/w2", "Tasks");
    await act("Drain", "cluster node drain w2");
    await see(page, "No tasks should be running.");
    await act("Activate", "--availability active w2");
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
    await act("Back up", "cluster volume backup shop_data");
    await cluster("exec shop-db rm /data/note");
    await until(async () => (await page.locator("tbody tr").count()) === 2);
    await act("Restore", "cluster volume restore --at");
    await until(async () => (await cluster("exec shop-db cat /data/note")) === "42x");
  });

  it("silences an alert and ends the silence", async () => {
    await visit(page, "alerts", "Service mailer");
    await act("Silence", "cluster alerts silence --for 2h mailer", "2");
    assert.deepEqual(
      (await list("alerts --filter name=mailer")).map((alert) => alert.State),
      ["silenced"],
    );
    await act("End", "cluster alerts unsilence");
    assert.deepEqual(await list("alerts silences"), []);
  });

  it("deploys a pasted file, but only with the plan that was shown", async () => {
    const plan = async (compose, text) => {
      await page.getByLabel("Compose file").fill(compose);
      await press(page, "Show plan");
      await see(page.locator(".output, .notice"), text);
    };
    await visit(page, "deploy", "Stack name");
    await page.getByLabel("Stack name").fill("blog");
    await plan("services:\n  app:\n    imag: web", "imag");
    await inspect(page, "deploy-error");
    await plan("services:\n  app:\n    image: web", "+ service blog-app");
    await cluster("service create --detach --name blog-old --replicas 0 --label com.docker.stack.namespace=blog web");
    await press(page, "Deploy");
    await see(page, "plan has changed");
    assert.equal(await service("blog-app"), undefined);
    await plan("services:\n  app:\n    image: web", "- service blog-old");
    await inspect(page, "deploy-plan");
    await press(page, "Deploy");
    await see(page, "1/1");
    assert.deepEqual(page.errors, []);
  });
}
