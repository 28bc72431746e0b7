import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { limiter, Poller, sleep, type Pace } from "./retry";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** The seconds at which a poller ran, if it is asked to refresh ten times a second at first. */
async function runs(pace: Pace, busyMs: number, outcome: () => Promise<void>): Promise<number[]> {
  const times: number[] = [];
  const start = performance.now();
  const poller = new Poller(() => (times.push(Math.round((performance.now() - start) / 100) / 10), outcome()), pace);
  for (let ms = 0; ms < 50_000; ms += 100) {
    if (ms <= busyMs) poller.refresh();
    await vi.advanceTimersByTimeAsync(100);
  }
  poller.stop();
  expect(vi.getTimerCount()).toBe(0);
  return times;
}

test("a poller keeps its gap while much changes and its period afterwards", async () => {
  expect(await runs({ gapMs: 2_000, everyMs: 15_000 }, 3_000, async () => {})).toEqual([0, 2, 4, 19, 34, 49]);
});

test("pauses grow after failures, however often a refresh is requested", async () => {
  expect(await runs({ gapMs: 0 }, Infinity, () => Promise.reject(new Error()))).toEqual([0, 0.5, 1.5, 3.5, 7.5, 15.5, 30.5, 45.5]);
});

test("a limiter starts the next job when one ends, even by failing", async () => {
  const limit = limiter(2);
  let started = 0;
  const job = () => ((started += 1), sleep(10).then(() => Promise.reject(new Error())));
  void Promise.allSettled([job, job, job].map(limit));
  expect(started).toBe(2);
  await vi.advanceTimersByTimeAsync(10);
  expect(started).toBe(3);
});
