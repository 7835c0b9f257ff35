// The map of nodes and their tasks. A large cluster is shown as a grid with one cell per node.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { percent, plural } from "../format";
import { link } from "../router";
import { cluster, tasksByNode } from "../state";
import type { ClusterNode, Point, Series, Task } from "../types";
import { Badge, Card, Empty, Filter, tone } from "./basics";
import { Meter } from "./gauges";

const MAX_CARDS = 36;
const MAX_TILES = 24;

export function nodeState(node: ClusterNode): string {
  return node.Status === "Ready" && node.Availability !== "Active" ? node.Availability : node.Status;
}

export function taskName(task: Task): string {
  return task.Slot ? `${task.Service}.${task.Slot}` : task.Service;
}

/** A task in the state `ready` is waiting to start, often after a crash. */
export function taskState(task: Task): string {
  return task.State === "ready" ? "waiting" : task.State;
}

export function NodeMap({ usage }: { usage: Map<string, Series> }): VNode {
  const [filter, setFilter] = useState("");
  const tasksOf = (id: string | null) => tasksByNode.value.get(id) ?? [];
  const texts = (node: ClusterNode) => [
    node.Hostname,
    nodeState(node),
    ...Object.entries(node.Labels).map((label) => label.join("=")),
    ...tasksOf(node.ID).map(taskName),
  ];
  const nodes = cluster.value.Nodes.filter(
    (node) => !filter || texts(node).some((text) => text.toLowerCase().includes(filter)),
  );
  const isDense = nodes.length > MAX_CARDS;
  const Item = isDense ? NodeCell : NodeCard;
  return (
    <Card title="Nodes and tasks" actions={<Filter label="Node, service or label" onChange={setFilter} />}>
      {nodes.length === 0 && <Empty>No node matches the filter.</Empty>}
      <div class={isDense ? "heat" : "map"}>
        {nodes.map((node) => (
          <Item key={node.ID} node={node} tasks={tasksOf(node.ID)} usage={usage.get(node.Hostname)?.Total} />
        ))}
      </div>
      {isDense && (
        <footer class="muted">
          Each cell is a node, and a stronger shade means more load. Filter to {MAX_CARDS} nodes or fewer to see their
          tasks.
        </footer>
      )}
      {tasksOf(null).length > 0 && (
        <footer class="row">
          <span class="muted">Waiting for a node</span>
          <Tiles tasks={tasksOf(null)} />
        </footer>
      )}
    </Card>
  );
}

interface NodeProps {
  node: ClusterNode;
  tasks: Task[];
  usage?: Point;
}

function NodeCard({ node, tasks, usage }: NodeProps): VNode {
  return (
    <article class={node.Status === "Down" ? "node down" : "node"}>
      <header>
        <a href={link("nodes", node.Hostname)}>{node.Hostname}</a>
        <small>{node.ManagerStatus === "Leader" ? "Leader" : node.ManagerStatus ? "Manager" : "Worker"}</small>
        <Badge state={nodeState(node)} />
      </header>
      <div>
        <Meter label="CPU" used={usage?.CPUs} total={node.CPUs} />
        <Meter label="Memory" used={usage?.MemoryBytes} total={node.MemoryBytes} />
        <Meter label="Disk" used={usage?.DiskUsedBytes} total={usage?.DiskSizeBytes} />
      </div>
      <Tiles tasks={tasks} />
    </article>
  );
}

function NodeCell({ node, tasks, usage }: NodeProps): VNode {
  const load = usage ? Math.max(usage.CPUs / node.CPUs, usage.MemoryBytes / node.MemoryBytes) : 0;
  const state =
    nodeState(node) === "Ready" && tasks.some((task) => task.State !== "running")
      ? "Waiting for tasks"
      : nodeState(node);
  const title = `${node.Hostname}: ${state}, ${plural(tasks.length, "task")}${usage ? `, load ${percent(load)}` : ""}`;
  const isNormal = state === "Ready";
  return (
    <a
      href={link("nodes", node.Hostname)}
      title={title}
      aria-label={title}
      class={isNormal ? "plain" : tone(state)}
      tabIndex={isNormal ? -1 : 0}
      style={{ opacity: isNormal ? 0.15 + 0.85 * load : 1 }}
    >
      {isNormal ? "" : "!"}
    </a>
  );
}

function Tiles({ tasks }: { tasks: Task[] }): VNode {
  const isRunning = (task: Task) => task.State === "running";
  const shown = tasks.toSorted((one, other) => Number(isRunning(one)) - Number(isRunning(other))).slice(0, MAX_TILES);
  return (
    <div class="tiles">
      {shown.map((task) => (
        <a
          key={task.ID}
          href={link("services", task.Service)}
          class={isRunning(task) ? "tile" : `tile unsettled ${tone(taskState(task))}`}
          title={task.Error}
        >
          {taskName(task)}
          {isRunning(task) || ` · ${taskState(task)}`}
        </a>
      ))}
      {tasks.length > MAX_TILES && <small>and {tasks.length - MAX_TILES} more</small>}
      {tasks.length === 0 && <small>No tasks</small>}
    </div>
  );
}
