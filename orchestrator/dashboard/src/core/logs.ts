// A log as Docker frames it, `[stream, 0, 0, 0, length as u32 big-endian] payload`, cut into lines.

import type { Schemas } from "./schema";

export interface LogLine {
  stream: "stdout" | "stderr";
  /** RFC 3339 with nine decimals, so times sort as text. */
  time: string;
  task: string;
  text: string;
}

/** Limits on what is held in memory, in lines and in characters. The oldest lines go first. */
export const KEPT_LINES = 5_000;
const KEPT_CHARACTERS = 4_000_000;
const LONGEST_LINE = 16_384;

/** Merges by time, because a log's past arrives task by task. Lines that a second request repeats appear once. */
export function mergeLines(known: readonly LogLine[], added: readonly LogLine[]): LogLine[] {
  const idOf = (line: LogLine) => `${line.time} ${line.task} ${line.stream} ${line.text}`;
  const times = new Set(added.map(({ time }) => time));
  const repeats = new Set(known.filter(({ time }) => time && times.has(time)).map(idOf));
  const all = known.concat(added.filter((line) => !repeats.has(idOf(line)))).sort((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0));
  let characters = 0;
  const tooOld = all.findLastIndex(({ text }) => (characters += text.length) > KEPT_CHARACTERS);
  return all.slice(tooOld + 1).slice(-KEPT_LINES);
}

/** The API counts lines per task. Up to ten tasks each give all `lines`; more tasks share that amount. */
export const tailFor = (lines: number, tasks: number): number => Math.ceil((lines * 10) / Math.max(10, tasks));

/** The query that makes the API write lines as `LogReader` expects them. */
export const LOG_FORMAT = "stdout=1&stderr=1&timestamps=1&details=1";

/** Passes on the lines of an answer as they arrive. */
export async function readLog(response: Response, onLines: (lines: LogLine[]) => void): Promise<void> {
  const reader = new LogReader(!response.headers.get("content-type")?.includes("raw-stream"));
  const body = response.body?.getReader();
  for (let part = await body?.read(); part && !part.done; part = await body?.read()) onLines(reader.push(part.value));
}

const DETAILS = /^(\S+) (\S*com\.docker\.swarm\.task\.id=\S*) ?/;

/** Takes bytes, gives whole lines. `framed` is false for a task with a terminal. */
export class LogReader {
  private bytes = new Uint8Array(0);
  private readonly decoder = new TextDecoder();

  constructor(private readonly framed: boolean) {}

  push(more: Uint8Array): LogLine[] {
    const joined = new Uint8Array(this.bytes.length + more.length);
    joined.set(this.bytes);
    joined.set(more, this.bytes.length);
    this.bytes = joined;
    return this.framed ? this.frames() : this.plain();
  }

  private frames(): LogLine[] {
    const lines: LogLine[] = [];
    let at = 0;
    const view = new DataView(this.bytes.buffer);
    while (this.bytes.length - at >= 8) {
      const length = view.getUint32(at + 4);
      if (this.bytes.length - at - 8 < length) break;
      const text = this.decoder.decode(this.bytes.subarray(at + 8, at + 8 + length));
      lines.push(this.line(this.bytes[at] === 2 ? "stderr" : "stdout", text));
      at += 8 + length;
    }
    this.bytes = this.bytes.slice(at);
    return lines;
  }

  private plain(): LogLine[] {
    const end = this.bytes.lastIndexOf(10) + 1;
    const text = this.decoder.decode(this.bytes.subarray(0, end));
    this.bytes = this.bytes.slice(end);
    return text.split("\n").slice(0, -1).map((line) => this.line("stdout", line));
  }

  /** `time details text`; details name the task. */
  private line(stream: LogLine["stream"], whole: string): LogLine {
    const text = shortened(whole);
    const found = DETAILS.exec(text);
    const clean = (rest: string) => rest.replace(COLOURS, "").replace(/\r?\n?$/, "");
    if (!found) return { stream, time: "", task: "", text: clean(text) };
    const task = /com\.docker\.swarm\.task\.id=([^,\s]*)/.exec(found[2] ?? "")?.[1] ?? "";
    return { stream, time: found[1] ?? "", task, text: clean(text.slice(found[0].length)) };
  }
}

/** A line that the log search found. */
export const storedLine = ({ Stderr, Time, TaskID, Text }: Schemas["LogEntry"]): LogLine =>
  ({ stream: Stderr ? "stderr" : "stdout", time: Time, task: TaskID, text: shortened(Text).replace(COLOURS, "") });

// Cloned, because a slice would keep the whole string in memory.
const shortened = (text: string) => (text.length > LONGEST_LINE ? structuredClone(`${text.slice(0, LONGEST_LINE)} … (line shortened)`) : text);

// Escape sequences for a terminal's colours and cursor.
const COLOURS = /\u001b\[[0-9;?]*[A-Za-z]/g;
