// What the browser tests share. They run on a manager, where tests/monitoring/dashboard starts them.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import axe from "axe-core";
import { chromium } from "playwright-core";

export const { CLUSTER_BIN, LAB, ADDRESS, QUICK, SCREENSHOTS } = process.env;
const TIMEOUT_MS = 90_000;
export const run = promisify(execFile);

/** Runs `cluster` with the words of `line`, and with further arguments as they are. */
export async function cluster(line, ...rest) {
  return (await run(CLUSTER_BIN, [...line.split(" "), ...rest])).stdout.trim();
}

export async function list(line) {
  return (await cluster(`${line} --format json`))
    .split("\n")
    .filter(Boolean)
    .map((row) => JSON.parse(row));
}

export async function until(check) {
  for (const deadline = Date.now() + TIMEOUT_MS; !(await check().catch(() => false)); await sleep(150))
    assert(Date.now() < deadline, `timed out: ${check}`);
}

export const browser = await chromium.launch({
  executablePath: (await run("which", ["chromium"])).stdout.trim(),
  args: ["--disable-gpu", `--host-resolver-rules=MAP ops.test ${ADDRESS}`],
});

export async function startDashboard(env = {}) {
  const server = spawn(CLUSTER_BIN, ["dashboard", "--no-open"], {
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const link = String(await once(server.stdout, "data")).trim();
  // The server ends with the lab's host.
  server.stdout.unref();
  server.unref();
  return link;
}

/** Opens a page in a new profile. `page.errors` collects the errors in its console. */
export async function open(url, prepare) {
  const context = await browser.newContext({ viewport: { width: 1360, height: 860 }, ignoreHTTPSErrors: true });
  const page = Object.assign(await context.newPage(), { errors: [] });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on(
    "console",
    (message) => message.type() === "error" && page.errors.push(`${message.text()} ${message.location().url}`),
  );
  page.on("pageerror", (error) => page.errors.push(error.stack));
  await prepare?.(page);
  await page.goto(url);
  return page;
}

export const see = (scope, text) => scope.getByText(text).first().waitFor();
export const press = (scope, name) => scope.getByRole("button", { name, exact: true }).first().click();

/** Confirms an action whose dialog shows `command`, and waits for its end. `fields` has the texts to enter, by label. */
export async function act(scope, verb, command, fields = {}) {
  const page = scope.page?.() ?? scope;
  const dialog = page.getByRole("dialog");
  await press(scope, verb);
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label).fill(text);
  await confirm(page, command);
}

export async function confirm(page, command) {
  const dialog = page.getByRole("dialog");
  await see(dialog, command);
  await dialog.locator("form > button").click();
  await until(async () => !(await dialog.isVisible()) || dialog.getByText("Done.", { exact: true }).isVisible());
  if (await dialog.isVisible())
    await inspect(page, command.split(" ").slice(1, 3).join("-")).then(() => press(dialog, "Close"));
}

export async function visit(page, path, text) {
  await page.keyboard.press("Escape");
  await page.goto(new URL(`#/${path}`, page.url()).href);
  await see(page.locator("main"), text);
}

/** Checks the accessibility, the width and the console of a page, and takes its screenshot. */
export async function inspect(page, name) {
  if (SCREENSHOTS) {
    await sleep(700);
    await page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true });
  }
  if (await page.evaluate("!window.axe")) await page.evaluate(axe.source);
  const { violations } = await page.evaluate("axe.run({ iframes: false, resultTypes: ['violations'] })");
  const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
  assert.deepEqual(
    serious.map(({ id, nodes }) => `${name}: ${id}: ${nodes[0].html} ${nodes[0].failureSummary}`),
    [],
  );
  assert(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), `${name} is wider than the window`);
  assert.deepEqual(page.errors.splice(0), []);
}

/** Checks a page in the dark theme on a phone, and then in the light theme on a desktop. */
export async function inspectBoth(page, name) {
  await page.evaluate("localStorage.removeItem('theme')");
  for (const [suffix, width, colorScheme] of [
    ["-phone", 390, "dark"],
    ["", 1360, "light"],
  ]) {
    await page.setViewportSize({ width, height: 860 });
    await page.emulateMedia({ colorScheme });
    await page.locator(`[data-theme=${colorScheme}]`).waitFor();
    await inspect(page, name + suffix);
  }
}

/** Sends a request as the page's user, and returns the first response. */
export function sendDirectly(page, request) {
  return page.evaluate(
    (request) =>
      new Promise((resolve) => {
        const socket = new WebSocket(`${location.origin.replace("http", "ws")}/api/socket`, [
          "cluster",
          localStorage.session,
        ]);
        socket.onopen = () => socket.send(JSON.stringify(request));
        socket.onmessage = ({ data }) => resolve(data);
      }),
    request,
  );
}
