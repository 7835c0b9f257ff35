// The current page. It is kept in the URL's fragment, so every page can be linked to.

import { signal } from "@preact/signals";

function parse(): string[] {
  try {
    return location.hash.split("/").slice(1).map(decodeURIComponent);
  } catch {
    return [];
  }
}

export const path = signal(parse());

addEventListener("hashchange", () => {
  path.value = parse();
  scrollTo(0, 0);
});

export function link(...segments: string[]): string {
  return `#/${segments.map(encodeURIComponent).join("/")}`;
}

/** Returns the link to the page that shows an object of the type that problems and events name. */
export function linkToObject(kind: string, name: string): string {
  if (["service", "node", "volume", "stack"].includes(kind)) return link(`${kind}s`, name);
  if (["release", "preview"].includes(kind)) return link("stacks", name, "releases");
  return link({ certificate: "routes", "backup-target": "volumes", channel: "alerts" }[kind] ?? "nodes");
}
