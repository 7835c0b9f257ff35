// The JSON that several pages use. Its keys are those of the commands' JSON output.

export type Role = "read" | "deploy" | "operator";

export interface Problem {
  Severity: string;
  Rule: string;
  Kind: string;
  Name: string;
  Summary: string;
  Details: string[];
  Output: string;
  Next: string;
  /** The cause for each affected service. */
  Affected: Record<string, string>;
}

export interface ClusterNode {
  ID: string;
  Hostname: string;
  Status: string;
  Availability: string;
  ManagerStatus: string;
  EngineVersion: string;
  Address: string | null;
  Labels: Record<string, string>;
  CPUs: number;
  MemoryBytes: number;
}

export interface Service {
  Name: string;
  Mode: string;
  Replicas: string;
  State: string;
  Image: string;
  Ports: string;
  Stack: string | null;
  Scale: number | null;
  Version: number;
  Routes: string[];
  /** The message of the current revision. */
  Message: string | null;
  Job?: { Schedule: string | null; TimeZone: string | null; NextAt: string | null; Runs: Run[] };
  Rollout?: { State: string; Message: string; Updated: number; Total: number };
}

export interface Run {
  Number: number;
  StartedAt: number;
  EndedAt: number | null;
  Result: string;
}

export interface Release {
  Stack: string;
  Number: number;
  CreatedAt: string;
  By: string;
  Message: string;
  Origin: string;
  Commit: string;
  Result: string;
  FailedService: string;
  Reason: string;
  Output: string;
  ProbationUntil: string | null;
  Notes: string[];
  Changed: string[];
  /** Only the list of a stack's releases has this key. */
  Current?: boolean;
}

export interface StackRecord {
  Latest?: Release;
  /** The release that the stack runs. It is an earlier one if the latest was undone. */
  Current?: Release | null;
  Preview?: { Project: string; ExpiresAt: string; IsClosing: boolean };
}

export interface Change {
  Field: string;
  Before: string | null;
  After: string | null;
}

export interface Step {
  Action: "create" | "update" | "remove";
  Kind: string;
  Name: string;
  Changes: Change[];
  /** How the service is updated. */
  Safety: string;
}

export interface Plan {
  Origin: string;
  Steps: Step[];
  Notes: string[];
  Warnings: string[];
}

export interface Volume {
  Name: string;
  Node: string;
  Scope: string;
  Labels: string;
  Size: number | null;
  Services: string[];
  Standalone: boolean;
  Found: boolean;
  Missing: boolean;
  LastBackup: string | null;
  LastVerifiedBackup: string | null;
  Standby: { State: string; Node: string; LagSeconds: number | null } | null;
}

export interface Task {
  ID: string;
  Service: string;
  Slot: number;
  NodeID: string | null;
  State: string;
  CreatedAt: string;
  Error: string;
}

export interface ClusterState {
  Name: string;
  Role: Role;
  /** The stacks to which the token is limited, if it is. */
  Limits: string[] | null;
  Stacks: Record<string, StackRecord>;
  Index: number;
  IsStale: boolean;
  /** This is null if the managers are too old to report problems. */
  Problems: Problem[] | null;
  BackupProblems: { Problem: string; Fix: string }[];
  Nodes: ClusterNode[];
  Services: Service[];
  Tasks: Task[];
}

export interface Point {
  Seconds: number;
  CPUs: number;
  PeakCPUs: number;
  MemoryBytes: number;
  PeakMemoryBytes: number;
  ReceivedBytes: number;
  SentBytes: number;
  DiskUsedBytes: number;
  DiskSizeBytes: number;
  Requests: number;
  Errors: number;
  P50Seconds: number | null;
  P95Seconds: number | null;
}

export interface Series {
  Name: string;
  Start: string;
  StepSeconds: number;
  Total: Point;
  Points: (Point | null)[];
}

export interface ClusterEvent {
  Type: string;
  Action: string;
  Message: string;
  time: number;
  timeNano: number;
  Actor: { Attributes: Record<string, string> };
}

/** A period, in milliseconds since the epoch. */
export interface TimeRange {
  since: number;
  until: number;
}
