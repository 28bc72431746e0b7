// The page as built, in a real browser, with a simulated cluster behind it.
import { defineConfig } from "vitest/config";

export default defineConfig({
  // The limits are generous because tests wait for conditions; only a failure takes this long.
  test: { include: ["tests/**/*.browser.test.ts"], testTimeout: 180_000, hookTimeout: 120_000, expect: { poll: { timeout: 60_000 } }, fileParallelism: false },
});
