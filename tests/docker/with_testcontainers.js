// What a project's tests do with Testcontainers for Node. `clients` runs it.
const assert = require("node:assert");
const fs = require("node:fs");
const { DockerComposeEnvironment, GenericContainer, Network, Wait } = require("testcontainers");

const page = async (site, name) => (await fetch(`http://${site.getHost()}:${site.getMappedPort(80)}/${name}`)).text();

async function main() {
  const network = await new Network().start();
  const db = await new GenericContainer("kind/postgres").withNetwork(network).withNetworkAliases("db")
    .withHealthCheck({ test: ["CMD", "pg_isready"], interval: 500, retries: 100 }).withWaitStrategy(Wait.forHealthCheck()).start();
  const site = await new GenericContainer("kind/nginx").withNetwork(network).withExposedPorts(80)
    .withCopyContentToContainer([{ content: "copied", target: "/var/www/html/copied" }]).start();
  assert.equal(await page(site, "copied"), "copied");
  const asked = await site.exec(["sh", "-c", "pg_isready -h db; echo err >&2; exit 3"]);
  assert.deepEqual([asked.stdout, asked.stderr, asked.exitCode], ["db:5432 - accepting connections\n", "err\n", 3]);
  await site.restart();
  assert.equal(await page(site, "copied"), "copied");
  const kept = await site.commit({ repo: "kept", tag: "1" });
  await (await new GenericContainer(kept).withCommand(["cat", "/var/www/html/copied"]).withWaitStrategy(Wait.forOneShotStartup()).start()).stop();
  await Promise.all([site.stop(), db.stop()]);
  await network.stop();

  fs.writeFileSync("Dockerfile", "FROM kind/nginx\nRUN printf built >/var/www/html/built\n");
  for (const builder of [GenericContainer.fromDockerfile("."), GenericContainer.fromDockerfile(".").withBuildkit()]) {
    const built = await (await builder.build()).withExposedPorts(80).withWaitStrategy(Wait.forHttp("/built", 80)).start();
    assert.equal(await page(built, "built"), "built");
    await built.stop();
  }

  fs.writeFileSync("compose.yml", "services: {site: {build: ., ports: [80]}}");
  const project = await new DockerComposeEnvironment(".", "compose.yml").up();
  assert.equal(await page(project.getContainer("site-1"), "built"), "built");
  await project.down();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
