// Volumes, backup targets, and the backups of one volume.

import type { VNode } from "preact";
import { backUp, restore } from "../actions";
import type { Failure } from "../api";
import { ActionButton } from "../components/action";
import { Badge, PageHeader } from "../components/basics";
import { Table } from "../components/table";
import { MINUTE, bytes, command, relative, time } from "../format";
import { useList, useResource } from "../resource";
import { link } from "../router";
import type { Stack } from "../stacks";
import { cluster } from "../state";
import type { Volume } from "../types";

interface Backup {
  ID: string;
  Target: string;
  CreatedAt: string;
  Size: number;
  Method: string;
  VerifiedAt: string | null;
}

const reference = ({ Name, Node, Scope }: Volume): string => (Scope === "local" ? `${Name}@${Node}` : Name);

function volumeState({ Node, Missing, Services }: Volume): string {
  const hosts = cluster.value.Nodes.filter(({ Hostname }) => Hostname === Node);
  if (hosts.length > 0 && hosts.every(({ Status }) => Status === "Down")) return "host down";
  return Missing ? "missing" : Services.length > 0 ? "ok" : "unused";
}

function describeStandby({ Standby }: Volume): string {
  if (!Standby) return "";
  const lag = Standby.LagSeconds === null ? "" : `, lag ${Math.ceil(Standby.LagSeconds)} s`;
  return `${Standby.Node} (${Standby.State}${lag})`.trimStart();
}

/** Lists the volumes at once, and adds their sizes when the nodes have measured them. */
function useVolumes(): { data?: Volume[]; failure?: Failure } {
  const { data, failure } = useList<Volume>("volumes");
  const measured = useResource<Volume[]>("sizes", () => "list/measured-volumes", null, 5 * MINUTE);
  const sizes = new Map(measured.data?.map((volume) => [reference(volume), volume.Size]));
  return { data: data?.map((volume) => ({ ...volume, Size: sizes.get(reference(volume)) ?? null })), failure };
}

/** The volumes of a stack, or else all. */
export function Volumes({ stack }: { stack?: Stack }): VNode {
  const { data, failure } = useVolumes();
  const isShown = ({ Labels, Services }: Volume) =>
    stack
      ? Labels.split(",").includes(`com.docker.stack.namespace=${stack.Name}`) ||
        stack.Services.some(({ Name }) => Services.includes(Name))
      : !Labels.includes("cluster.backup.scratch=");
  return (
    <Table
      title={stack ? "Volumes" : "All volumes"}
      rows={{ data: data?.filter(isShown), failure }}
      empty={["A volume is created when a service first mounts it."]}
      brief={["Name", "State"]}
      columns={{
        Name: (volume) =>
          volume.Standalone || volume.Found ? (
            volume.Name
          ) : (
            <a href={link("volumes", reference(volume))}>{volume.Name}</a>
          ),
        State: (volume) => <Badge state={volume.Standalone ? "standalone" : volumeState(volume)} />,
        Node: ({ Node }) => Node,
        ...(data?.some(({ Standby }) => Standby) && { Standby: describeStandby }),
        Size: ({ Size }) => (Size === null ? "–" : bytes(Size)),
        "Used by": ({ Services }) => Services.join(", "),
        "Last backup": ({ LastBackup }) => relative(LastBackup),
        "Last verified": ({ LastVerifiedBackup }) => relative(LastVerifiedBackup),
      }}
    />
  );
}

export function VolumesPage(): VNode {
  return (
    <>
      <PageHeader title="Volumes">Open a volume to back it up or to restore it.</PageHeader>
      <Volumes />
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
  const volume = useVolumes().data?.find((volume) => reference(volume) === name);
  const state = volume && volumeState(volume);
  const isLost = state === "host down" || state === "missing";
  const action = isLost ? !!newest?.length && restore(name) : volume && backUp(name);
  const facts = volume && [
    volume.Node && `On ${volume.Node}`,
    volume.Standby && `Standby: ${describeStandby(volume)}`,
    volume.Size !== null && bytes(volume.Size),
    volume.Services.length > 0 && `Used by ${volume.Services.join(", ")}`,
  ];
  return (
    <>
      <PageHeader title={name} actions={action && <ActionButton action={action} isPrimary />}>
        <Badge state={state ?? ""} />
        {facts?.filter(Boolean).join(" · ") ?? "Volume"}
      </PageHeader>
      {state === "host down" && (
        <p class="notice bad">
          The node {volume?.Node} has the data, and it is down.{" "}
          {volume?.Standby
            ? "The problems say whether its standby takes over."
            : "Bring it back, or restore a backup on another node."}
        </p>
      )}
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
