// The lists of stacks and of previews.

import type { VNode } from "preact";
import { closePreview } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, PageHeader, RouteLink } from "../components/basics";
import { releaseTitle } from "../components/releases";
import { Table } from "../components/table";
import { relative } from "../format";
import { link } from "../router";
import { stacks, type Stack } from "../stacks";
import { hasRole } from "../state";

const COLUMNS = {
  Name: ({ Name }: Stack) => <a href={link("stacks", Name)}>{Name}</a>,
  State: ({ State }: Stack) => <Badge state={State} />,
  URL: ({ Routes }: Stack) => (
    <span class="row">
      {Routes.map((route) => (
        <RouteLink route={route} />
      ))}
    </span>
  ),
  Release: ({ Name, Current }: Stack) =>
    Current && (
      <>
        <a href={link("stacks", Name, "releases")}>{Current.Number}</a>{" "}
        <span class="muted">{releaseTitle(Current)}</span>
      </>
    ),
  Deployed: ({ Current }: Stack) => Current && `${relative(Current.CreatedAt)} by ${Current.By}`,
};

export function StacksPage(): VNode {
  const previews = stacks.value.filter(({ Preview }) => Preview);
  return (
    <>
      <PageHeader title="Stacks">A stack is an application from a Compose file.</PageHeader>
      <Table
        title="All stacks"
        rows={{ data: stacks.value.filter(({ Preview }) => !Preview) }}
        empty={["There are no stacks. Run this beside a Compose file:", "cluster deploy"]}
        brief={["Name", "State"]}
        columns={{ ...COLUMNS, Services: ({ Services }) => Services.length }}
      />
      <Previews previews={previews} />
    </>
  );
}

export function Previews({ previews }: { previews: Stack[] }): VNode {
  const close = ({ Name, Preview }: Stack) =>
    !Preview?.IsClosing && <ActionButton action={{ ...closePreview(Name), next: undefined }} />;
  return (
    <Table
      title="Previews"
      rows={{ data: previews }}
      empty={[
        "A preview is a temporary copy of a stack, for example for a pull request.",
        "cluster deploy --preview NAME",
      ]}
      brief={["Name", "State"]}
      columns={{
        ...COLUMNS,
        Expires: ({ Preview }) => relative(Preview?.ExpiresAt ?? null),
        ...(hasRole("deploy") && { Action: close }),
      }}
    />
  );
}
