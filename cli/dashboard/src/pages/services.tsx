// The services, grouped by stack.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Badge, Empty, Filter, PageHeader } from "../components/basics";
import { Sparkline } from "../components/gauges";
import { jobSummary } from "../components/jobs";
import { Table } from "../components/table";
import { MINUTE, bytes, percent } from "../format";
import { useHistories } from "../resource";
import { link } from "../router";
import { stacks } from "../stacks";
import { cluster } from "../state";
import type { Series, Service } from "../types";

const FIRST_GROUPS = 20;

export function useServiceHistories(): Map<string, Series> {
  return useHistories("service", 30 * MINUTE, 30);
}

export function ServicesPage(): VNode {
  const history = useServiceHistories();
  const [filter, setFilter] = useState("");
  const [limit, setLimit] = useState(FIRST_GROUPS);
  const matches = ({ Name, State, Image }: Service) => `${Name} ${State} ${Image}`.toLowerCase().includes(filter);
  const groups = [
    ...stacks.value.map(({ Name, Preview, Services }) => ({
      title: Preview ? `${Name} (preview)` : Name,
      services: Services.filter(matches),
    })),
    {
      title: "Without a stack",
      services: cluster.value.Services.filter((service) => !service.Stack && matches(service)),
    },
  ].filter(({ services }) => services.length > 0);
  return (
    <>
      <PageHeader title="Services" actions={<Filter label="Name, state or image" onChange={setFilter} />}>
        The charts cover the last 30 minutes.
      </PageHeader>
      {groups.slice(0, limit).map((group) => (
        <Services key={group.title} {...group} history={history} />
      ))}
      {groups.length > limit && <button onClick={() => setLimit(Infinity)}>Show all</button>}
      {groups.length === 0 &&
        (filter ? (
          <Empty>Nothing matches the filter.</Empty>
        ) : (
          <Empty command="cluster deploy">Nothing is deployed. Run this beside a Compose file:</Empty>
        ))}
    </>
  );
}

export function Services({
  title,
  services,
  history,
}: {
  title: string;
  services: Service[];
  history: Map<string, Series>;
}): VNode {
  return (
    <div class="services">
      <Table
        title={title}
        rows={{ data: services }}
        empty={["The stack has no services."]}
        brief={["Name", "State"]}
        columns={{
          Name: ({ Name }) => <a href={link("services", Name)}>{Name}</a>,
          State: ({ State }) => <Badge state={State} />,
          Replicas: (service) => (service.Job ? jobSummary(service) : service.Replicas),
          Deployed: ({ Image, Message }) => (
            <>
              <code>{Image}</code>{" "}
              <span class="muted message" title={Message ?? ""}>
                {Message}
              </span>
            </>
          ),
          CPU: ({ Name }) => <Sparkline series={history.get(Name)} value={(point) => point.CPUs} format={percent} />,
          Memory: ({ Name }) => (
            <Sparkline series={history.get(Name)} value={(point) => point.MemoryBytes} format={bytes} />
          ),
        }}
      />
    </div>
  );
}
