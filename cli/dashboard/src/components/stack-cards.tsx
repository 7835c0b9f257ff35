// A card for each application, with its previews.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { MINUTE, count, plural, relative, seconds } from "../format";
import { useHistories } from "../resource";
import { link } from "../router";
import { previewsOf, stacks, trafficOf, type Stack } from "../stacks";
import type { Series } from "../types";
import { Badge, RouteLink } from "./basics";
import { ErrorRate, Sparkline } from "./gauges";
import { Provenance, releaseTitle } from "./releases";

const FIRST_CARDS = 12;
const MAX_PREVIEWS = 3;
const MAX_ROUTES = 2;

export function StackCards(): VNode {
  const history = useHistories("route", 5 * MINUTE, 30);
  const [limit, setLimit] = useState(FIRST_CARDS);
  // A preview has its own card only if no card of its project lists it.
  const projects = new Set(stacks.value.filter(({ Preview }) => !Preview).map(({ Name }) => Name));
  const shown = stacks.value.filter(({ Preview }) => !Preview || !projects.has(Preview.Project));
  return (
    <>
      <div class="apps">
        {shown.slice(0, limit).map((stack) => (
          <StackCard key={stack.Name} stack={stack} traffic={trafficOf(stack, history)} />
        ))}
      </div>
      {shown.length > limit && <button onClick={() => setLimit(Infinity)}>Show all {shown.length} stacks</button>}
    </>
  );
}

function StackCard({ stack, traffic }: { stack: Stack; traffic?: Series }): VNode {
  const { Name, State, Routes, Services, Current, Latest, Preview } = stack;
  const latency = traffic?.Total.P95Seconds;
  return (
    <article class="card app" aria-label={Name}>
      <div>
        <div class="row">
          <h2>
            <a href={link("stacks", Name)}>{Name}</a>
          </h2>
          {Preview && <span class="tag">Preview</span>}
          <span class="end">
            <Badge state={State} />
          </span>
        </div>
        <p class="row muted">
          {Routes.slice(0, MAX_ROUTES).map((route) => (
            <RouteLink route={route} />
          ))}
          {Routes.length > MAX_ROUTES && `and ${Routes.length - MAX_ROUTES} more`}
          {Routes.length === 0 && `${plural(Services.length, "service")} without a route`}
        </p>
      </div>
      <div class="shipped">
        {Current ? (
          <>
            <a href={link("stacks", Name, "releases")}>
              Release {Current.Number} <span>{releaseTitle(Current)}</span>
            </a>
            <Provenance release={Current} />
          </>
        ) : (
          <span class="muted">No release is in effect.</span>
        )}
        {Latest && Latest.Result !== "succeeded" && (
          <span>
            <Badge state={Latest.Result} />{" "}
            {Latest.Number !== Current?.Number && (
              <span class="muted">
                Release {Latest.Number}, {relative(Latest.CreatedAt)}
              </span>
            )}
          </span>
        )}
      </div>
      {Routes.length > 0 && (
        <div class="stats" title="Errors and latency cover the last 5 minutes.">
          <p>
            <small>Requests</small>
            <Sparkline
              series={traffic}
              value={(point) => point.Requests / point.Seconds}
              format={(rate) => `${count(rate)}/s`}
            />
          </p>
          <p>
            <small>Errors</small>
            <ErrorRate total={traffic?.Total} />
          </p>
          <p>
            <small>Latency (95%)</small>
            {latency ? seconds(latency) : "–"}
          </p>
        </div>
      )}
      {!Preview && <Previews project={Name} />}
    </article>
  );
}

function Previews({ project }: { project: string }): VNode | null {
  const previews = previewsOf(project);
  if (previews.length === 0) return null;
  return (
    <footer>
      {previews.slice(0, MAX_PREVIEWS).map(({ Name, State, Preview }) => (
        <p class="row">
          <span class="tag">Preview</span>
          <a href={link("stacks", Name)}>{Name}</a>
          <small>expires {relative(Preview?.ExpiresAt ?? null)}</small>
          <span class="end">
            <Badge state={State} />
          </span>
        </p>
      ))}
      {previews.length > MAX_PREVIEWS && (
        <a href={link("stacks", project, "previews")}>All {previews.length} previews</a>
      )}
    </footer>
  );
}
