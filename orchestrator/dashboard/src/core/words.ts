// Numbers and times as people read them.

/** A duration in its largest unit, rounded down. */
export function duration(seconds: number): string {
  if (!Number.isFinite(seconds)) return "";
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} d`;
}

export const since = (time: string | undefined, now: number): string => duration(Math.max(0, (now - Date.parse(time ?? "")) / 1000));

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export function bytes(value: number): string {
  const power = Math.min(UNITS.length - 1, Math.floor(Math.log2(Math.max(1, value)) / 10));
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(scaled >= 100 || power === 0 ? 0 : 1))} ${UNITS[power]}`;
}

export function cores(value: number): string {
  const rounded = Number(value.toFixed(value < 0.01 ? 3 : 2));
  return `${rounded} ${rounded === 1 ? "core" : "cores"}`;
}

export const capitalise = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** Turns one of the API's messages into a sentence. Its first word stays as it is: it may be a name. */
export const withFullStop = (text: string): string => (/[.?!]$/.test(text) ? text : `${text}.`);

/** Joins the parts that are present. */
export const joined = (parts: unknown[], separator = " · "): string => parts.filter(Boolean).join(separator);

/** "a, b and 3 more". */
export const firstFew = (names: readonly string[], limit: number): string =>
  names.slice(0, limit).join(", ") + (names.length > limit ? ` and ${names.length - limit} more` : "");

export function cpus(nano: number | undefined): string {
  if (!nano) return "";
  const number = nano / 1e9;
  return `${Number.isInteger(number) ? number : number.toFixed(1)} CPU${number === 1 ? "" : "s"}`;
}

export const plural = (number: number, one: string, more = `${one}s`): string =>
  `${number.toLocaleString("en")} ${number === 1 ? one : more}`;

// Shared, because building a formatter costs far more than using one.
const DAY = new Intl.DateTimeFormat([], { month: "short", day: "numeric" });
const TIME = new Intl.DateTimeFormat([], { timeStyle: "medium", hourCycle: "h23" });

/** The time of day; with the date when it is not today's. */
export function clock(time: string | number, now: number): string {
  const date = new Date(time);
  if (Number.isNaN(date.getTime())) return "";
  const day = new Date(now).toDateString() === date.toDateString() ? "" : `${DAY.format(date)} `;
  return day + TIME.format(date);
}
