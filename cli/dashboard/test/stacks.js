// The pages of stacks: releases, promotion, variables, jobs, requests and previews, and the buttons of problems.

import assert from "node:assert/strict";
import { get } from "node:http";
import { before, it } from "node:test";
import {
  ADDRESS,
  CLUSTER_BIN,
  act,
  cluster,
  confirm,
  inspect,
  inspectBoth,
  list,
  open,
  press,
  run,
  see,
  startDashboard,
  until,
  visit,
} from "./lab.js";

/** The text that shows that a page has loaded, by path. */
const PAGES = {
  "stacks/news": "Memory",
  "stacks/news/releases": "Undone",
  "stacks/news/requests": "GET /",
  "stacks/news/logs": "serves port",
  "stacks/news/jobs": "next run in",
  "stacks/news/variables": "API_KEY",
  "stacks/news/volumes": "news_uploads",
  "stacks/news/previews": "pr-42.news.example.com",
  "services/news-digest": "has not run yet",
  "services/news-web/requests": "GET /",
  "services/news-web/logs": "serves port",
  "services/news-web/settings": "news_uploads:/uploads",
  [`routes/${encodeURIComponent("http://news.example.com")}`]: "/cgi-bin/export",
};

function deploy(flags, message, env = {}) {
  const words = ["deploy", "-f", new URL("news.yaml", import.meta.url).pathname, "-m", message, ...flags];
  return run(CLUSTER_BIN, words, { env: { ...process.env, ...env } });
}

/** Waits until the latest release of the stack news has an origin and a result. */
function untilRelease(origin, result = "succeeded") {
  return until(async () => {
    const [{ Origin, Result }] = await list("history -p news");
    return Origin === origin && Result === result;
  });
}

/** Deploys a stack, its staging copy and a preview, and then a release that is undone. */
export async function deployStacks() {
  await cluster("image tag web news:2");
  for (const stack of ["news", "staging", "news-previews"]) await cluster(`env set -p ${stack} API_KEY=private-key`);
  await Promise.all([
    deploy(["--commit", "3f9a2c1d8e"], "Launch the site"),
    deploy(["-p", "staging", "--commit", "8be41d07aa"], "Add the weekly digest", {
      HOST: "staging.example.com",
      IMAGE: "news:2",
    }),
    deploy(["--preview", "pr-42"], "Try a new header"),
  ]);
  await until(() => request("/cgi-bin/export").then((status) => status === 500));
  await deploy(["--detach", "--commit", "c07d5e9b12"], "Cache the front page", { PROGRAM: "false" });
}

export function request(path) {
  return new Promise((resolve) => {
    const options = { host: ADDRESS, path, headers: { host: "news.example.com" } };
    // The router holds a request while the service has no replica.
    const signal = AbortSignal.timeout(2000);
    get({ ...options, signal }, (response) => resolve(response.resume().statusCode)).on("error", resolve);
  });
}

export function testStacks() {
  let page, dialog;
  before(async () => {
    page = await open(await startDashboard());
    dialog = page.getByRole("dialog");
  });

  it("opens on a card with the URL, the release that runs and the previews", async () => {
    const card = page.getByRole("article", { name: "news", exact: true });
    for (const text of ["Release 1 Launch the site", "3f9a2c1", "Undone", "pr-42", /^[\d.]+%$/]) await see(card, text);
    assert.equal(await card.locator(".url").getAttribute("href"), "http://news.example.com");
    assert.equal(await page.getByRole("article", { name: "pr-42" }).count(), 0);
  });

  it("shows each tab without a secret value or JSON", async () => {
    for (const [path, text] of Object.entries(PAGES)) {
      await visit(page, path, text);
      await inspectBoth(page, path.replace(/\W+/g, "-"));
      assert.doesNotMatch(await page.locator("main").innerText(), /private-|\{"/);
    }
    await press(page, "Latest");
    await press(page, "Failing");
    await see(page, "cluster requests --since 1h --status 5xx news-web");
    await see(page, "GET /cgi-bin/export");
    assert.equal(await page.getByRole("cell", { name: "200", exact: true }).count(), 0);
    await visit(page, "logs/news", "serves port");
    await press(page, "Access log");
    await see(page, "Requests to news-web");
  });

  it("promotes a stack, compares releases and rolls back to a chosen one", async () => {
    await visit(page, "stacks/staging", "Add the weekly digest");
    await press(page, "Promote to…");
    await dialog.getByLabel("Target").selectOption("news");
    await see(dialog, /web:latest@\w+ → news:2@/);
    await inspect(page, "promotion");
    await confirm(page, "cluster deploy -p news --from staging");
    await untilRelease("promotion of staging 1");
    const release = (number) => page.getByRole("article", { name: `Release ${number}` });
    await see(release(3), "8be41d0");
    await press(release(3), "Changes");
    await release(3).getByLabel("Compare with").selectOption("2");
    await see(release(3), /exec false\s* → .*/);
    await inspect(page, "differences");
    await press(release(1), "Roll back");
    await see(dialog, /news:2@\w+ → web:latest@/);
    await confirm(page, "cluster rollback -p news --to 1");
    await untilRelease("rollback to 1");
    await see(release(4), "Current");
    await press(page, "Promote from…");
    await dialog.getByLabel("Source").selectOption("staging");
    await see(dialog, "Promotion of staging 1");
  });

  it("offers a rollback for a broken release, and refuses a plan that is out of date", async () => {
    await deploy(["--detach", "--no-rollback"], "Break the site", { PROGRAM: "false" });
    await visit(page, "", "news-web");
    await press(page.locator(".finding", { hasText: "news-web" }), "Roll back");
    await see(dialog, /exec false\s* → .*/);
    await deploy(["--detach", "--no-rollback"], "Break it again", { PROGRAM: "ls /missing" });
    await press(dialog, "Roll back");
    await see(dialog, "plan has changed");
    await press(dialog, "Show the plan again");
    await see(dialog, /exec ls/);
    await confirm(page, "cluster rollback -p news");
    await until(async () => (await request("/")) === 200);
  });

  it("sets and removes variables, and runs a job", async () => {
    await visit(page, "stacks/staging/variables", "API_KEY");
    await act(page, "Change", "cluster env set -p staging API_KEY", { Value: "private-new" });
    await until(async () => (await cluster("exec staging-web sh -c", "echo $API_KEY")) === "private-new");
    await press(page, "Add variable");
    await dialog.getByLabel("Name").fill("REGION");
    await dialog.getByLabel("Value").fill("eu-west");
    await dialog.getByRole("checkbox").check();
    await confirm(page, "cluster env set -p staging --plain REGION");
    await see(page, "eu-west");
    assert(!(await page.content()).includes("private-"));
    await act(page, "Remove", "cluster env rm -p staging REGION");
    assert.deepEqual(
      (await list("env ls -p staging")).map(({ Name }) => Name),
      ["API_KEY"],
    );
    await visit(page, "stacks/staging/jobs", "has not run yet");
    await act(page, "Run now", "cluster service restart staging-digest");
    await see(page, "Succeeded");
    await press(page, "Logs");
    await see(dialog.locator(".error"), "mails bounced");
    await inspect(page, "run");
  });

  it("shows a limited token only its stacks, and lets it close a preview", async () => {
    const CLUSTER_TOKEN = await cluster("token create --role deploy --stack staging --stack pr-* limited");
    const limited = await open(await startDashboard({ CLUSTER_HOST: `${ADDRESS}:4740`, CLUSTER_TOKEN }));
    const sections = {
      "": "staging.example.com",
      stacks: "pr-42",
      services: "staging-web",
      routes: "staging-web",
      alerts: "Nothing is silenced",
      events: "operator",
      nodes: "Leader",
      "nodes/m1": "staging-web.1",
      volumes: "staging_uploads",
      images: "All images",
      secrets: "no secrets",
    };
    const tabs = { "": "Memory", "/releases": "Current", "/requests": "No request", "/variables": "API_KEY" };
    for (const [path, text] of [
      ...Object.entries(sections),
      ...Object.entries(tabs).map(([tab, text]) => [`stacks/staging${tab}`, text]),
    ]) {
      await visit(limited, path, text);
      await limited.getByText("Loading…").first().waitFor({ state: "detached" });
      assert.doesNotMatch(await limited.locator("main").innerText(), /shop|news-web/, path);
    }
    await visit(limited, "stacks/news", "no such stack");
    await visit(limited, "stacks/pr-42", "Try a new header");
    await act(limited, "Close preview", "cluster down --preview pr-42");
    await see(limited, "1 stack and");
    await inspect(limited, "limited");
    await limited.close();
  });

  it("offers to restore the volume of a host that the state reports as down", async () => {
    const problem = {
      Severity: "critical",
      Rule: "node-down",
      Kind: "node",
      Name: "w1",
      Summary: "node w1 is down",
      Details: [],
      Next: "cluster node ls",
      Affected: {},
    };
    const withDeadHost = (text) => {
      const state = JSON.parse(text);
      const Nodes = state.Nodes?.map((node) => (node.Hostname === "w1" ? { ...node, Status: "Down" } : node));
      return Nodes ? JSON.stringify({ ...state, Nodes, Problems: [problem] }) : text;
    };
    await page.routeWebSocket(/socket/, (socket) =>
      socket.connectToServer().onMessage((text) => socket.send(withDeadHost(text))),
    );
    await visit(page, "", "staging");
    await page.reload();
    await press(page, "Restore shop_data");
    await see(dialog.locator(".output"), "shop_data");
    await visit(page, "volumes/shop_data", "Host down");
    assert.equal(await page.getByRole("button", { name: "Back up" }).count(), 0);
    await inspect(page, "host-down");
    await page.close();
  });
}
