// The stacks, as they follow from the live state.

import { computed } from "@preact/signals";
import { tone } from "./components/basics";
import { combine } from "./series";
import { cluster } from "./state";
import type { Problem, Series, Service, StackRecord } from "./types";

export interface Stack extends StackRecord {
  Name: string;
  State: string;
  Services: Service[];
  Routes: string[];
}

export function problemsOf(services: Service[]): Problem[] {
  const concerns = ({ Kind, Name, Affected }: Problem, service: Service) =>
    (Kind === "service" && Name === service.Name) || Object.hasOwn(Affected, service.Name);
  return cluster.value.Problems?.filter((problem) => services.some((service) => concerns(problem, service))) ?? [];
}

/** Returns the state of the worst service, unless a release is under way or a problem is worse. */
function stateOf({ Latest, Preview }: StackRecord, services: Service[]): string {
  if (Preview?.IsClosing) return "closing";
  if (Latest?.Result === "in progress") return Latest.FailedService ? "undoing" : "deploying";
  if (services.length === 0) return "removed";
  const states = services.filter(({ Job }) => !Job).map(({ State }) => State.replace(/[ ,]*\d+\/\d+$/, ""));
  const problems = problemsOf(services).map(({ Severity }) => Severity);
  const worst = ["bad", "warn", "busy"].flatMap((wanted) =>
    [...states, ...problems].filter((state) => tone(state) === wanted),
  );
  const isEntryAsleep = services.some(({ State, Routes }) => State === "sleeping" && Routes.length > 0);
  const common = ["sleeping", "stopped"].find((state) => states.length > 0 && states.every((other) => other === state));
  return worst[0] ?? common ?? (isEntryAsleep ? "sleeping" : "ok");
}

/** Describes a stack, which may have been removed. */
export function stackNamed(Name: string): Stack {
  const { Stacks, Services: all } = cluster.value;
  const record = (Object.hasOwn(Stacks, Name) && Stacks[Name]) || {};
  const Services = all.filter((service) => service.Stack === Name);
  return {
    ...record,
    Name,
    Services,
    State: stateOf(record, Services),
    Routes: [...new Set(Services.flatMap(({ Routes }) => Routes))],
  };
}

/** The stacks that have services, and the previews, by name. */
export const stacks = computed(() => {
  const { Stacks, Services } = cluster.value;
  const previews = Object.keys(Stacks).filter((name) => Stacks[name]?.Preview);
  return [...new Set([...Services.flatMap(({ Stack }) => Stack ?? []), ...previews])].sort().map(stackNamed);
});

export function previewsOf(project: string): Stack[] {
  return stacks.value.filter(({ Preview }) => Preview?.Project === project);
}

/** Adds up the history of a stack's routes. */
export function trafficOf({ Routes }: Stack, history: Map<string, Series>): Series | undefined {
  return combine(Routes.flatMap((route) => history.get(route) ?? []));
}
