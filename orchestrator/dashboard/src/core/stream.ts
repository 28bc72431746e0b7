// Streams from the API: split into lines, and reconnected when they break.

import { hasStatus, messageOf, type Api } from "./api";
import type { WatchLine } from "./objects";
import { pauseAfter, sleep } from "./retry";

/** Splits text into lines. An incomplete line waits for its rest. */
export class LineSplitter {
  private rest: string[] = [];

  push(text: string): string[] {
    const lines = text.split("\n");
    const last = lines.pop() ?? "";
    if (lines.length > 0) {
      lines[0] = this.rest.join("") + lines[0];
      this.rest = [];
    }
    if (last) this.rest.push(last);
    return lines.filter((line) => line.trim() !== "");
  }
}

/** Reads an answer line by line until it ends. `alive` is called whenever anything arrives. */
export async function* linesOf(answer: Response, alive = () => {}): AsyncGenerator<string[]> {
  if (!answer.body) return;
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  const splitter = new LineSplitter();
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      alive();
      const lines = splitter.push(value);
      if (lines.length > 0) yield lines;
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** A connection that lasted this long was sound, so the pauses start over. */
const STABLE_MS = 10_000;

/** Runs `connect` again and again, with growing pauses, until it returns "done", is forbidden, or `signal` aborts. */
export async function reconnecting(connect: () => Promise<"done" | void>, onBreak: (error: unknown) => void, signal?: AbortSignal): Promise<void> {
  let failures = 0;
  while (!signal?.aborted) {
    const started = performance.now();
    let reason: unknown = new Error("the connection ended");
    try {
      if ((await connect()) === "done") return;
    } catch (error) {
      reason = error;
    }
    if (signal?.aborted) return;
    onBreak(reason);
    if (hasStatus(reason, 403)) return;
    failures = performance.now() - started > STABLE_MS ? 1 : failures + 1;
    await sleep(pauseAfter(failures));
  }
}

export interface Watcher {
  /** Called for every line, in order. */
  line: (line: WatchLine) => void;
  /** Called with null on connecting, and with the reason on disconnecting. */
  state: (problem: string | null) => void;
}

/** The server sends something at least every 30 s; after this long the connection counts as dead. */
const SILENCE_MS = 45_000;

/** Follows `/watch` for as long as the page is open. After a break it resumes without losing a change. */
export function watchCluster(api: Api, watcher: Watcher): Promise<void> {
  let since = 0;
  const connect = async () => {
    const attempt = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const alive = () => {
      clearTimeout(timer);
      timer = setTimeout(() => attempt.abort(), SILENCE_MS);
    };
    alive();
    try {
      const response = await api.request(`watch?since=${since}&kinds=node,service,task&view=brief`, { signal: attempt.signal });
      watcher.state(null);
      for await (const lines of linesOf(response, alive)) {
        for (const text of lines) {
          const line = JSON.parse(text) as WatchLine;
          watcher.line(line);
          since = line.Revision || since;
        }
      }
    } finally {
      clearTimeout(timer);
    }
  };
  return reconnecting(connect, (error) => {
    // The managers no longer have the changes since then.
    if (hasStatus(error, 410)) since = 0;
    watcher.state(messageOf(error));
  });
}
