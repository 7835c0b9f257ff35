// The revisions of a service with their changes, and its current settings.

import type { VNode } from "preact";
import { rollBack } from "../actions";
import { time } from "../format";
import { useResource, type Resource } from "../resource";
import { link } from "../router";
import type { Change, Service, TimeRange } from "../types";
import { ActionButton } from "./action";
import { Badge, Card, Empty, FailureNotice } from "./basics";
import { Changes } from "./plan";

/** The fields that a deploy derives from others. */
const DERIVED_FIELDS = ["name", "container_prefix"];

interface Revision {
  Revision: number;
  CreatedAt: string;
  By: string;
  Message: string;
  Current: boolean;
  Changes: Change[];
}

function useRevisions({ Name, Version }: Service): Resource<{ Revisions: Revision[]; Settings: Change[] }> {
  const path = `revisions/${encodeURIComponent(Name)}`;
  return useResource(path, () => path, Version, 60_000);
}

export function Revisions({ service, range }: { service: Service; range: TimeRange | null }): VNode {
  const { data, failure } = useRevisions(service);
  const revisions = data?.Revisions.filter(
    ({ CreatedAt }) => !range || (range.since <= Date.parse(CreatedAt) && Date.parse(CreatedAt) <= range.until),
  );
  const releases = service.Stack && (
    <a class="button" href={link("stacks", service.Stack, "releases")}>
      Releases of {service.Stack}
    </a>
  );
  return (
    <Card title={range ? "Changes in the selected range" : "Revisions"} actions={releases}>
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
            <div class="row end">
              {revision.Current ? (
                <Badge state="current" />
              ) : (
                <ActionButton action={rollBack(service.Name, revision.Revision)} />
              )}
            </div>
          </header>
          <Changes changes={revision.Changes} />
        </article>
      ))}
    </Card>
  );
}

export function Settings({ service }: { service: Service }): VNode {
  const { data, failure } = useRevisions(service);
  return (
    <Card title="Settings" actions={<small>Defaults are left out, and the values of variables are masked.</small>}>
      <FailureNotice failure={failure} />
      <div class="item">
        <Changes
          changes={data?.Settings.filter(({ Field, After }) => After && !DERIVED_FIELDS.includes(Field)) ?? []}
          isPlain
        />
      </div>
    </Card>
  );
}
