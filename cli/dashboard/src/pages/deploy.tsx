// Deploys a pasted Compose file, after its plan has been shown.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ProgressView, useRunner } from "../components/action";
import { Card, Command, Empty, PageHeader } from "../components/basics";
import { command } from "../format";
import { link } from "../router";

const EXAMPLE = "services:\n  web:\n    image: nginx\n    x-route: https://example.com";

export function DeployPage(): VNode {
  const [project, setProject] = useState({ name: "", compose: "", env: "" });
  const [planned, setPlanned] = useState<{ project: typeof project; approved?: string }>();
  const [progress, run] = useRunner();
  const field = (key: keyof typeof project) => ({
    value: project[key],
    spellcheck: false,
    onInput: (event: Event) => setProject({ ...project, [key]: (event.target as HTMLInputElement).value }),
  });
  const plan = async (event: Event) => {
    event.preventDefault();
    setPlanned({ project, approved: (await run({ type: "deploy", project }))?.[0] });
  };
  const deploy = async () => {
    setPlanned({ project });
    if (await run({ type: "deploy", ...planned })) location.hash = link("stacks", project.name);
  };
  const isCurrent = planned?.project === project;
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
              {isCurrent && planned.approved && (
                <>
                  <Command text={command("deploy", "-p", project.name)} />
                  <button class="primary" onClick={deploy}>
                    Deploy
                  </button>
                </>
              )}
            </div>
          ) : (
            <Empty>The plan lists what will be created, changed and removed.</Empty>
          )}
        </Card>
      </div>
    </>
  );
}
