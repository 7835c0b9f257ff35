// Logs in with a one-time link, an access token or single sign-on.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { Failure, request, setSession } from "../api";
import { Command, FailureNotice } from "../components/basics";
import { path } from "../router";
import { sessionEnd } from "../state";

const SIGN_ON_KEY = "sign-on";

interface SignOn {
  URL: string;
  State: string;
  Verifier: string;
}

const failure = signal<Failure>();
const report = (error: Failure): void => {
  failure.value = error;
};

async function logIn(attempt: object): Promise<void> {
  setSession((await request<{ Session: string }>("login", attempt)).Session);
}

/** Completes a login whose code is in the URL, and removes that code from the browser's history. */
export async function logInFromUrl(): Promise<void> {
  const code = new URLSearchParams(location.hash.slice(1)).get("login");
  const response = new URLSearchParams(location.search);
  if (!code && !response.has("state")) return;
  history.replaceState(null, "", "/");
  path.value = [];
  await (code ? logIn({ method: "link", code }) : finishSignOn(response)).catch(report);
}

async function startSignOn(): Promise<void> {
  const started = await request<SignOn>("login", { method: "sso-start" });
  sessionStorage.setItem(SIGN_ON_KEY, JSON.stringify(started));
  location.assign(started.URL);
}

async function finishSignOn(response: URLSearchParams): Promise<void> {
  const started: SignOn | null = JSON.parse(sessionStorage.getItem(SIGN_ON_KEY) ?? "null");
  sessionStorage.removeItem(SIGN_ON_KEY);
  if (started?.State !== response.get("state"))
    throw new Failure("This sign-on was not started in this tab. Try again.");
  if (response.has("error"))
    throw new Failure(
      `The provider refused the sign-on: ${response.get("error_description") ?? response.get("error")}`,
    );
  await logIn({ method: "sso-finish", code: response.get("code"), verifier: started.Verifier });
}

export function LoginPage({ methods }: { methods: string[] }): VNode {
  const submit = (event: Event) => {
    event.preventDefault();
    const token = String(new FormData(event.target as HTMLFormElement).get("token")).trim();
    logIn({ method: "token", token }).then(() => location.reload(), report);
  };
  return (
    <main class="login card">
      <img src="/icon.svg" alt="" width={40} height={40} />
      <h1>Log in</h1>
      <FailureNotice failure={failure.value ?? sessionEnd.value} />
      {methods.includes("link") && (
        <>
          <p>Open the link that this command prints. For a new link, press Enter in its terminal.</p>
          <Command text="cluster dashboard" />
        </>
      )}
      {methods.includes("sso") && (
        <button class="primary" onClick={() => startSignOn().catch(report)}>
          Use single sign-on
        </button>
      )}
      {methods.includes("token") && (
        <form class="stack" onSubmit={submit}>
          <label>
            Access token
            <input name="token" type="password" autocomplete="current-password" required />
          </label>
          <button class={methods.includes("sso") ? "" : "primary"}>Log in</button>
          <p class="muted">An operator of the cluster can create a token for you:</p>
          <Command text="cluster token create --role read NAME" />
        </form>
      )}
    </main>
  );
}
