// Volumes, backup targets, and the backups of one volume.

import type { VNode } from "preact";
import { backUp, restore } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, PageHeader } from "../components/basics";
import { Table } from "../components/table";
import { bytes, command, relative, time } from "../format";
import { useList } from "../resource";
import { link } from "../router";

interface Volume {
  Name: string;
  Node: string;
  Scope: string;
  Services: string[];
  Standalone: boolean;
  Found: boolean;
  LastBackup: string | null;
  LastVerifiedBackup: string | null;
}

interface Backup {
  ID: string;
  Target: string;
  CreatedAt: string;
  Size: number;
  Method: string;
  VerifiedAt: string | null;
}

export function VolumesPage(): VNode {
  return (
    <>
      <PageHeader title="Volumes">Open a volume to back it up or to restore it.</PageHeader>
      <Table
        title="All volumes"
        rows={useList<Volume>("volumes")}
        empty={["A volume is created when a service first mounts it."]}
        columns={{
          Name: ({ Name, Node, Scope, Standalone, Found }) =>
            Standalone || Found ? (
              Name
            ) : (
              <a href={link("volumes", Scope === "local" ? `${Name}@${Node}` : Name)}>{Name}</a>
            ),
          Node: ({ Node }) => Node,
          "Used by": ({ Services }) => Services.join(", "),
          "Last backup": ({ LastBackup }) => relative(LastBackup),
          "Last verified": ({ LastVerifiedBackup }) => relative(LastVerifiedBackup),
        }}
      />
      <Table
        title="Backup targets"
        rows={useList<{ Name: string; Location: string }>("targets")}
        empty={["Nothing is backed up yet. One target protects all volumes:", "cluster backup-target create --help"]}
        columns={{ Name: ({ Name }) => Name, Location: ({ Location }) => <code>{Location}</code> }}
      />
    </>
  );
}

export function VolumePage({ name }: { name: string }): VNode {
  const { data, failure } = useList<Backup>("backups", name);
  const newest = data?.toSorted((one, other) => other.CreatedAt.localeCompare(one.CreatedAt));
  return (
    <>
      <PageHeader title={name} actions={<ActionButton action={backUp(name)} isPrimary />}>
        Volume
      </PageHeader>
      <Table
        title="Backups"
        rows={{ data: newest, failure }}
        empty={["This volume has no backup.", command("volume", "backup", name)]}
        columns={{
          ID: ({ ID }) => <code>{ID.slice(0, 8)}</code>,
          Created: ({ CreatedAt }) => time(CreatedAt),
          Target: ({ Target }) => Target,
          Size: ({ Size }) => bytes(Size),
          Method: ({ Method }) => Method,
          Test: ({ VerifiedAt }) => <Badge state={VerifiedAt ? "verified" : "not tested"} />,
          Action: ({ ID }) => <ActionButton action={restore(name, ID)} />,
        }}
      />
    </>
  );
}
