// The changes that users can make, each with its equivalent command.

import { command } from "./format";
import { link } from "./router";
import type { Plan, Role, Service } from "./types";

/** What the user has entered, by the name of the field. A checkbox is "on" or empty. */
export type Values = Partial<Record<string, string>>;

export interface Field {
  name: string;
  label: string;
  type: "number" | "text" | "secret" | "checkbox" | "select";
  initial?: string;
  min?: number;
  options?: string[];
  isOptional?: boolean;
}

export interface Action {
  verb: string;
  subject: string;
  /** The text of the button that opens the dialog, if it is not the verb. */
  label?: string;
  description: string;
  /** The role that is needed. The default is deploy. */
  role?: Role;
  isDangerous?: boolean;
  fields?: Field[];
  /** A request whose output is shown before the user confirms. */
  preview?: object;
  /** Whether the request first returns a plan, which the user then approves. */
  hasPlan?: boolean;
  request: (values: Values) => object;
  command: (values: Values, plan?: Plan) => string;
  /** The page that shows the result. */
  next?: (values: Values) => string;
}

export const scale = (service: string, initial: number): Action => ({
  verb: "Scale",
  subject: service,
  description: "Replicas are started or stopped until the service has this number.",
  fields: [{ name: "replicas", label: "Replicas", type: "number", initial: String(initial), min: 0 }],
  request: ({ replicas }) => ({ type: "scale", service, replicas: Number(replicas) }),
  command: ({ replicas }) => command("service", "scale", `${service}=${replicas}`),
});

export const restart = ({ Name: service, Job }: Service): Action => ({
  verb: Job ? "Run now" : "Restart",
  subject: service,
  description: Job
    ? "The job runs once with its current settings."
    : "Every container is replaced in a rolling update.",
  request: () => ({ type: "restart", service }),
  command: () => command("service", "restart", service),
});

export const rollBack = (service: string, revision?: number): Action => ({
  verb: "Roll back",
  subject: service,
  description: "The service gets the image, settings and secret versions of that revision. Its data does not change.",
  hasPlan: true,
  request: () => ({ type: "roll-back", service, revision }),
  command: (_, plan) => {
    const target = revision ?? plan?.Origin.match(/\d+$/)?.[0];
    return command("service", "rollback", ...(target ? ["--to", target] : []), service);
  },
});

export const rollBackStack = (stack: string, to?: number): Action => ({
  verb: "Roll back",
  subject: stack,
  description:
    "All services return as one new release. Data is not restored, secrets and variables keep their values, and no job runs again.",
  hasPlan: true,
  request: () => ({ type: "roll-back-stack", stack, to }),
  command: () => command("rollback", "-p", stack, ...(to ? ["--to", to] : [])),
  next: () => link("stacks", stack, "releases"),
});

/** Promotes between `stack` and one of `others`, in the given direction. */
export function promoteStack(stack: string, direction: "to" | "from", others: string[]): Action {
  const ends = ({ other = "" }: Values) =>
    direction === "to" ? { stack: other, from: stack } : { stack, from: other };
  return {
    verb: "Promote",
    label: `Promote ${direction}…`,
    subject: direction === "to" ? stack : `to ${stack}`,
    description:
      "The target's services get the exact images of the source's last successful release, and keep their own settings. The command also applies the Compose file.",
    fields: [{ name: "other", label: direction === "to" ? "Target" : "Source", type: "select", options: others }],
    hasPlan: true,
    request: (values) => ({ type: "promote-stack", ...ends(values) }),
    command: (values) => command("deploy", "-p", ends(values).stack || "STACK", "--from", ends(values).from || "STACK"),
    next: (values) => link("stacks", ends(values).stack, "releases"),
  };
}

export const closePreview = (stack: string): Action => ({
  verb: "Close preview",
  subject: stack,
  description: "The preview is removed with its volumes and their data. This cannot be undone.",
  isDangerous: true,
  request: () => ({ type: "close-preview", stack }),
  command: () => command("down", "--preview", stack),
  next: () => link(),
});

/** Changes the variable `known`, or adds one. */
export const setVariable = (stack: string, known?: { Name: string; Value: string | null }): Action => ({
  verb: known ? "Change" : "Add",
  label: known ? undefined : "Add variable",
  subject: known?.Name ?? "a variable",
  description:
    "The services that use a secret variable are updated in one release. A plain one applies from the next deploy.",
  fields: [
    ...(known ? [] : [{ name: "name", label: "Name", type: "text" } as const]),
    {
      name: "value",
      label: "Value",
      type: "secret",
      initial: known?.Value ?? "",
      isOptional: !known || known.Value !== null,
    },
    {
      name: "plain",
      label: "Store it as plain text, which every reader of the stack can see",
      type: "checkbox",
      initial: typeof known?.Value === "string" ? "on" : "",
    },
  ],
  request: ({ name = known?.Name, value, plain }) => ({ type: "set-variable", stack, name, value, plain: !!plain }),
  command: ({ name = known?.Name, plain }) =>
    command(
      "env",
      "set",
      "-p",
      stack,
      ...(plain ? ["--plain"] : known?.Value ? ["--plain=false"] : []),
      name || "NAME",
      "-",
    ),
});

export const removeVariable = (stack: string, name: string): Action => ({
  verb: "Remove",
  subject: name,
  description: "The value is deleted. A variable that a service uses cannot be removed.",
  isDangerous: true,
  request: () => ({ type: "remove-variable", stack, name }),
  command: () => command("env", "rm", "-p", stack, name),
});

export const rotateSecret = (secret: string): Action => ({
  verb: "Rotate",
  subject: secret,
  description: "The secret gets a new version, and the services that use it are updated.",
  fields: [{ name: "value", label: "New value", type: "secret" }],
  request: ({ value }) => ({ type: "rotate-secret", secret, value }),
  command: () => command("secret", "update", secret, "-"),
});

export const addChannel = (): Action => ({
  verb: "Add",
  label: "Add channel",
  subject: "a channel",
  description:
    "The URL of Slack, Discord, Telegram, ntfy, a mail server or a webhook gets a test message, and then all alerts.",
  role: "operator",
  fields: [
    { name: "url", label: "URL", type: "text" },
    { name: "name", label: "Name (optional)", type: "text", isOptional: true },
  ],
  request: ({ url, name }) => ({ type: "add-channel", url, name }),
  command: ({ name }) => command("notify", "add", ...(name ? ["--name", name] : []), "-"),
});

export const testChannel = (channel: string): Action => ({
  verb: "Test",
  subject: channel,
  description: "The channel gets a test message.",
  role: "operator",
  request: () => ({ type: "test-channel", channel }),
  command: () => command("notify", "test", channel),
});

export const removeChannel = (channel: string): Action => ({
  verb: "Remove",
  subject: channel,
  description: "The channel gets no more messages. Without any channel, alerts are off.",
  role: "operator",
  isDangerous: true,
  request: () => ({ type: "remove-channel", channel }),
  command: () => command("notify", "rm", channel),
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
  description: "The node gets no new tasks, and its tasks move to other nodes if they can.",
  preview: { type: "predict-drain", node },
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

/** Restores a backup, or else the newest one. */
export const restore = (volume: string, backup?: string): Action => ({
  verb: "Restore",
  subject: volume,
  description: "The current data is kept as another volume. Closing this dialog cancels the restore.",
  isDangerous: true,
  preview: { type: "restore", volume, backup, preview: true },
  request: () => ({ type: "restore", volume, backup, preview: false }),
  command: () => command("volume", "restore", ...(backup ? ["--at", backup.slice(0, 8)] : []), volume),
});

export const silence = (kind: string, target: string): Action => ({
  verb: "Silence",
  subject: target,
  description: "No notifications are sent for this time. The problem stays visible here.",
  role: kind === "service" ? "deploy" : "operator",
  fields: [{ name: "hours", label: "Hours", type: "number", initial: "1", min: 1 }],
  request: ({ hours }) => ({ type: "silence", target, hours: Number(hours) }),
  command: ({ hours }) => command("alerts", "silence", "--for", `${hours}h`, target),
});

export const unsilence = (id: string): Action => ({
  verb: "End",
  subject: "the silence",
  description: "Alerts that are still open are sent at once.",
  request: () => ({ type: "unsilence", id }),
  command: () => command("alerts", "unsilence", id),
});
