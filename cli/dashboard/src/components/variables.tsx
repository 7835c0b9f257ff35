// The stored variables of a stack. Only a plain one has its value.

import type { VNode } from "preact";
import { removeVariable, setVariable } from "../actions";
import { command, relative } from "../format";
import { useList } from "../resource";
import { hasRole } from "../state";
import { ActionButton } from "./action";
import { Table } from "./table";

interface Variable {
  Name: string;
  Value: string | null;
  Version: number;
  UpdatedAt: string;
  By: string;
  /** The version that each service has. */
  Services: Record<string, number>;
}

export function Variables({ stack, title }: { stack: string; title: string }): VNode {
  const actions = (variable: Variable) => (
    <span class="row">
      <ActionButton action={setVariable(stack, variable)} />
      {Object.keys(variable.Services).length === 0 && <ActionButton action={removeVariable(stack, variable.Name)} />}
    </span>
  );
  return (
    <Table
      title={title}
      rows={useList<Variable>("variables", stack)}
      actions={<ActionButton action={setVariable(stack)} />}
      empty={[
        "With stored variables, a deploy needs no local .env file.",
        command("env", "import", "-p", stack, ".env"),
      ]}
      columns={{
        Name: ({ Name }) => <code>{Name}</code>,
        Value: ({ Value }) => (Value === null ? <span class="tag">Secret</span> : <code>{Value}</code>),
        Changed: ({ UpdatedAt, By }) => `${relative(UpdatedAt)} by ${By}`,
        "Used by": ({ Services, Version }) =>
          Object.entries(Services)
            .map(([name, version]) => (version === Version ? name : `${name} (an earlier value)`))
            .join(", "),
        ...(hasRole("deploy") && { Actions: actions }),
      }}
    />
  );
}
