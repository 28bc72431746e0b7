// What a deploy, rollback or rebalance would do, from the managers' dry runs, in one form for the dialog.

import type { Schemas } from "./schema";
import { firstFew, joined, plural } from "./words";

/** Null means unset. If both values are absent, only the path is known. */
export interface FieldChange {
  Path: string;
  Old?: unknown;
  New?: unknown;
}

export interface ObjectChange {
  Kind: string;
  Name: string;
  Action: string;
  Fields?: FieldChange[] | null;
  Note?: string;
}

export interface Plan {
  summary: string;
  changes: ObjectChange[];
  warnings: string[];
}

type Named = Pick<Schemas["ServiceSpec"], "Name">;

export type StackRequest = Schemas["StackRequest"];
export type StackReply = Schemas["StackReply"];
export type RebalanceReply = Schemas["RebalanceReply"];

/** A dry run names the fields that change. Simple values are looked up in the running and the requested specs. */
export function stackPlan(reply: StackReply, running: Named[], request: StackRequest): Plan {
  const changes = reply.Changes.filter(({ Action }) => Action !== "keep").map(({ Action, Kind, Name, Fields, VersionOf, ReplacedTasks }) => {
    const [before, after] = [running, request.Services].map((specs) => (Kind === "service" ? specs?.find((spec) => spec.Name === Name) : undefined));
    const replaced = ReplacedTasks && (ReplacedTasks.length > 0 ? `replaces ${plural(ReplacedTasks.length, "task")}` : "tasks keep running");
    return { Action, Kind, Name, Fields: Fields?.flatMap((field) => fieldChanges(field, before, after)), Note: joined([VersionOf && `version of ${VersionOf}`, replaced]) };
  });
  const counts = ["create", "update", "remove", "keep"].map((action) => {
    const count = reply.Changes.filter(({ Action }) => Action === action).length;
    return count > 0 && `${count} ${action === "keep" ? "unchanged" : `to ${action}`}`;
  });
  const left = running.map(({ Name }) => Name).filter((name) => !reply.Changes.some(({ Kind, Name }) => Kind === "service" && Name === name));
  return {
    summary: changes.length > 0 ? `${joined(counts, ", ")}.` : "Nothing would change.",
    changes,
    warnings: [...(reply.Warnings ?? []), ...(reply.Impacts ?? []).map(impactText), ...(left.length > 0 ? [`Not in the files, and left running: ${left.join(", ")}`] : [])],
  };
}

/** Names what a request takes over from the deployed stack; empty if nothing. */
export function keptText({ Kept, Source }: StackRequest): string {
  const kinds = { secret: Kept?.Secrets, config: Kept?.Configs, "the files of": Kept?.Copies, "the build of": Object.keys(Source?.Builds ?? {}) };
  const names = Object.entries(kinds).flatMap(([kind, names = []]) => names.map((name) => `${kind} ${name}`));
  return names.length > 0 ? `Kept as deployed: ${firstFew(names, 20)}.` : "";
}

export function rebalancePlan({ Moves, Left }: RebalanceReply): Plan {
  return {
    summary: Moves.length > 0 ? `${plural(Moves.length, "task")} would move.` : "There is nothing to move.",
    changes: Moves.map(({ Name, From, To }) => ({ Action: "move", Kind: "task", Name, Note: `from ${From} to ${To}` })),
    warnings: Left.map(({ Service, Reason }) => `${Service} stays where it is: ${Reason}`),
  };
}

/** Lists and objects are left out: they hold environment variables, and ids where the request has names. */
function fieldChanges(Path: string, before?: Named, after?: Named): FieldChange[] {
  const [Old, New] = [before, after].map((spec) => Path.split(".").reduce<unknown>((value, key) => (value as Record<string, unknown> | null)?.[key], spec) ?? null);
  const variables = Path.endsWith(".Env") && before && after ? changedVariables((Old ?? []) as string[], (New ?? []) as string[]) : [];
  if (variables.length > 0) return variables.map((name) => ({ Path: `${Path}.${name}` }));
  const isSimple = (value: unknown) => value === null || typeof value !== "object";
  return isSimple(Old) && isSimple(New) && Old !== New && !/\b(Env|Options)\b/.test(Path) ? [{ Path, Old, New }] : [{ Path }];
}

function changedVariables(before: string[], after: string[]): string[] {
  const changed = [...before, ...after].filter((pair) => !before.includes(pair) || !after.includes(pair));
  return [...new Set(changed.map((pair) => pair.split("=")[0] ?? ""))];
}

export const fieldName = (path: string): string => path.replace(/^TaskTemplate\.(ContainerSpec\.)?/, "");

export const fieldValue = (value: unknown): string => (value === null || value === undefined ? "(not set)" : typeof value === "string" && value ? value : JSON.stringify(value));

export function impactText({ Summary, Remedy }: Schemas["Impact"]): string {
  return [Summary, Remedy].filter(Boolean).join("\n");
}
