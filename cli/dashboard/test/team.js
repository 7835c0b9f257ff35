// The published dashboard, with access tokens and a real OpenID provider.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { it } from "node:test";
import Provider from "oidc-provider";
import {
  ADDRESS,
  CLUSTER_BIN,
  LAB,
  cluster,
  inspect,
  list,
  open,
  press,
  run,
  see,
  sendDirectly,
  until,
} from "./lab.js";

const [ORIGIN, ISSUER, SECRET] = ["https://ops.test", `https://${ADDRESS}:9443`, "a secret+with:signs"];
const PUBLISH = `dashboard publish ${ORIGIN} --oidc-issuer ${ISSUER} --oidc-client-id cluster --oidc-secret-file ${LAB}/client-secret --oidc-allow group:developers=deploy`;

/** Starts a provider at which each account is in the group of the same name. */
function startProvider() {
  const provider = new Provider(ISSUER, {
    clients: [{ client_id: "cluster", client_secret: SECRET, redirect_uris: [`${ORIGIN}/`] }],
    claims: { email: ["email", "email_verified"], groups: ["groups"] },
    pkce: { required: () => true },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@lab.test`, email_verified: true, groups: [sub] }),
    }),
  });
  const [cert, key] = ["pem", "key"].map((extension) => readFileSync(`${LAB}/server.${extension}`));
  createServer({ cert, key }, provider.callback()).listen(9443).unref();
}

async function signOn(account) {
  // The provider's own pages refer to an outside font.
  const page = await open(ORIGIN, (page) =>
    page.route(
      (url) => ![ORIGIN, ISSUER].includes(url.origin),
      (route) => route.fulfill({ contentType: "text/css" }),
    ),
  );
  await press(page, "Use single sign-on");
  await page.locator("[name=login]").fill(account);
  await page.locator("[name=password]").fill("any");
  await press(page, "Sign-in");
  await press(page, "Continue");
  return page;
}

const tokens = async (part) => (await list(`token ls --filter name=${part}`)).map((token) => token.Role);

export function testTeam() {
  it("is not reported as published while a firewall blocks the manager", async () => {
    const rule = "INPUT -i clu+ -p tcp --dport 4740 -j DROP".split(" ");
    await run("iptables", ["-I", ...rule]);
    try {
      await assert.rejects(cluster(`dashboard publish ${ORIGIN}`), /cannot reach any of/);
    } finally {
      await run("iptables", ["-D", ...rule]);
    }
  });

  it("is published behind a route, and accepts a token until it is revoked", async () => {
    startProvider();
    writeFileSync(`${LAB}/client-secret`, `${SECRET}\r\n`);
    await assert.rejects(cluster(PUBLISH), /identity provider cannot be used/);
    await cluster(`${PUBLISH} --oidc-ca-file ${LAB}/ca.pem`);
    await cluster(`${PUBLISH} --oidc-ca-file ${LAB}/ca.pem --detach`);
    await until(async () => (await tokens("dashboard-sso")).length === 1);
    for (const command of ["rollback --yes cluster-dashboard", "service rollback cluster-dashboard-web"]) {
      await assert.rejects(cluster(command), /revokes the credentials/);
    }
    const page = await open("about:blank");
    await until(async () => (await page.goto(ORIGIN)).ok());
    page.errors.length = 0;
    await see(page, "Access token");
    await see(page, "cluster token create");
    await inspect(page, "login");
    const token = await cluster("token create --role operator admin");
    for (const [text, outcome] of [
      [token.slice(0, -4) + "0000", page.getByRole("alert")],
      [token, page.getByText("Operator access")],
    ]) {
      await page.getByLabel("Access token").fill(text);
      await press(page, "Log in");
      await outcome.waitFor();
    }
    await cluster("token rm admin");
    await page.getByLabel("Access token").waitFor();
    await see(page, "it has expired or was removed");
    await page.close();
  });

  it("keeps its operator token from the deploy role", async () => {
    const env = { CLUSTER_HOST: `${ADDRESS}:4740`, CLUSTER_TOKEN: await cluster("token create --role deploy ci") };
    const [{ ID, Name }] = await list("secret ls --filter name=cluster-dashboard");
    const asDeployer = (line) => run(CLUSTER_BIN, line.split(" "), { env });
    await assert.rejects(asDeployer("exec cluster-dashboard-web /cluster --version"), /requires the operator role/);
    for (const name of [Name, ID]) {
      const compose = {
        name: "other",
        services: { app: { image: "web", secrets: ["key"] } },
        secrets: { key: { external: true, name } },
      };
      writeFileSync(`${LAB}/other.yaml`, JSON.stringify(compose));
      await assert.rejects(
        asDeployer(`service create --name other --secret ${name} web`),
        /requires the operator role/,
      );
      await assert.rejects(asDeployer(`deploy -f ${LAB}/other.yaml`), /requires the operator role|does not exist/);
    }
  });

  it("gives a group its role through single sign-on, and refuses everybody else", async () => {
    const guest = await signOn("guests");
    await see(guest, "guests@lab.test has no role");
    await guest.goto(`${ORIGIN}/?state=forged&code=forged`);
    await see(guest, "not started in this tab");
    const page = await signOn("developers");
    await see(page, "Deploy access");
    assert.match(await sendDirectly(page, { action: { type: "drain", node: "w1" } }), /operator is required/);
    assert.match(await sendDirectly(page, { action: { type: "scale", service: "shop-api", replicas: 1 } }), /Done/);
    assert.match(await cluster("events --since 1m --until now"), /token sso-developers-lab-test/);
    assert.deepEqual(await tokens("lab-test"), ["deploy"]);
    await press(page, "Log out");
    await see(page, "Access token");
    assert.deepEqual(await tokens("lab-test"), []);
    await cluster("dashboard unpublish");
    assert.deepEqual(await tokens("sso"), []);
    await Promise.all([guest.close(), page.close()]);
  });

  it("warns of a wrong secret, and loses its tokens however it is removed", async () => {
    await assert.rejects(cluster(`${PUBLISH.replace(ORIGIN, `${ORIGIN},use=missing`)} --oidc-ca-file ${LAB}/ca.pem`));
    assert.deepEqual(await tokens("sso"), []);
    for (const [secret, command] of [
      [SECRET, "stack rm cluster-dashboard"],
      ["wrong", "service rm cluster-dashboard-web"],
    ]) {
      writeFileSync(`${LAB}/client-secret`, secret);
      const { stderr } = await run(CLUSTER_BIN, `${PUBLISH} --oidc-ca-file ${LAB}/ca.pem`.split(" "));
      assert.equal(/warning: check the client ID.*invalid_client/.test(stderr), secret !== SECRET, stderr);
      assert.equal((await tokens("sso")).length, 1);
      await cluster(command);
      await until(async () => (await tokens("sso")).length === 0);
    }
  });
}
