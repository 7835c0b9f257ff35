// Confirms and runs an action.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Action, Field, Values } from "../actions";
import { stream, type Failure, type Stream } from "../api";
import { sentence } from "../format";
import { hasRole } from "../state";
import type { Plan } from "../types";
import { Command, Dialog, FailureNotice } from "./basics";
import { PlanView } from "./plan";

/** The dialog is outside the page, because an action can remove the button that started it. */
const current = signal<Action | null>(null);

interface Progress {
  lines: string[];
  plan?: Plan;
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
    let plan: Plan | undefined;
    running.current?.cancel();
    setProgress({ lines, activity: "working" });
    running.current = stream<{ Line?: string; Activity?: string; Plan?: Plan }>(
      { action },
      ({ Line, Activity, Plan }) => {
        plan ??= Plan;
        if (Line) lines.push(Line);
        setProgress((old) => ({ lines, activity: Activity || old.activity }));
      },
    );
    const failure = await running.current.finished.then(
      () => undefined,
      (failure: Failure) => failure,
    );
    setProgress({ lines, plan, failure });
    return failure ? null : lines;
  };
  return [progress, run];
}

export function ProgressView({ lines, plan, activity, failure }: Progress): VNode {
  return (
    <>
      {plan && <PlanView plan={plan} />}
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
      {action.label ?? action.verb}
    </button>
  ) : null;
}

export function ActionDialog(): VNode | null {
  const action = current.value;
  return (
    action && (
      <Dialog
        title={action.verb === "Run now" ? `Run ${action.subject} now` : `${action.verb} ${action.subject}`}
        onClose={() => (current.value = null)}
      >
        <ActionForm action={action} />
      </Dialog>
    )
  );
}

function ActionForm({ action }: { action: Action }): VNode {
  const fields = action.fields ?? [];
  const [values, setValues] = useState<Values>(
    Object.fromEntries(fields.map(({ name, initial }) => [name, initial ?? ""])),
  );
  const [isDone, setDone] = useState(false);
  const [progress, run] = useRunner();
  const showPlan = (values: Values) => Object.values(values).every(Boolean) && run(action.request(values));
  useEffect(() => {
    if (action.preview) run(action.preview);
    if (action.hasPlan) showPlan(values);
  }, []);
  const change = (name: string, value: string) => {
    setValues((values) => ({ ...values, [name]: value }));
    if (action.hasPlan) showPlan({ ...values, [name]: value });
  };
  const needsPlan = action.hasPlan && !!progress.failure;
  const submit = async (event: Event) => {
    event.preventDefault();
    if (needsPlan) return void showPlan(values);
    const dialog = (event.target as Element).closest("dialog");
    const output = await run({ ...action.request(values), approved: progress.plan });
    setDone(output !== null);
    if (output?.length === 0) dialog?.close();
    if (output && action.next) location.hash = action.next(values);
  };
  const isBlocked = !!progress.activity || (action.hasPlan && !needsPlan && !progress.plan?.Steps.length);
  return (
    <form class="stack" onSubmit={submit}>
      {!isDone && <p>{action.description}</p>}
      {!isDone &&
        fields.map((field) => (
          <Input
            field={field}
            isFirst={field === fields[0]}
            value={values[field.name] ?? ""}
            onChange={(value) => change(field.name, value)}
          />
        ))}
      <ProgressView {...progress} />
      <Command text={action.command(values, progress.plan)} />
      {isDone ? (
        <p class="notice good" role="status">
          Done.
        </p>
      ) : (
        <button class={action.isDangerous ? "danger" : "primary"} disabled={isBlocked}>
          {needsPlan ? "Show the plan again" : action.verb}
        </button>
      )}
    </form>
  );
}

interface InputProps {
  field: Field;
  isFirst: boolean;
  value: string;
  onChange: (value: string) => void;
}

function Input({ field: { label, type, min, options, isOptional }, isFirst, value, onChange }: InputProps): VNode {
  if (type === "checkbox")
    return (
      <label class="check">
        <input
          type="checkbox"
          checked={!!value}
          onChange={(event) => onChange(event.currentTarget.checked ? "on" : "")}
        />
        {label}
      </label>
    );
  const common = {
    value,
    autofocus: isFirst,
    required: !isOptional,
    onInput: (event: Event) => onChange((event.target as HTMLInputElement).value),
  };
  return (
    <label>
      {label}
      {type === "number" && <input type="number" min={min} max={100_000} {...common} />}
      {type === "text" && <input autocomplete="off" spellcheck={false} {...common} />}
      {/* A password field would drop the line breaks of a key, and the browser would offer to save it. */}
      {type === "secret" && <textarea rows={3} autocomplete="off" spellcheck={false} {...common} />}
      {type === "select" && (
        <select {...common}>
          <option value="" disabled>
            Choose a stack
          </option>
          {options?.map((option) => (
            <option value={option}>{option}</option>
          ))}
        </select>
      )}
    </label>
  );
}
