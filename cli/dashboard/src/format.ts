// Formats numbers, times and commands.

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const relativeTime = new Intl.RelativeTimeFormat("en");
const dateTime = new Intl.DateTimeFormat("en", {
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
});

export function count(value: number): string {
  return compact.format(value);
}

export function percent(share: number): string {
  return `${(share * 100).toFixed(share > 0 && share < 0.1 ? 1 : 0)}%`;
}

export function bytes(value: number): string {
  const unit = Math.min(4, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${Number((value / 1024 ** unit).toPrecision(3))} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

export function seconds(value: number): string {
  return value < 1 ? `${count(value * 1000)} ms` : `${count(value)} s`;
}

export function plural(amount: number, noun: string): string {
  return `${amount} ${noun}${amount === 1 ? "" : "s"}`;
}

export function time(at: number | string): string {
  return dateTime.format(new Date(at));
}

export function relative(at: string | number | null): string {
  if (!at) return "never";
  const offset = new Date(at).getTime() - Date.now();
  const units = [
    ["day", DAY],
    ["hour", HOUR],
    ["minute", MINUTE],
  ] as const;
  const [unit, length] = units.find(([, length]) => Math.abs(offset) >= 1.5 * length) ?? (["second", 1000] as const);
  return relativeTime.format(Math.round(offset / length), unit);
}

export function duration(milliseconds: number): string {
  if (milliseconds < 2 * MINUTE) return seconds(milliseconds / 1000);
  return milliseconds < 2 * HOUR ? `${count(milliseconds / MINUTE)} min` : `${count(milliseconds / HOUR)} h`;
}

export function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Returns a command line in which each word is quoted for a shell if necessary. */
export function command(...words: (string | number)[]): string {
  const quote = (word: string) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return ["cluster", ...words.map(String).map(quote)].join(" ");
}
