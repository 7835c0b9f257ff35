// Deploys a pasted Compose file, after its plan has been shown.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ProgressView, useRunner } from "../components/action";
import { Card, Command, Empty, PageHeader } from "../components/basics";
import { command, plural } from "../format";
import { link } from "../router";
import type { Plan } from "../types";

const EXAMPLE = "services:\n  web:\n    image: nginx\n    x-route: https://example.com";

export function DeployPage(): VNode {
  const [project, setProject] = useState({ name: "", compose: "", env: "" });
  const [planned, setPlanned] = useState<typeof project>();
  const [progress, run] = useRunner();
  const field = (key: keyof typeof project) => ({
    value: project[key],
    spellcheck: false,
    onInput: (event: Event) => setProject({ ...project, [key]: (event.target as HTMLInputElement).value }),
  });
  const plan = async (event: Event) => {
    event.preventDefault();
    setPlanned(project);
    await run({ type: "deploy", project });
  };
  const deploy = async () => {
    if (await run({ type: "deploy", project, approved: progress.plan })) location.hash = link("stacks", project.name);
  };
  const isCurrent = planned === project;
  return (
    <>
      <PageHeader title="Deploy">
        Nothing changes until you have seen the plan. Builds and local files need the command line.
      </PageHeader>
      <div class="columns">
        <Card title="Application">
          <form class="item" onSubmit={plan}>
            <label>
              Stack name
              <input required {...field("name")} />
            </label>
            <label>
              Compose file
              <textarea required rows={16} placeholder={EXAMPLE} {...field("compose")} />
            </label>
            <label>
              Variables, as in .env
              <textarea rows={2} {...field("env")} />
            </label>
            <button disabled={!!progress.activity}>Show plan</button>
          </form>
        </Card>
        <Card title="Plan">
          {isCurrent || progress.activity ? (
            <div class="item">
              <ProgressView {...progress} />
              {isCurrent && progress.plan && <Approval name={project.name} plan={progress.plan} onDeploy={deploy} />}
            </div>
          ) : (
            <Empty>The plan lists what will be created, changed and removed.</Empty>
          )}
        </Card>
      </div>
    </>
  );
}

/** A plan that removes something is applied only after the user has typed the stack's name. */
function Approval({ name, plan, onDeploy }: { name: string; plan: Plan; onDeploy: () => void }): VNode {
  const [typed, setTyped] = useState("");
  const removals = plan.Steps.filter((step) => step.Action === "remove").length;
  return (
    <>
      <Command text={command("deploy", "-p", name)} />
      {removals > 0 && (
        <label>
          This removes {plural(removals, "object")}. Type {name} to confirm
          <input autocomplete="off" value={typed} onInput={(event) => setTyped(event.currentTarget.value)} />
        </label>
      )}
      <button class={removals > 0 ? "danger" : "primary"} disabled={removals > 0 && typed !== name} onClick={onDeploy}>
        Deploy
      </button>
    </>
  );
}
