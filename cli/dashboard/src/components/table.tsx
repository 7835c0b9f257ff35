// A card with a table, which can be filtered and shows long lists in steps.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { Resource } from "../resource";
import { Card, Empty, FailureNotice, Filter } from "./basics";

const PAGE_ROWS = 50;
const MIN_ROWS_FOR_FILTER = 8;

interface TableProps<T> {
  title: string;
  rows: Resource<T[]>;
  /** The content of each column, by its heading. */
  columns: Record<string, (row: T) => ComponentChildren>;
  /** What to say if there are no rows, and the command that creates one. */
  empty: [string, string?];
  actions?: ComponentChildren;
  /** The columns that a phone shows, on one line. Without them, it shows each column on its own line. */
  brief?: string[];
  /** Shown below the rows. */
  children?: ComponentChildren;
}

function contains(value: unknown, text: string): boolean {
  if (typeof value === "object") return Object.values(value ?? {}).some((member) => contains(member, text));
  return String(value).toLowerCase().includes(text);
}

export function Table<T>({
  title,
  rows: { data, failure },
  columns,
  empty,
  actions,
  brief,
  children,
}: TableProps<T>): VNode {
  const [filter, setFilter] = useState("");
  const [limit, setLimit] = useState(PAGE_ROWS);
  const rows = data?.filter((row) => contains(row, filter)) ?? [];
  const hasFilter = filter !== "" || rows.length >= MIN_ROWS_FOR_FILTER;
  return (
    <Card
      title={title}
      actions={
        <>
          {hasFilter && <Filter label="Filter" onChange={setFilter} />}
          {actions}
        </>
      }
    >
      <FailureNotice failure={failure} />
      {!data && !failure && <Empty>Loading…</Empty>}
      {data &&
        rows.length === 0 &&
        (filter ? <Empty>Nothing matches the filter.</Empty> : <Empty command={empty[1]}>{empty[0]}</Empty>)}
      {rows.length > 0 && (
        <div class="scroll" tabIndex={0} role="group" aria-label={title}>
          <table class={brief && "brief"}>
            <thead>
              <tr>
                {Object.keys(columns).map((heading) => (
                  <th scope="col">{heading}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {rows.slice(0, limit).map((row) => (
                <tr>
                  {Object.entries(columns).map(([heading, cell]) => (
                    <td data-heading={heading} class={brief?.includes(heading) === false ? "minor" : undefined}>
                      {cell(row)}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {rows.length > limit && (
        <footer>
          <button onClick={() => setLimit(limit * 2)}>Show more of {rows.length}</button>
        </footer>
      )}
      {children}
    </Card>
  );
}
