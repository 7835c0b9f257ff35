// A problem or a diagnosis, with its evidence and the next commands.

import type { ComponentChildren, VNode } from "preact";
import { sentence } from "../format";
import { linkToObject } from "../router";
import type { Problem } from "../types";
import { Badge, Command } from "./basics";
import { Remedies } from "./remedies";

interface FindingProps {
  state: string;
  title: ComponentChildren;
  details: string[];
  output?: string;
  commands: string[];
  actions?: ComponentChildren;
  /** Whether only the first detail is shown until the user asks for more. */
  isBrief?: boolean;
}

export function Finding({ state, title, details, output, commands, actions, isBrief }: FindingProps): VNode {
  const listed = details.slice(isBrief ? 1 : 0);
  const evidence = (
    <>
      {listed.length > 0 && (
        <ul>
          {listed.map((detail) => (
            <li>{detail}</li>
          ))}
        </ul>
      )}
      {output && <pre class="output">{output}</pre>}
      {commands.length > 0 && (
        <div class="row">
          {commands.map((text) => (
            <Command text={text} />
          ))}
        </div>
      )}
    </>
  );
  return (
    <article class="item finding">
      <header>
        <Badge state={state} />
        <h3>{title}</h3>
        {actions && <div class="row end">{actions}</div>}
      </header>
      {!isBrief ? (
        evidence
      ) : listed.length > 0 || output || commands.length > 0 ? (
        <details>
          <summary>{details[0] ?? "Details"}</summary>
          <div class="stack">{evidence}</div>
        </details>
      ) : (
        <p class="muted">{details[0]}</p>
      )}
    </article>
  );
}

export function ProblemItem({
  problem,
  actions,
  isBrief,
}: { problem: Problem } & Pick<FindingProps, "actions" | "isBrief">): VNode {
  const title = <a href={linkToObject(problem.Kind, problem.Name)}>{sentence(problem.Summary)}</a>;
  return (
    <Finding
      state={problem.Severity}
      title={title}
      isBrief={isBrief}
      details={problem.Details}
      output={problem.Output}
      commands={[problem.Next]}
      actions={
        <>
          {actions}
          <Remedies problem={problem} />
        </>
      }
    />
  );
}
