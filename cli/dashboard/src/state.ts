// The live state of the cluster, and the connection that delivers it.

import { computed, signal } from "@preact/signals";
import { request, stream, type Failure } from "./api";
import type { ClusterState, Role, Task } from "./types";

/** The server sends a state every few seconds, so a longer silence means that it is unreachable. */
const SILENCE_LIMIT_MS = 30_000;
const ROLES: Role[] = ["read", "deploy", "operator"];

export const cluster = signal<ClusterState>({
  Name: "",
  Role: "read",
  Limits: null,
  Stacks: {},
  Index: 0,
  IsStale: false,
  Problems: [],
  BackupProblems: [],
  Nodes: [],
  Services: [],
  Tasks: [],
});
/** Why the state is not being updated, if it is not. */
export const disconnection = signal<string | null>(null);
/** The available login methods, while a login is required. */
export const loginMethods = signal<string[] | null>(null);

export const hostnames = computed(() => new Map(cluster.value.Nodes.map((node) => [node.ID, node.Hostname])));

export const tasksByNode = computed(() => {
  const groups = new Map<string | null, Task[]>();
  for (const task of cluster.value.Tasks.filter((task) => task.State !== "complete")) {
    if (!groups.get(task.NodeID)?.push(task)) groups.set(task.NodeID, [task]);
  }
  return groups;
});

export function hasRole(role: Role): boolean {
  return ROLES.indexOf(cluster.value.Role) >= ROLES.indexOf(role);
}

/** Keeps the state current until a login is required. */
export async function stayConnected(): Promise<void> {
  for (;;) {
    try {
      const login = await request<{ Methods: string[]; IsRequired: boolean }>("login");
      loginMethods.value = login.IsRequired ? login.Methods : null;
      if (login.IsRequired) return;
      await receiveStates();
    } catch (failure) {
      disconnection.value = (failure as Failure).message;
    }
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

function receiveStates(): Promise<void> {
  return new Promise((resolve, reject) => {
    const giveUp = () => {
      states.cancel();
      reject(new Error("The server has stopped responding."));
    };
    let timer = setTimeout(giveUp, SILENCE_LIMIT_MS);
    const states = stream<ClusterState>({ state: {} }, (state) => {
      clearTimeout(timer);
      timer = setTimeout(giveUp, SILENCE_LIMIT_MS);
      cluster.value = sorted(state);
      disconnection.value = null;
    });
    states.finished.then(resolve, reject);
  });
}

function sorted(state: ClusterState): ClusterState {
  const { compare } = new Intl.Collator("en", { numeric: true });
  state.Nodes.sort((one, other) => compare(one.Hostname, other.Hostname));
  state.Services.sort((one, other) => compare(one.Name, other.Name));
  state.Tasks.sort((one, other) => compare(one.Service, other.Service) || one.Slot - other.Slot);
  return state;
}
