// Shows live logs, or searches the logs of a period.

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { stream, type Failure } from "../api";
import { DAY, HOUR, command, time } from "../format";
import { disconnection } from "../state";
import type { TimeRange } from "../types";
import { Card, Choice, Command, FailureNotice } from "./basics";

const MAX_LINES = 2000;
const REDRAW_INTERVAL_MS = 150;
const PERIODS = { Live: 0, "1h": HOUR, "24h": DAY, "14d": 14 * DAY };
const ERROR_WORDS =
  /\b(error|fatal|panic|panicked|critical|exception|traceback)\b(?![=:"]+ ?(null|nil|none|false|0)\b)/i;
const COLOR_CODES = /\x1b\[[\d;]*m/g;

/** A line without a time is a notice that some logs are missing. */
interface Line {
  Time: number | null;
  Source: string;
  Text: string;
}

interface Received {
  lines: VNode[];
  notices: string[];
  isComplete?: boolean;
  failure?: Failure;
}

function useLines(name: string, pattern: string, period: number | TimeRange): Received {
  const [shown, setShown] = useState<Received>({ lines: [], notices: [] });
  const isConnected = disconnection.value === null;
  useEffect(() => {
    if (!isConnected) return;
    const range = typeof period === "number" ? { since: period ? Date.now() - period : undefined } : period;
    let received: Received = { lines: [], notices: [] };
    let count = 0;
    const logs = stream<{ Lines: Line[] }>({ logs: { name, pattern, ...range } }, ({ Lines }) => {
      const notices = Lines.filter((line) => line.Time === null).map((line) => `${line.Source}: ${line.Text}`);
      const lines = Lines.flatMap(({ Time, Source, Text }) =>
        Time === null ? (
          []
        ) : (
          <div key={count++} class={ERROR_WORDS.test(Text.replace(COLOR_CODES, "")) ? "error" : undefined}>
            <time>{time(Time)}</time> <b>{Source}</b> <bdi>{Text.replace(COLOR_CODES, "")}</bdi>
          </div>
        ),
      );
      received = {
        lines: [...received.lines, ...lines].slice(-MAX_LINES),
        notices: [...new Set([...received.notices, ...notices])],
      };
    });
    logs.finished.then(
      () => (received = { ...received, isComplete: true }),
      (failure) => (received = { ...received, failure }),
    );
    const timer = setInterval(() => setShown(received), REDRAW_INTERVAL_MS);
    return () => {
      clearInterval(timer);
      logs.cancel();
    };
  }, [name, pattern, period, isConnected]);
  return shown;
}

function equivalent(name: string, pattern: string, period: number | TimeRange): string {
  const iso = (at: number) => new Date(at).toISOString();
  const flags =
    typeof period !== "number"
      ? ["--since", iso(period.since), "--until", iso(period.until)]
      : period
        ? ["--since", `${period / HOUR}h`]
        : ["--follow"];
  return command("logs", ...flags, "--tail", 500, ...(pattern ? ["--grep", pattern] : []), name);
}

/** A service that was removed has only archives. */
export function Logs({
  name,
  range,
  isRemoved,
}: {
  name: string;
  range?: TimeRange | null;
  isRemoved: boolean;
}): VNode {
  const [pattern, setPattern] = useState("");
  const [chosen, setChosen] = useState(isRemoved ? PERIODS["14d"] : 0);
  const period = range ?? chosen;
  const { lines, notices, isComplete, failure } = useLines(name, pattern, period);
  const [paused, setPaused] = useState<VNode[] | null>(null);
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => setPaused(null), [pattern, period]);
  useLayoutEffect(() => {
    if (!paused) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [lines, paused]);
  const onScroll = ({ scrollHeight, scrollTop, clientHeight }: Element) =>
    setPaused(scrollHeight - scrollTop - clientHeight > 40 ? (paused ?? lines) : null);
  const actions = (
    <>
      {paused && <button onClick={() => setPaused(null)}>Jump to the end</button>}
      <input
        type="search"
        aria-label="Search the logs"
        placeholder="Regular expression ↵"
        onChange={(event) => setPattern(event.currentTarget.value)}
      />
      {!range && <Choice label="Period of the logs" options={PERIODS} value={chosen} onChange={setChosen} />}
    </>
  );
  return (
    <Card title={range ? "Logs in the selected range" : "Logs"} actions={actions}>
      <FailureNotice failure={failure} />
      {notices.map((notice) => (
        <p class="notice warn">{notice}</p>
      ))}
      <div
        ref={box}
        class="logs"
        role="log"
        aria-live="off"
        aria-label="Log lines"
        tabIndex={0}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        {paused ?? lines}
        {lines.length === 0 &&
          !failure &&
          (isComplete ? "No lines were found." : period ? "Searching…" : "Waiting for output…")}
      </div>
      <footer class="row">
        <Command text={equivalent(name, pattern, period)} />
        {lines.length >= 500 && <small>Only the newest lines are shown. Search, or choose a shorter period.</small>}
      </footer>
    </Card>
  );
}
