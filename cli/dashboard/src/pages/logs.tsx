// The logs of any service or stack, including services that were removed.

import type { VNode } from "preact";
import { Empty, PageHeader } from "../components/basics";
import { Logs } from "../components/logs";
import { link } from "../router";
import { cluster } from "../state";

export function LogsPage({ name }: { name?: string }): VNode {
  const names = [
    ...new Set(cluster.value.Services.flatMap((service) => [service.Stack ?? service.Name, service.Name])),
  ];
  const chosen = name || names[0];
  const picker = (
    <>
      <input
        list="sources"
        aria-label="Service or stack"
        placeholder="Another service or stack"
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
      {chosen ? (
        <div class="tall">
          <Logs name={chosen} isRemoved={!names.includes(chosen)} />
        </div>
      ) : (
        <Empty>No service is running. Enter the name of one that was removed.</Empty>
      )}
    </>
  );
}
