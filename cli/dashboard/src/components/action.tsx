// Confirms and runs an action.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Action } from "../actions";
import { stream, type Failure, type Stream } from "../api";
import { sentence } from "../format";
import { hasRole } from "../state";
import { Command, Dialog, FailureNotice } from "./basics";

/** The dialog is outside the page, because an action can remove the button that started it. */
const current = signal<Action | null>(null);

interface Progress {
  lines: string[];
  activity?: string;
  failure?: Failure;
}

/** Returns the progress, and a function that runs a request and resolves to its output if it succeeds. */
export function useRunner(): [Progress, (action: object) => Promise<string[] | null>] {
  const [progress, setProgress] = useState<Progress>({ lines: [] });
  const running = useRef<Stream | null>(null);
  useEffect(() => () => running.current?.cancel(), []);
  const run = async (action: object) => {
    const lines: string[] = [];
    setProgress({ lines, activity: "working" });
    running.current = stream<{ Line?: string; Activity?: string }>({ action }, ({ Line, Activity }) => {
      if (Line) lines.push(Line);
      setProgress((old) => ({ lines, activity: Activity || old.activity }));
    });
    const failure = await running.current.finished.then(
      () => undefined,
      (failure: Failure) => failure,
    );
    setProgress({ lines, failure });
    return failure ? null : lines;
  };
  return [progress, run];
}

export function ProgressView({ lines, activity, failure }: Progress): VNode {
  return (
    <>
      {lines.length > 0 && <pre class="output">{lines.join("\n")}</pre>}
      {activity && (
        <p class="muted" role="status">
          {sentence(activity)}…
        </p>
      )}
      <FailureNotice failure={failure} />
    </>
  );
}

/** A button that only the roles that may use it can see. */
export function ActionButton({ action, isPrimary }: { action: Action; isPrimary?: boolean }): VNode | null {
  return hasRole(action.role ?? "deploy") ? (
    <button class={isPrimary ? "primary" : ""} onClick={() => (current.value = action)}>
      {action.verb}
    </button>
  ) : null;
}

export function ActionDialog(): VNode | null {
  const action = current.value;
  return (
    action && (
      <Dialog title={`${action.verb} ${action.subject}`} onClose={() => (current.value = null)}>
        <ActionForm action={action} />
      </Dialog>
    )
  );
}

function ActionForm({ action }: { action: Action }): VNode {
  const [amount, setAmount] = useState(String(action.amount?.initial ?? 0));
  const [isDone, setDone] = useState(false);
  const [progress, run] = useRunner();
  useEffect(() => {
    if (action.preview) run(action.preview);
  }, []);
  const submit = async (event: Event) => {
    event.preventDefault();
    const dialog = (event.target as Element).closest("dialog");
    const output = await run(action.request(Number(amount)));
    setDone(output !== null);
    if (output?.length === 0) dialog?.close();
  };
  return (
    <form class="stack" onSubmit={submit}>
      {!isDone && <p>{action.description}</p>}
      {action.amount && (
        <label>
          {action.amount.label}
          <input
            type="number"
            autofocus
            required
            min={action.amount.min}
            max={100_000}
            value={amount}
            onInput={(event) => setAmount(event.currentTarget.value)}
          />
        </label>
      )}
      <Command text={action.command(Number(amount))} />
      <ProgressView {...progress} />
      {isDone ? (
        <p class="notice good" role="status">
          Done.
        </p>
      ) : (
        <button class={action.isDangerous ? "danger" : "primary"} disabled={!!progress.activity}>
          {action.verb}
        </button>
      )}
    </form>
  );
}
