// The list of nodes, and the page of one node.

import type { VNode } from "preact";
import { activate, drain } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, PageHeader } from "../components/basics";
import { Sparkline } from "../components/gauges";
import { nodeState } from "../components/node-map";
import { Table } from "../components/table";
import { Tasks } from "../components/tasks";
import { Timeline } from "../components/timeline";
import { MINUTE, bytes, percent, plural } from "../format";
import { useHistories } from "../resource";
import { link } from "../router";
import { cluster, tasksByNode } from "../state";
import { Events } from "./events";

export function NodesPage(): VNode {
  const { Nodes } = cluster.value;
  const history = useHistories("node", 30 * MINUTE, Nodes.length > 100 ? 6 : 30);
  return (
    <>
      <PageHeader title="Nodes">The charts cover the last 30 minutes.</PageHeader>
      <Table
        title="All nodes"
        rows={{ data: Nodes }}
        empty={["There are no nodes."]}
        brief={["Name", "State"]}
        columns={{
          Name: ({ Hostname }) => <a href={link("nodes", Hostname)}>{Hostname}</a>,
          State: (node) => <Badge state={nodeState(node)} />,
          Manager: ({ ManagerStatus }) => <Badge state={ManagerStatus} />,
          Address: ({ Address }) => Address,
          Tasks: ({ ID }) => tasksByNode.value.get(ID)?.length ?? 0,
          CPU: ({ Hostname, CPUs }) => (
            <Sparkline series={history.get(Hostname)} value={(point) => point.CPUs / CPUs} format={percent} />
          ),
          Memory: ({ Hostname }) => (
            <Sparkline series={history.get(Hostname)} value={(point) => point.MemoryBytes} format={bytes} />
          ),
          Version: ({ EngineVersion }) => EngineVersion,
        }}
      />
    </>
  );
}

export function NodePage({ name }: { name: string }): VNode {
  // A host that has joined again has two nodes.
  const named = cluster.value.Nodes.filter((node) => node.Hostname === name);
  const node = named.find((node) => node.Status !== "Down") ?? named[0];
  return (
    <>
      {node ? (
        <PageHeader
          title={name}
          actions={<ActionButton action={(node.Availability === "Active" ? drain : activate)(name, node.ID)} />}
        >
          <Badge state={nodeState(node)} />
          {[node.Address, plural(node.CPUs, "core"), bytes(node.MemoryBytes)].join(" · ")}
          {Object.entries(node.Labels).map((label) => (
            <code class="label">{label.join("=")}</code>
          ))}
        </PageHeader>
      ) : (
        <PageHeader title={name}>There is no such node now. This is what remains of its history.</PageHeader>
      )}
      <Timeline kind="node" name={name}>
        {(range) => (
          <>
            {node && !range && <Tasks tasks={tasksByNode.value.get(node.ID) ?? []} />}
            <Events about={{ node: name }} range={range} />
          </>
        )}
      </Timeline>
    </>
  );
}
