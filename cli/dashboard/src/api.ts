// Requests to the dashboard's server.

const SESSION_KEY = "session";

/** An error with the causes and fixes that the command line would print. */
export class Failure extends Error {
  constructor(
    message: string,
    readonly details: string[] = [],
  ) {
    super(message);
  }
}

export interface Reason {
  Message: string;
  Details: string[];
}

interface Outcome {
  Failure?: Reason;
  Done?: true;
}

export function setSession(session: string | null): void {
  if (session === null) localStorage.removeItem(SESSION_KEY);
  else localStorage.setItem(SESSION_KEY, session);
}

export function hasSession(): boolean {
  return localStorage.getItem(SESSION_KEY) !== null;
}

/** Calls `listener` when another tab logs out. */
export function onLogout(listener: () => void): void {
  addEventListener("storage", (event) => event.key === SESSION_KEY && event.newValue === null && listener());
}

function session(): string {
  return localStorage.getItem(SESSION_KEY) ?? "none";
}

/** Sends a GET request, or a POST request if there is a body. */
export async function request<T>(path: string, body?: object): Promise<T> {
  const headers = { Authorization: `Bearer ${session()}`, "Content-Type": "application/json" };
  const options = {
    method: body ? "POST" : "GET",
    headers,
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(60_000),
  };
  const response = await fetch(`/api/${path}`, options).catch(() => {
    throw new Failure("The dashboard's server cannot be reached.");
  });
  if (response.ok) return response.json();
  const outcome: Outcome = await response.json().catch(() => ({}));
  throw new Failure(
    outcome.Failure?.Message ?? `The server responded with status ${response.status}.`,
    outcome.Failure?.Details,
  );
}

export function query(parameters: Record<string, string | number | undefined>): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return new URLSearchParams(given.map(([key, value]) => [key, String(value)])).toString();
}

export interface Stream {
  /** Resolves only if the server has reported success. It never settles after `cancel`. */
  finished: Promise<void>;
  send(data: string | Uint8Array<ArrayBuffer>): void;
  cancel(): void;
}

/** Sends a request over a WebSocket, and passes each message to `receive`. */
export function stream<T>(parameters: object, receive: (message: T) => void): Stream {
  const socket = new WebSocket(`${location.origin.replace("http", "ws")}/api/socket`, ["cluster", session()]);
  socket.binaryType = "arraybuffer";
  socket.onopen = () => socket.send(JSON.stringify(parameters));
  const finished = new Promise<void>((resolve, reject) => {
    socket.onclose = () => reject(new Failure("The connection to the dashboard's server was lost."));
    socket.onmessage = ({ data }) => {
      const message: T & Outcome = typeof data === "string" ? JSON.parse(data) : data;
      if (message.Failure) reject(new Failure(message.Failure.Message, message.Failure.Details));
      else if (message.Done) resolve();
      else receive(message);
    };
  });
  return {
    finished,
    send: (data) => socket.readyState === WebSocket.OPEN && socket.send(data),
    cancel() {
      socket.onclose = socket.onmessage = null;
      socket.onopen = () => socket.close();
      if (socket.readyState === WebSocket.OPEN) socket.close();
    },
  };
}
