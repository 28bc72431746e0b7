// The page in a real browser, with the shop of `make demo-full` behind it.
import { defineConfig } from "vitest/config";

export default defineConfig({ test: { include: ["tests/*.test.ts"], testTimeout: 240_000, hookTimeout: 60_000 } });
