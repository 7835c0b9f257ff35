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
  Rollout?: { State: string; Message: string; Updated: number; Total: number };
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
  Actor: { Attributes: Record<string, string> };
}

/** A period, in milliseconds since the epoch. */
export interface TimeRange {
  since: number;
  until: number;
}
