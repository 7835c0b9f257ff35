// A problem or a diagnosis, with its evidence and the next commands.

import type { ComponentChildren, VNode } from "preact";
import { sentence } from "../format";
import { linkToObject } from "../router";
import type { Problem } from "../types";
import { Badge, Command } from "./basics";

interface FindingProps {
  state: string;
  title: ComponentChildren;
  details: string[];
  output?: string;
  commands: string[];
  actions?: ComponentChildren;
}

export function Finding({ state, title, details, output, commands, actions }: FindingProps): VNode {
  return (
    <article class="item">
      <header>
        <Badge state={state} />
        <h3>{title}</h3>
        {actions}
      </header>
      {details.length > 0 && (
        <ul>
          {details.map((detail) => (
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
    </article>
  );
}

export function ProblemItem({ problem, actions }: { problem: Problem; actions?: ComponentChildren }): VNode {
  const title = <a href={linkToObject(problem.Kind, problem.Name)}>{sentence(problem.Summary)}</a>;
  return (
    <Finding
      state={problem.Severity}
      title={title}
      details={problem.Details}
      output={problem.Output}
      commands={[problem.Next]}
      actions={actions}
    />
  );
}
