// Makes a log line readable: JSON as a level, a message and fields; search hits marked.

export interface LogEntry {
  level: string;
  message: string;
  fields: [name: string, value: string][];
}

/** The numeric levels of pino and bunyan. */
const LEVELS = new Map([["10", "trace"], ["20", "debug"], ["30", "info"], ["40", "warn"], ["50", "error"], ["60", "fatal"]]);

/** A string, or a number outside of one. */
const TOKEN = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g;

/** Null unless the line is a JSON object. */
export function parseEntry(text: string): LogEntry | null {
  if (!text.startsWith("{") || !text.trimEnd().endsWith("}")) return null;
  let fields: Map<string, string>;
  try {
    // Long numbers are usually ids, and JSON.parse would round them.
    const object = JSON.parse(text.replace(TOKEN, (token) => (/^-?\d{16,}$/.test(token) ? `"${token}"` : token))) as object;
    fields = new Map(Object.entries(object).map(([name, value]) => [name, typeof value === "string" ? value : JSON.stringify(value)]));
  } catch {
    return null;
  }
  if (fields.size === 0) return null;
  const take = (...names: string[]) => {
    const found = [...fields].find(([name]) => names.includes(name));
    if (found) fields.delete(found[0]);
    return found?.[1] ?? "";
  };
  const level = take("level", "severity", "lvl").toLowerCase();
  const message = take("message", "msg");
  return { level: LEVELS.get(level) ?? level, message, fields: [...fields] };
}

export const levelTone = (level: string): string => (/^(err|fatal|panic|crit|emerg|alert)/.test(level) ? "bad" : level.startsWith("warn") ? "wait" : "");

/** Splits a text so that the parts at odd positions are the hits. */
export const splitHits = (text: string, word: string): string[] =>
  word ? text.split(new RegExp(`(${word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")})`, "i")) : [text];

/** Searches the line as it was written, and its fields as they are shown (`status=500`). `word` is in lower case. */
export function lineMatches(text: string, word: string): boolean {
  if (text.toLowerCase().includes(word)) return true;
  return word.includes("=") && (parseEntry(text)?.fields ?? []).some((field) => field.join("=").toLowerCase().includes(word));
}
