// The icons of the navigation.

import type { VNode } from "preact";

const PATHS: Record<string, string> = {
  Overview: "M3 3h5v8H3zM12 3h5v4h-5zM3 15h5v2H3zM12 11h5v6h-5z",
  Alerts: "M3 14h14l-2-3V8A5 5 0 0 0 5 8v3zM8 17h4",
  Events: "M2 10h4l2-6 4 12 2-6h4",
  Logs: "M3 4h14M3 8h9M3 12h14M3 16h6",
  Services: "M10 2l7 4v8l-7 4-7-4V6zM3 6l7 4 7-4M10 10v8",
  Stacks: "M10 3l8 4-8 4-8-4zM2 12l8 4 8-4",
  Routes: "M2 10h5l4-5h6M7 10l4 5h6M15 3l2 2-2 2M15 13l2 2-2 2",
  Deploy: "M10 13V3M6 7l4-4 4 4M3 13v4h14v-4",
  Nodes: "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1",
  Volumes: "M4 5c0-3 12-3 12 0v10c0 3-12 3-12 0zM4 5c0 3 12 3 12 0M4 10c0 3 12 3 12 0",
  Images: "M3 7h10v10H3zM7 7V3h10v10h-4",
  Secrets: "M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3",
};

export function Icon({ name }: { name: string }): VNode {
  return (
    <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
