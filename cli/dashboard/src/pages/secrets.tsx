// Secrets and configs, without their values.

import type { VNode } from "preact";
import { rotateSecret } from "../actions";
import { ActionButton } from "../components/action";
import { PageHeader } from "../components/basics";
import { Table } from "../components/table";
import { relative, sentence } from "../format";
import { useList } from "../resource";
import { hasRole } from "../state";

interface StoredFile {
  Name: string;
  CurrentVersion: number;
  UpdatedAt: string;
  Services: string[];
}

export function SecretsPage(): VNode {
  return (
    <>
      <PageHeader title="Secrets">The dashboard never receives their values.</PageHeader>
      <Files kind="secret" />
      <Files kind="config" />
    </>
  );
}

function Files({ kind }: { kind: string }): VNode {
  return (
    <Table
      title={sentence(`${kind}s`)}
      rows={useList<StoredFile>(`${kind}s`)}
      empty={[`There are no ${kind}s.`, `cluster ${kind} create NAME FILE`]}
      columns={{
        Name: ({ Name }) => Name,
        Version: ({ CurrentVersion }) => CurrentVersion,
        Changed: ({ UpdatedAt }) => relative(UpdatedAt),
        "Used by": ({ Services }) => Services.join(", "),
        ...(kind === "secret" &&
          hasRole("deploy") && { Action: ({ Name }: StoredFile) => <ActionButton action={rotateSecret(Name)} /> }),
      }}
    />
  );
}
