// The logs of any service or stack, including services that were removed.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Choice, Empty, PageHeader } from "../components/basics";
import { Logs } from "../components/logs";
import { Requests } from "../components/requests";
import { link } from "../router";
import { cluster } from "../state";

export function LogsPage({ name }: { name?: string }): VNode {
  const names = [
    ...new Set(cluster.value.Services.flatMap((service) => [service.Stack ?? service.Name, service.Name])),
  ];
  const chosen = name || names[0];
  const routed = cluster.value.Services.filter(
    ({ Name, Stack, Routes }) => Routes.length > 0 && (Name === chosen || Stack === chosen),
  );
  const [isAccessLog, setAccessLog] = useState(false);
  const picker = (
    <>
      {routed.length > 0 && (
        <Choice
          label="Kind of log"
          options={{ Output: false, "Access log": true }}
          value={isAccessLog}
          onChange={setAccessLog}
        />
      )}
      <input
        list="sources"
        aria-label="Service or stack"
        placeholder="Service or stack"
        onChange={(event) => (location.hash = link("logs", event.currentTarget.value.trim()))}
      />
      <datalist id="sources">
        {names.map((name) => (
          <option value={name} />
        ))}
      </datalist>
    </>
  );
  return (
    <>
      <PageHeader title={chosen ? `Logs of ${chosen}` : "Logs"} actions={picker}>
        The logs of removed containers and services are kept for up to 14 days.
      </PageHeader>
      {isAccessLog && routed.length > 0 ? (
        <Requests services={routed.map(({ Name }) => Name)} />
      ) : chosen ? (
        <div class="tall">
          <Logs name={chosen} isRemoved={!names.includes(chosen)} />
        </div>
      ) : (
        <Empty>No service is running. Enter the name of one that was removed.</Empty>
      )}
    </>
  );
}
