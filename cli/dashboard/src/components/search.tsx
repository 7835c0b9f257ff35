// Jumps to a page, service, stack, route or node from the keyboard.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { link } from "../router";
import { stacks } from "../stacks";
import { cluster } from "../state";
import { Dialog, Empty } from "./basics";
import type { Section } from "./shell";

const MAX_RESULTS = 9;

function find(sections: Section[], text: string): { name: string; kind: string; href: string }[] {
  const { Services, Nodes } = cluster.value;
  const all = [
    ...stacks.value.map(({ Name }) => ({ name: Name, kind: "Stack", href: link("stacks", Name) })),
    ...Services.map(({ Name }) => ({ name: Name, kind: "Service", href: link("services", Name) })),
    ...Nodes.map(({ Hostname }) => ({ name: Hostname, kind: "Node", href: link("nodes", Hostname) })),
    ...Services.flatMap(({ Routes }) => Routes.map((name) => ({ name, kind: "Route", href: link("routes", name) }))),
    ...sections.map((section) => ({ name: section.title, kind: "Page", href: link(section.path) })),
  ];
  const rank = (name: string) => (name.toLowerCase() === text ? 0 : 1);
  return all
    .filter(({ name }) => name.toLowerCase().includes(text))
    .sort((one, other) => rank(one.name) - rank(other.name))
    .slice(0, MAX_RESULTS);
}

export function Search({ sections }: { sections: Section[] }): VNode {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    const onKey = (event: KeyboardEvent) => {
      const isTyping = (event.target as Element).matches("input, textarea");
      if (event.key === "/" ? isTyping : event.key !== "k" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      setOpen(true);
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  return (
    <>
      <button class="search" onClick={() => setOpen(true)}>
        Search <kbd>/</kbd>
      </button>
      {isOpen && <Results sections={sections} onClose={() => setOpen(false)} />}
    </>
  );
}

function Results({ sections, onClose }: { sections: Section[]; onClose: () => void }): VNode {
  const [{ text, index }, setSearch] = useState({ text: "", index: 0 });
  const results = find(sections, text);
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: results.length - 1 }[event.key];
    if (step) setSearch({ text, index: (index + step) % results.length });
    if (event.key === "Enter" && results[index]) {
      // The key would otherwise press the button that gets the focus back.
      event.preventDefault();
      location.hash = results[index].href;
      onClose();
    }
  };
  return (
    <Dialog title="Search" onClose={onClose}>
      <input
        autofocus
        role="combobox"
        aria-label="Name"
        aria-expanded
        aria-controls="results"
        aria-activedescendant={results[index] && `result-${index}`}
        placeholder="Service, stack, route, node or page"
        onKeyDown={onKeyDown}
        onInput={(event) => setSearch({ text: event.currentTarget.value.trim().toLowerCase(), index: 0 })}
      />
      <div id="results" role="listbox" aria-label="Results">
        {results.map((result, position) => (
          <a
            id={`result-${position}`}
            role="option"
            aria-selected={position === index}
            href={result.href}
            onClick={onClose}
          >
            {result.name}
            <span class="muted">{result.kind}</span>
          </a>
        ))}
      </div>
      {results.length === 0 && <Empty>Nothing has that name.</Empty>}
    </Dialog>
  );
}
