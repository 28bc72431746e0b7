// `make pictures`: takes the screenshots of both pages.
import { defineConfig } from "vitest/config";

export default defineConfig({
  test: { include: ["orchestrator/dashboard/tests/pictures.ts", "sample-services/webapp/tests/pictures.ts"], testTimeout: 180_000, hookTimeout: 120_000, fileParallelism: false },
});
