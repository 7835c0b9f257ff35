// The changes that users can make, each with its equivalent command.

import { command } from "./format";
import type { Role } from "./types";

export interface Action {
  verb: string;
  subject: string;
  description: string;
  /** The role that is needed. The default is deploy. */
  role?: Role;
  isDangerous?: boolean;
  /** A number that the user enters. */
  amount?: { label: string; initial: number; min: number };
  /** A request whose output is shown before the user confirms. */
  preview?: object;
  request: (amount: number) => object;
  command: (amount: number) => string;
}

export const scale = (service: string, initial: number): Action => ({
  verb: "Scale",
  subject: service,
  description: "Replicas are started or stopped until the service has this number.",
  amount: { label: "Replicas", initial, min: 0 },
  request: (replicas) => ({ type: "scale", service, replicas }),
  command: (replicas) => command("service", "scale", `${service}=${replicas}`),
});

export const restart = (service: string): Action => ({
  verb: "Restart",
  subject: service,
  description: "Every container is replaced in a rolling update. A job runs again.",
  request: () => ({ type: "restart", service }),
  command: () => command("service", "restart", service),
});

export const rollBack = (service: string, revision?: number): Action => ({
  verb: "Roll back",
  subject: service,
  description: `The service returns to ${revision ? `revision ${revision}` : "its previous revision"}. Its data does not change.`,
  request: () => ({ type: "roll-back", service, revision }),
  command: () => command("service", "rollback", ...(revision ? ["--to", revision] : []), service),
});

export const promote = (service: string): Action => ({
  verb: "Promote",
  subject: service,
  description: "The remaining replicas get the revision that the canaries run.",
  request: () => ({ type: "promote", service }),
  command: () => command("rollout", "promote", service),
});

export const resume = (service: string): Action => ({
  verb: "Resume",
  subject: service,
  description: "The update continues, and its failures so far are ignored.",
  request: () => ({ type: "resume", service }),
  command: () => command("rollout", "resume", service),
});

export const drain = (name: string, node: string): Action => ({
  verb: "Drain",
  subject: name,
  description: "The node's tasks move to other nodes, and it gets no new ones.",
  role: "operator",
  isDangerous: true,
  request: () => ({ type: "drain", node }),
  command: () => command("node", "drain", name),
});

export const activate = (name: string, node: string): Action => ({
  verb: "Activate",
  subject: name,
  description: "The node accepts tasks again.",
  role: "operator",
  request: () => ({ type: "activate", node }),
  command: () => command("node", "update", "--availability", "active", name),
});

export const backUp = (volume: string): Action => ({
  verb: "Back up",
  subject: volume,
  description: "The volume's services keep running. Closing this dialog cancels the backup.",
  request: () => ({ type: "back-up", volume }),
  command: () => command("volume", "backup", volume),
});

export const restore = (volume: string, backup: string): Action => ({
  verb: "Restore",
  subject: volume,
  description: "The current data is kept as another volume. Closing this dialog cancels the restore.",
  isDangerous: true,
  preview: { type: "restore", volume, backup, preview: true },
  request: () => ({ type: "restore", volume, backup, preview: false }),
  command: () => command("volume", "restore", "--at", backup.slice(0, 8), volume),
});

export const silence = (kind: string, target: string): Action => ({
  verb: "Silence",
  subject: target,
  description: "No notifications are sent for this time. The problem stays visible here.",
  role: kind === "service" ? "deploy" : "operator",
  amount: { label: "Hours", initial: 1, min: 1 },
  request: (hours) => ({ type: "silence", target, hours }),
  command: (hours) => command("alerts", "silence", "--for", `${hours}h`, target),
});

export const unsilence = (id: string): Action => ({
  verb: "End",
  subject: "the silence",
  description: "Alerts that are still open are sent at once.",
  request: () => ({ type: "unsilence", id }),
  command: () => command("alerts", "unsilence", id),
});
