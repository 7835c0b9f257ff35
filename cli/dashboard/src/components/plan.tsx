// Plans, and the differences between releases or revisions.

import type { VNode } from "preact";
import { sentence } from "../format";
import type { Change, Plan, Step } from "../types";

const TONES = { create: "good", update: "plain", remove: "bad" };
const FILES_FIELD = "secrets and configs";

/** Returns the version and path of each entry of a list such as `secret key@2 at /run/secrets/key`. */
function mountedFiles(text: string | null): Map<string, string[]> {
  const entries = [...(text ?? "").matchAll(/(\w+ \S+)@(\d+) at (.+?)(?:, |$)/g)];
  const title = (name: string, path: string) =>
    path.startsWith("/run/cluster-env/") ? `variable ${path.split("/").at(-1)}` : name;
  return new Map(entries.map(([, name = "", version = "", path = ""]) => [title(name, path), [version, path]]));
}

/** Gives each secret, config and variable a row of its own. */
function splitFiles(change: Change): Change[] {
  if (change.Field !== FILES_FIELD) return [change];
  const [before, after] = [mountedFiles(change.Before), mountedFiles(change.After)];
  const rows = [...new Set([...before.keys(), ...after.keys()])].flatMap((Field) => {
    const hasSamePath = before.get(Field)?.[1] === after.get(Field)?.[1] || Field.startsWith("variable ");
    const [Before = null, After = null] = [before.get(Field), after.get(Field)].map((file) =>
      file ? `version ${file[0]}${hasSamePath ? "" : ` at ${file[1]}`}` : null,
    );
    return Before === After ? [] : [{ Field, Before, After }];
  });
  return rows.length > 0 ? rows : [change];
}

export function Changes({ changes, isPlain }: { changes: Change[]; isPlain?: boolean }): VNode | null {
  if (changes.length === 0) return null;
  return (
    <dl>
      {changes.flatMap(splitFiles).map(({ Field, Before, After }) => (
        <>
          <dt>{Field}</dt>
          <dd>
            {!isPlain && <>{Before ? <del>{Before}</del> : <span class="muted">unset</span>} → </>}
            {After ?? <span class="muted">unset</span>}
          </dd>
        </>
      ))}
    </dl>
  );
}

export function Steps({ steps }: { steps: Step[] }): VNode {
  if (steps.length === 0) return <p class="muted">There are no differences.</p>;
  return (
    <div class="steps">
      {steps.map(({ Action, Kind, Name, Changes: changes, Safety }) => (
        <div class={Action}>
          <p>
            <span class={`badge ${TONES[Action]}`}>{sentence(Action)}</span> <span class="muted">{Kind}</span>{" "}
            <strong>{Name}</strong>
          </p>
          <Changes changes={changes} isPlain={Action === "create"} />
          {Safety && <p class="muted">{sentence(Safety)}</p>}
        </div>
      ))}
    </div>
  );
}

export function PlanView({ plan: { Origin, Steps: steps, Notes, Warnings } }: { plan: Plan }): VNode {
  return (
    <>
      {Origin && Origin !== "deploy" && <h3>{sentence(Origin)}</h3>}
      <Steps steps={steps} />
      {Warnings.map((warning) => (
        <p class="notice warn">{sentence(warning)}</p>
      ))}
      {Notes.map((note) => (
        <p class="muted">{sentence(note)}</p>
      ))}
    </>
  );
}
