// The buttons that resolve a problem.

import type { VNode } from "preact";
import {
  activate,
  backUp,
  promote,
  restart,
  restore,
  resume,
  rollBack,
  rollBackStack,
  scale,
  testChannel,
  type Action,
} from "../actions";
import { DAY } from "../format";
import { useList } from "../resource";
import { link, linkToObject } from "../router";
import { stackNamed } from "../stacks";
import { cluster } from "../state";
import type { Problem, Service, Volume } from "../types";
import { ActionButton } from "./action";

/** The rules of the problems that a bad release can cause. */
const RELEASE_RULES = ["crash-loop", "service-down", "route-errors", "out-of-memory"];

const serviceNamed = (name: string): Service | undefined => cluster.value.Services.find(({ Name }) => Name === name);

function activateHost(host: string): Action | undefined {
  const node = cluster.value.Nodes.find(({ Hostname }) => Hostname === host);
  return node && activate(host, node.ID);
}

/** The commands that have an action. The managers choose the advice, so that all views agree on it. */
const COMMANDS: [RegExp, (...words: string[]) => Action | undefined][] = [
  [/^(?:rollback -p|stack rollback) (\S+)$/, (stack) => rollBackStack(stack)],
  [/^service rollback (?:--to (\d+) )?(\S+)$/, (to, service) => rollBack(service, Number(to) || undefined)],
  [/^service restart (\S+)$/, (name) => [serviceNamed(name) ?? []].flat().map(restart)[0]],
  [/^service scale (?:--detach )?(\S+)=(\d+)$/, (service, replicas) => scale(service, Number(replicas))],
  [/^rollout resume (\S+)$/, resume],
  [/^rollout promote (\S+)$/, promote],
  [/^node update --availability active (\S+)$/, activateHost],
  [/^volume backup (\S+)$/, backUp],
  [/^volume restore (?:--at (\w+) )?(\S+)$/, (backup, volume) => restore(volume, backup)],
  [/^notify test (\S+)$/, testChannel],
];

/** Returns the actions for the commands in a text. */
function advised(advice: string): Action[] {
  return [...advice.matchAll(/\bcluster ([^;`]+)/g)].flatMap(([, command = ""]) =>
    COMMANDS.flatMap(([pattern, action]) => {
      const match = pattern.exec(command.trim());
      return (match && action(...match.slice(1))) ?? [];
    }),
  );
}

export function AdviceButtons({ advice }: { advice: string }): VNode {
  return (
    <>
      {advised(advice).map((action) => (
        <ActionButton action={action} />
      ))}
    </>
  );
}

/** Returns what may help if the advice is only to investigate. */
function fallback({ Kind, Name, Rule }: Problem): Action[] {
  const service = Kind === "service" ? serviceNamed(Name) : undefined;
  if (service?.Job && Rule === "job-failed") return [restart(service)];
  if (!service || !RELEASE_RULES.includes(Rule)) return [];
  const latest = service.Stack ? stackNamed(service.Stack).Latest : undefined;
  if (!latest || latest.Number === 1 || latest.Origin.startsWith("rollback")) return [];
  const isInEffect = ["succeeded", "failed"].includes(latest.Result);
  const isRecent = Date.now() - Date.parse(latest.CreatedAt) < DAY;
  return isInEffect && isRecent && latest.Changed.includes(Name) ? [rollBackStack(latest.Stack)] : [];
}

export function Remedies({ problem }: { problem: Problem }): VNode {
  const { Kind, Name, Rule, Next } = problem;
  const actions = [advised(Next), fallback(problem)].find(({ length }) => length > 0) ?? [];
  const isService = Kind === "service";
  const tab = ["route-errors", "latency"].includes(Rule) ? "requests" : "logs";
  return (
    <>
      <a class="button" href={isService ? link("services", Name, tab) : linkToObject(Kind, Name)}>
        {isService ? `Show ${tab}` : "Show details"}
      </a>
      {actions.map((action) => (
        <ActionButton action={action} isPrimary />
      ))}
      {Rule === "node-down" && <Restores host={Name} offered={actions.map(({ subject }) => subject)} />}
    </>
  );
}

/** Offers to restore each volume that services wait for on a dead host. */
function Restores({ host, offered }: { host: string; offered: string[] }): VNode {
  const isLost = ({ Name, Node, Scope, Services, LastBackup }: Volume) =>
    Node === host && Scope !== "local" && Services.length > 0 && LastBackup && !offered.includes(Name);
  const lost = useList<Volume>("volumes").data?.filter(isLost);
  return (
    <>
      {lost?.map(({ Name }) => (
        <ActionButton action={{ ...restore(Name), label: `Restore ${Name}` }} isPrimary />
      ))}
    </>
  );
}
