// A table of tasks, each with a terminal.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { command, relative } from "../format";
import { link } from "../router";
import { hasRole, hostnames } from "../state";
import type { Task } from "../types";
import { Badge, Command, Dialog } from "./basics";
import { taskName, taskState } from "./node-map";
import { Table } from "./table";

export function Tasks({ tasks }: { tasks: Task[] }): VNode {
  const [opened, setOpened] = useState<Task | null>(null);
  const host = (task: Task) => hostnames.value.get(task.NodeID ?? "") ?? "";
  const shell = (task: Task) =>
    ["running", "unhealthy"].includes(task.State) && <button onClick={() => setOpened(task)}>Terminal</button>;
  return (
    <>
      <Table
        title="Tasks"
        rows={{ data: tasks }}
        empty={["No tasks should be running."]}
        columns={{
          Task: (task) => <a href={link("services", task.Service)}>{taskName(task)}</a>,
          State: (task) => (
            <>
              <Badge state={taskState(task)} /> {task.Error}
            </>
          ),
          Node: (task) => host(task) && <a href={link("nodes", host(task))}>{host(task)}</a>,
          Created: (task) => relative(task.CreatedAt),
          ...(hasRole("deploy") && { Shell: shell }),
        }}
      />
      {opened && (
        <Dialog title={`${taskName(opened)} on ${host(opened)}`} isWide onClose={() => setOpened(null)}>
          <iframe title="Terminal" src={`/terminal.html#${opened.ID}`} />
          <Command text={command("exec", "-it", opened.ID, "sh")} />
        </Dialog>
      )}
    </>
  );
}
