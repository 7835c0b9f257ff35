// The live state of the cluster, and the connection that delivers it.

import { computed, signal } from "@preact/signals";
import { Failure, hasSession, request, stream, type Reason } from "./api";
import type { ClusterState, Role, Task } from "./types";

/** The server sends a state every few seconds, so a longer silence means that it is unreachable. */
const SILENCE_LIMIT_MS = 30_000;
const RETRY_INTERVAL_MS = 1000;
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

/** Why the session has ended, if there was one. */
export const sessionEnd = signal<Failure>();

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
    // A connection that has worked for a while is retried at once, so that a removed token ends the page at once.
    const pause = new Promise((resolve) => setTimeout(resolve, RETRY_INTERVAL_MS));
    try {
      const login = await request<{ Methods: string[]; IsRequired: boolean; Reason: Reason | null }>("login");
      if (login.Reason && hasSession()) sessionEnd.value = new Failure(login.Reason.Message, login.Reason.Details);
      loginMethods.value = login.IsRequired ? login.Methods : null;
      if (login.IsRequired) return;
      await receiveStates();
    } catch (failure) {
      disconnection.value = (failure as Failure).message;
    }
    await pause;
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
