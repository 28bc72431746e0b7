// Pacing of requests: growing pauses, polling, and a limit on requests at the same time.

const FIRST_PAUSE_MS = 500;
/** Short enough that the page recovers soon after the cluster does. */
const LONGEST_PAUSE_MS = 15_000;

/** The pause after so many failures in a row. */
export const pauseAfter = (failures: number): number => Math.min(FIRST_PAUSE_MS * 2 ** (failures - 1), LONGEST_PAUSE_MS);

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export interface Pace {
  /** The shortest pause between two runs. */
  gapMs: number;
  /** The pause after which it runs again unasked; never, if absent. */
  everyMs?: number;
}

/** Runs `load` on request, periodically, and again after it rejects; never twice at once. */
export class Poller {
  private readonly stopped = new AbortController();
  private timer: ReturnType<typeof setTimeout> | undefined;
  private finishedAt = -Infinity;
  private failures = 0;
  private running = false;
  private requested = false;

  constructor(private readonly load: (signal: AbortSignal) => Promise<void>, private readonly pace: Pace) {}

  refresh(): void {
    if (this.requested) return;
    this.requested = true;
    if (!this.running) this.schedule();
  }

  stop(): void {
    clearTimeout(this.timer);
    this.stopped.abort();
  }

  private schedule(): void {
    clearTimeout(this.timer);
    const { gapMs, everyMs } = this.pace;
    const pause = this.failures > 0 ? Math.max(gapMs, pauseAfter(this.failures)) : this.requested ? gapMs : everyMs;
    if (pause === undefined || this.stopped.signal.aborted) return;
    this.timer = setTimeout(() => void this.run(), Math.max(0, this.finishedAt + pause - performance.now()));
  }

  private async run(): Promise<void> {
    this.running = true;
    this.requested = false;
    this.failures = await this.load(this.stopped.signal).then(() => 0, () => this.failures + 1);
    this.running = false;
    this.finishedAt = performance.now();
    this.schedule();
  }
}

/** Runs at most `limit` jobs at once. A browser opens six connections to a host, and streams hold up to three. */
export function limiter(limit: number): <T>(job: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let free = limit;
  return async (job) => {
    if (free > 0) free -= 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await job();
    } finally {
      const next = waiting.shift();
      if (next) next();
      else free += 1;
    }
  };
}
