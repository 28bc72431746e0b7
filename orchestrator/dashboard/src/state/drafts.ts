// The contents of deploy forms. They outlive their tab, so that a look at the logs loses no edit.

import { reactive } from "vue";
import type { Schemas } from "../core/schema";
import type { Upload } from "../core/upload";

export interface Draft {
  stack: string;
  /** The revision that is edited, and its files as they were. */
  base?: { revision: number; source: Schemas["StackSource"] };
  files: Schemas["SourceFile"][];
  uploads: Upload[];
  pasted: string;
  variables: string;
  /** The values that the revision does not store, by name. */
  withheld: Record<string, string>;
}

export const newDraft = (stack = "", base?: Draft["base"]): Draft => ({
  stack, base, files: base?.source.Files.map((file) => ({ ...file })) ?? [], uploads: [], pasted: "", variables: "", withheld: {},
});

/** The edits in progress, by stack. */
export const drafts = reactive(new Map<string, Draft>());

export const isEdited = ({ files, base }: Draft): boolean => files.some(({ Text }, index) => Text !== base?.source.Files[index]?.Text);

addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some(isEdited)) event.preventDefault();
});
