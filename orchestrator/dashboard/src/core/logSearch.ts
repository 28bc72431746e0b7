// Turns the log search form into the query of `/swarm/logs`.

export const EMPTY_SEARCH = { name: "", text: "", isPattern: false, matchCase: false, fields: "", since: "", until: "", oldestFirst: false };
export type LogSearch = typeof EMPTY_SEARCH;

const PAGE_LINES = 500;

const UNITS: [RegExp, number][] = [[/^(s|secs?|seconds?)$/, 1], [/^(m|mins?|minutes?)$/, 60], [/^(h|hours?)$/, 3_600], [/^(d|days?)$/, 86_400], [/^(w|weeks?)$/, 604_800]];
const AMOUNT = /(\d+(?:\.\d+)?) *([a-z]+) */g;
const LOCAL_TIME = /^(today|yesterday|(\d{4})-(\d\d)-(\d\d))?[ t]*(?:([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?)?$/;

/** Milliseconds since 1970, or NaN. Times without a zone are the browser's, as those beside the lines are. */
export function parseTime(typed: string, now: number): number {
  const text = typed.trim().toLowerCase().replace(/ ago$/, "");
  if (text === "now") return now;
  if (/^\d{9,10}(\.\d+)?$/.test(text)) return Number(text) * 1000;
  if (/^\d{4}-\d\d-\d\d[ t][\d:.]+(z|[+-]\d\d:\d\d)$/.test(text)) return Date.parse(text.toUpperCase().replace(" ", "T"));
  if (text.replace(AMOUNT, "") === "") {
    return [...text.matchAll(AMOUNT)].reduce((time, [, amount, unit = ""]) => time - Number(amount) * 1000 * (UNITS.find(([name]) => name.test(unit))?.[1] ?? NaN), now);
  }
  const [found, date, year, month, day, hour = 0, minute = 0, second = 0] = LOCAL_TIME.exec(text) ?? [];
  if (!found || !(date || hour)) return NaN;
  const time = year ? new Date(Number(year), Number(month) - 1, Number(day)) : new Date(now);
  if (year && time.getMonth() !== Number(month) - 1) return NaN;
  time.setHours(Number(hour), Number(minute), Number(second), 0);
  // In the morning, 23:00 means last night.
  if (date === "yesterday" || (!date && time.getTime() > now)) time.setDate(time.getDate() - 1);
  return time.getTime();
}

/** Times become absolute, so that all pages cover the same period. Throws an error that says what to correct. */
export function searchQuery(search: LogSearch, now: number): string {
  const [since, until] = [search.since, search.until].map((text) => {
    if (!text.trim()) return "";
    const time = parseTime(text, now);
    if (Number.isNaN(time)) throw new Error(`"${text}" is not a time. Try 10m, 2 days, 14:30, yesterday 22:00 or 2026-03-01 14:30.`);
    return new Date(Math.max(time, 0)).toISOString();
  });
  if (since && until && since > until) throw new Error("Since is later than Until. Add a day, as in today 14:30.");
  // A value may have spaces, so only the next KEY= ends it.
  const fields = search.fields.trim().split(/,?\s+(?=[^\s=]+=)/).filter(Boolean).map((field) => field.replace(/="(.*)"$/, "=$1"));
  if (fields.some((field) => field.indexOf("=") < 1)) throw new Error("Enter JSON fields as KEY=VALUE, such as level=error status=503.");
  const query = {
    name: search.name.trim(), [search.isPattern ? "pattern" : "text"]: search.text, fields: fields.join("\n"), since, until,
    ignoreCase: search.matchCase ? "" : "1", newest: search.oldestFirst ? "" : "1", limit: String(PAGE_LINES),
  };
  return Object.entries(query).flatMap(([key, value]) => (value ? [`${key}=${encodeURIComponent(value)}`] : [])).join("&");
}
