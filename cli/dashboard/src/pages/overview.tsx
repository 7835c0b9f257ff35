// The start page, which shows what is wrong, and what each application runs.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Card, Empty, PageHeader } from "../components/basics";
import { Finding, ProblemItem } from "../components/finding";
import { ErrorRate } from "../components/gauges";
import { NodeMap } from "../components/node-map";
import { AdviceButtons } from "../components/remedies";
import { StackCards } from "../components/stack-cards";
import { bytes, count, plural, sentence } from "../format";
import { useHistories } from "../resource";
import { stacks } from "../stacks";
import { cluster, disconnection } from "../state";
import type { Point, Series } from "../types";

const FIRST_PROBLEMS = 3;

export function OverviewPage(): VNode {
  const usage = useHistories("node", 30_000, 1);
  const { Nodes, Services, Limits } = cluster.value;
  return (
    <>
      <PageHeader title="Overview">
        {plural(stacks.value.length, "stack")} and {plural(Services.length, "service")} on{" "}
        {plural(Nodes.length, "node")}
      </PageHeader>
      <Problems />
      {stacks.value.length > 0 ? (
        <StackCards />
      ) : (
        <div class="card">
          <Empty command="cluster deploy">No stack is deployed. Run this beside a Compose file:</Empty>
        </div>
      )}
      {/* A token that is limited to stacks sees neither the usage of the nodes nor all their tasks. */}
      {!Limits && (
        <>
          <h2 class="section">Cluster</h2>
          <Figures usage={usage} />
          <NodeMap usage={usage} />
        </>
      )}
    </>
  );
}

function Problems(): VNode | null {
  const [limit, setLimit] = useState(FIRST_PROBLEMS);
  const { Problems, BackupProblems } = cluster.value;
  if (!Problems)
    return <p class="notice warn">The managers are too old to report problems. Upgrade them with cluster upgrade.</p>;
  const items = [
    ...Problems.map((problem) => <ProblemItem problem={problem} isBrief />),
    ...BackupProblems.map(({ Problem, Fix }) => (
      <Finding
        state="warning"
        title={sentence(Problem)}
        details={[sentence(Fix)]}
        isBrief
        commands={[]}
        actions={<AdviceButtons advice={Fix} />}
      />
    )),
  ];
  if (items.length === 0)
    return disconnection.value ? null : (
      <p class="notice good">
        <strong>Everything is working.</strong> There are no open problems.
      </p>
    );
  return (
    <Card title={plural(items.length, "open problem")}>
      {items.slice(0, limit)}
      {items.length > limit && (
        <footer>
          <button onClick={() => setLimit(Infinity)}>Show all</button>
        </footer>
      )}
    </Card>
  );
}

function Figures({ usage }: { usage: Map<string, Series> }): VNode {
  const traffic = useHistories("route", 60_000, 1);
  const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);
  const total = (all: Map<string, Series>, value: (point: Point) => number) =>
    sum([...all.values()].map((series) => value(series.Total)));
  const ready = cluster.value.Nodes.filter((node) => node.Status === "Ready");
  const tasks = cluster.value.Tasks.filter((task) => task.State !== "complete");
  const responses = {
    Requests: total(traffic, (point) => point.Requests),
    Errors: total(traffic, (point) => point.Errors),
  };
  const figures = [
    ["Nodes ready", ready.length, `of ${cluster.value.Nodes.length}`],
    ["Tasks running", tasks.filter((task) => task.State === "running").length, `of ${tasks.length}`],
    [
      "Requests",
      traffic.size ? `${count(total(traffic, (point) => point.Requests / point.Seconds))}/s` : "–",
      responses.Requests ? (
        <>
          <ErrorRate total={responses} /> errors
        </>
      ) : (
        ""
      ),
    ],
    [
      "CPU",
      usage.size ? total(usage, (point) => point.CPUs).toFixed(1) : "–",
      `of ${sum(ready.map((node) => node.CPUs))} cores`,
    ],
    [
      "Memory",
      usage.size ? bytes(total(usage, (point) => point.MemoryBytes)) : "–",
      `of ${bytes(sum(ready.map((node) => node.MemoryBytes)))}`,
    ],
  ];
  return (
    <div class="figures">
      {figures.map(([label, value, note]) => (
        <p class="card">
          <span class="muted">{label}</span>
          <b>{value}</b>
          <small>{note}</small>
        </p>
      ))}
    </div>
  );
}
