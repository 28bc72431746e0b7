import { expect, test } from "vitest";
import { addUploads, composeBody, MAX_BYTES } from "./upload";

const files = (...paths: string[]) => addUploads([], paths.map((path) => ({ path, content: new Blob([Uint8Array.of(0, 255)]) })));

test("a folder becomes a request: its Compose file is found and bytes stay as they are", async () => {
  expect(await composeBody("shop", files("conf/a.yml", ".git/config", "compose.yml"), "# note\nTAG=a=b\n")).toEqual({
    Stack: "shop", ComposeFiles: ["compose.yml"], Files: { "compose.yml": "AP8=", "conf/a.yml": "AP8=" }, Environment: { TAG: "a=b" },
  });
});

test("mistakes in the form are named before anything is sent", async () => {
  await expect(composeBody("..", files("a.yml"), "")).rejects.toThrow("stack name");
  await expect(composeBody("shop", files(".env"), "")).rejects.toThrow("Add a Compose file");
  await expect(composeBody("shop", files("a.yml"), "A=1\nB")).rejects.toThrow("Line 2");
  await expect(composeBody("shop", [...files("a.yml"), ...files("a.yml")], "")).rejects.toThrow("path of its own");
  expect(() => addUploads([], [{ path: "big", content: new Blob([new Uint8Array(MAX_BYTES + 1)]) }])).toThrow("at most");
});
