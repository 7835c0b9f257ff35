// The revisions of a service with their changes, and its current settings.

import type { VNode } from "preact";
import { rollBack } from "../actions";
import { time } from "../format";
import { useResource } from "../resource";
import type { Service, TimeRange } from "../types";
import { ActionButton } from "./action";
import { Badge, Card, Empty, FailureNotice } from "./basics";

interface Change {
  Field: string;
  Before: string | null;
  After: string | null;
}

interface Revision {
  Revision: number;
  CreatedAt: string;
  By: string;
  Message: string;
  Current: boolean;
  Changes: Change[];
}

export function Revisions({ service, range }: { service: Service; range: TimeRange | null }): VNode {
  const path = `revisions/${encodeURIComponent(service.Name)}`;
  const { data, failure } = useResource<{ Revisions: Revision[]; Settings: Change[] }>(
    path,
    () => path,
    service.Version,
    60_000,
  );
  const revisions = data?.Revisions.filter(
    ({ CreatedAt }) => !range || (range.since <= Date.parse(CreatedAt) && Date.parse(CreatedAt) <= range.until),
  );
  return (
    <Card title={range ? "Changes in the selected range" : "Revisions"}>
      <FailureNotice failure={failure} />
      {revisions?.length === 0 && <Empty>None of the last 10 revisions was deployed in this range.</Empty>}
      {revisions?.map((revision) => (
        <article key={revision.Revision} class="item">
          <header>
            <h3>Revision {revision.Revision}</h3>
            <span class="muted">
              {time(revision.CreatedAt)} by {revision.By}
              {revision.Message && `: ${revision.Message}`}
            </span>
            {revision.Current ? (
              <Badge state="current" />
            ) : (
              <ActionButton action={rollBack(service.Name, revision.Revision)} />
            )}
          </header>
          {revision.Changes.length > 0 && (
            <dl>
              {revision.Changes.map(({ Field, Before, After }) => (
                <>
                  <dt>{Field}</dt>
                  <dd>
                    {Before && <del>{Before}</del>}
                    {After && <ins>{After}</ins>}
                  </dd>
                </>
              ))}
            </dl>
          )}
        </article>
      ))}
      {data && !range && (
        <details class="item">
          <summary>Current settings, with the values of variables masked</summary>
          <dl>
            {data.Settings.filter(({ After }) => After).map(({ Field, After }) => (
              <>
                <dt>{Field}</dt>
                <dd>{After}</dd>
              </>
            ))}
          </dl>
        </details>
      )}
    </Card>
  );
}
