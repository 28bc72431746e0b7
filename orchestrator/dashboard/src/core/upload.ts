// Turns the files and variables of the deploy form into the body of `POST /compose`.

import type { Schemas } from "./schema";

export interface Upload {
  /** Relative to the project's folder. */
  path: string;
  content: Blob;
  isCompose: boolean;
}

/** Enough for Compose files with their configs and secrets; a source tree is refused. */
export const MAX_FILES = 200;
export const MAX_BYTES = 8 * 2 ** 20;

/** In the order in which they are preferred. */
const COMPOSE_NAMES = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml", "docker-stack.yml", "stack.yml"];

export const isYaml = (path: string): boolean => /\.ya?ml$/i.test(path);

/** Adds files, replacing those of the same path. If none is marked as a Compose file, the likeliest one is. */
export function addUploads(present: readonly Upload[], added: { path: string; content: Blob }[], hasCompose = false): Upload[] {
  const all = new Map(present.map((upload) => [upload.path, { ...upload }]));
  for (const { path, content } of added) {
    if (!/(^|\/)(\.git|node_modules)\//.test(path)) all.set(path, { path, content, isCompose: all.get(path)?.isCompose ?? false });
  }
  const uploads = [...all.values()];
  if (uploads.length > MAX_FILES || uploads.reduce((sum, { content }) => sum + content.size, 0) > MAX_BYTES) {
    throw new Error(`Choose at most ${MAX_FILES} files and ${MAX_BYTES / 2 ** 20} MiB: only the Compose files and the files they refer to.`);
  }
  const likeliest = COMPOSE_NAMES.map((name) => all.get(name)).find(Boolean) ?? uploads.find(({ path }) => isYaml(path));
  if (hasCompose || !likeliest || uploads.some(({ isCompose }) => isCompose)) return uploads;
  // Later Compose files override earlier ones, so the main file goes first.
  return [{ ...likeliest, isCompose: true }, ...uploads.filter((upload) => upload !== likeliest)];
}

/** The editor's files, then the uploads. The editor wins, because an added folder has the Compose files too. */
export const withEdits = (files: readonly Schemas["SourceFile"][], uploads: readonly Upload[]): Upload[] => [
  ...files.map(({ Name, Text, Included }) => ({ path: Name, content: new Blob([Text]), isCompose: !Included })),
  ...uploads.filter(({ path }) => files.every(({ Name }) => Name !== path)),
];

/** Reads lines of `NAME=value`. */
export function parseVariables(text: string): Record<string, string> {
  return Object.fromEntries(text.split("\n").flatMap((line, index) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, name, value] = /^\s*([A-Za-z_]\w*)=(.*)$/.exec(line) ?? [];
    if (!name) throw new Error(`Line ${index + 1} of the variables is not of the form NAME=value.`);
    return [[name, value ?? ""]];
  }));
}

/** Throws an error that tells the user what to correct. */
export async function composeBody(stack: string, uploads: readonly Upload[], variables: string) {
  if (!/^[A-Za-z0-9][\w-]*$/.test(stack)) throw new Error("Enter a stack name of letters, digits, - and _ that starts with a letter or digit.");
  const ComposeFiles = uploads.filter(({ isCompose }) => isCompose).map(({ path }) => path);
  if (ComposeFiles.length === 0) throw new Error("Add a Compose file, or paste one.");
  if (new Set(uploads.map(({ path }) => path).filter(Boolean)).size < uploads.length) throw new Error("Give every file a path of its own.");
  const files = await Promise.all(uploads.map(async (upload) => [upload.path, await base64(upload)] as const));
  return { Stack: stack, ComposeFiles, Files: Object.fromEntries(files), Environment: parseVariables(variables) };
}

async function base64({ path, content }: Upload): Promise<string> {
  const buffer = await content.arrayBuffer().catch(() => {
    throw new Error(`${path} cannot be read. If it has changed since you added it, add it again.`);
  });
  return btoa(Array.from(new Uint8Array(buffer), (byte) => String.fromCharCode(byte)).join(""));
}
