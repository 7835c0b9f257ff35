// The small building blocks of all pages.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Failure } from "../api";
import { sentence } from "../format";
import { link } from "../router";
import { cluster } from "../state";

interface Titled {
  title: string;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function PageHeader({ title, actions, children, parent }: Titled & { parent?: string | null }): VNode {
  const name = cluster.value.Name;
  useEffect(() => {
    document.title = `${title} · ${name}`;
  }, [title, name]);
  return (
    <div class="page-header">
      <div>
        <h1>
          {parent && <a href={link("stacks", parent)}>{parent}</a>}
          {title}
        </h1>
        <div class="row muted">{children}</div>
      </div>
      <div class="row">{actions}</div>
    </div>
  );
}

/** Links to the parts of a page. The first one has the page's own address. */
export function Tabs({ base, names, current }: { base: string[]; names: string[]; current: string }): VNode {
  return (
    <nav class="tabs" aria-label="Parts of the page">
      {names.map((name, index) => (
        <a href={index ? link(...base, name) : link(...base)} aria-current={name === current ? "page" : undefined}>
          {sentence(name)}
        </a>
      ))}
    </nav>
  );
}

/** A route, which is a link unless it has a wildcard or a rule. */
export function RouteLink({ route }: { route: string }): VNode {
  return /^https?:\/\/[^\s*]+$/.test(route) ? (
    <a class="url" href={route} target="_blank" rel="noreferrer">
      {route}
    </a>
  ) : (
    <span>{route}</span>
  );
}

export function Card({ title, actions, children }: Titled): VNode {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        <div class="row">{actions}</div>
      </header>
      {children}
    </section>
  );
}

const TONES = {
  good: /^(ok|ready|active|running|valid|resolved|complete|verified|healthy|succeeded)/i,
  bad: /^(critical|down|fail|rejected|unhealthy|ended|unreachable|orphaned|port closed|missing|host down)/i,
  warn: /^(warning|degraded|pause|rolling|rollback|undoing|undone|pending|drain|disconnected|unknown|open|overdue|waiting|not ready)/i,
  busy: /^(updating|canary|new|assigned|accepted|preparing|starting|ordered|in progress|deploying|closing)/i,
};

/** Returns the class that colors a state. */
export function tone(state: string): string {
  return Object.entries(TONES).find(([, words]) => words.test(state))?.[0] ?? "plain";
}

export function Badge({ state }: { state: string }): VNode | null {
  return state ? <span class={`badge ${tone(state)}`}>{state === "ok" ? "OK" : sentence(state)}</span> : null;
}

/** A command line that can be copied. */
export function Command({ text }: { text: string }): VNode {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return (
    <span class="command">
      <code>{text}</code>
      <button type="button" onClick={copy}>
        {copied === text ? "Copied" : "Copy"}
      </button>
    </span>
  );
}

export function Empty({ children, command }: { children: ComponentChildren; command?: string }): VNode {
  return (
    <div class="empty">
      <p>{children}</p>
      {command && <Command text={command} />}
    </div>
  );
}

export function FailureNotice({ failure }: { failure?: Failure }): VNode | null {
  if (!failure) return null;
  return (
    <div class="notice bad" role="alert">
      {[sentence(failure.message), ...failure.details].map((text) =>
        text.includes("\n") ? <pre>{text}</pre> : <p>{text}</p>,
      )}
    </div>
  );
}

export function Dialog({
  title,
  children,
  onClose,
  isWide,
}: Titled & { onClose: () => void; isWide?: boolean }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} class={isWide ? "wide" : ""} aria-label={title} onClose={onClose}>
      <header>
        <h2>{title}</h2>
        <button type="button" class="quiet" onClick={() => dialog.current?.close()}>
          Close
        </button>
      </header>
      {children}
    </dialog>
  );
}

interface ChoiceProps<T> {
  label: string;
  options: Record<string, T>;
  value: T;
  onChange: (value: T) => void;
}

export function Choice<T>({ label, options, value, onChange }: ChoiceProps<T>): VNode {
  return (
    <div class="choice" role="group" aria-label={label}>
      {Object.entries(options).map(([name, option]) => (
        <button type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {name}
        </button>
      ))}
    </div>
  );
}

export function Filter({ label, onChange }: { label: string; onChange: (text: string) => void }): VNode {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      onInput={(event) => onChange(event.currentTarget.value.toLowerCase())}
    />
  );
}
