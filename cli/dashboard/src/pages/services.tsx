// The lists of services and of stacks.

import type { VNode } from "preact";
import { Badge, PageHeader, tone } from "../components/basics";
import { Sparkline } from "../components/gauges";
import { Logs } from "../components/logs";
import { Table } from "../components/table";
import { MINUTE, bytes, percent } from "../format";
import { useHistories } from "../resource";
import { link } from "../router";
import { cluster } from "../state";

export function ServicesPage({ stack }: { stack?: string }): VNode {
  const history = useHistories("service", 30 * MINUTE, 30);
  const services = cluster.value.Services.filter((service) => !stack || service.Stack === stack);
  return (
    <>
      <PageHeader title={stack ?? "Services"}>The charts cover the last 30 minutes.</PageHeader>
      <Table
        title={stack ? "Services of the stack" : "All services"}
        rows={{ data: services }}
        empty={["Nothing is deployed. Run this beside a Compose file:", "cluster deploy"]}
        columns={{
          Name: ({ Name }) => <a href={link("services", Name)}>{Name}</a>,
          State: ({ State }) => <Badge state={State} />,
          Replicas: ({ Replicas }) => Replicas,
          Image: ({ Image }) => <code>{Image}</code>,
          CPU: ({ Name }) => <Sparkline series={history.get(Name)} value={(point) => point.CPUs} format={percent} />,
          Memory: ({ Name }) => (
            <Sparkline series={history.get(Name)} value={(point) => point.MemoryBytes} format={bytes} />
          ),
        }}
      />
      {stack && services.length > 0 && <Logs name={stack} isRemoved={false} />}
    </>
  );
}

export function StacksPage(): VNode {
  const all = cluster.value.Services;
  const stacks = [...new Set(all.flatMap((service) => service.Stack ?? []))].map((name) => ({
    name,
    services: all.filter((service) => service.Stack === name),
  }));
  const worst = (states: string[]) =>
    ["bad", "warn", "busy"].flatMap((wanted) => states.filter((state) => tone(state) === wanted))[0] ?? "ok";
  return (
    <>
      <PageHeader title="Stacks">A stack is an application from a Compose file.</PageHeader>
      <Table
        title="All stacks"
        rows={{ data: stacks }}
        empty={["There are no stacks. Run this beside a Compose file:", "cluster deploy"]}
        columns={{
          Name: ({ name }) => <a href={link("stacks", name)}>{name}</a>,
          State: ({ services }) => <Badge state={worst(services.map((service) => service.State))} />,
          Services: ({ services }) => services.length,
          Routes: ({ services }) => services.flatMap((service) => service.Routes).join(", "),
        }}
      />
    </>
  );
}
