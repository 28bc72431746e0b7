// A service's full spec as labelled lines. Values of environment variables and of driver options are left out.

import { labelList } from "./objects";
import type { Schemas } from "./schema";
import { modeName, updatePace } from "./services";
import { bytes, cores, joined } from "./words";

type Attachment = Schemas["NetworkAttachmentConfig"];
type Amounts = Schemas["Limits"] & Schemas["Resources"];
type UpdateConfig = Schemas["UpdateConfig"];
type ContainerSpec = Schemas["ContainerSpec"];

/** Durations are in nanoseconds. */
export type FullSpec = Schemas["ServiceSpec"];

export interface SpecEntry {
  label: string;
  lines: string[];
  isCode: boolean;
}

export const networksOf = (spec: FullSpec): Attachment[] => (spec.TaskTemplate.Networks?.length ? spec.TaskTemplate.Networks : (spec.Networks ?? []));

export function describeSpec(spec: FullSpec, networkNames: ReadonlyMap<string, string>): SpecEntry[] {
  const { ContainerSpec, Resources, Placement, RestartPolicy, LogDriver } = spec.TaskTemplate;
  const { Image, Command, Args, Env, Labels, Mounts, Secrets, Configs, Healthcheck, StopGracePeriod, ...other } = ContainerSpec ?? {};
  return [
    code("Image", [Image]),
    prose("Mode", [modeName(spec.Mode), ...flatten(spec.Mode.Replicated ?? spec.Mode.ReplicatedJob)]),
    code("Entrypoint", [commandLine(Command)]),
    code("Command", [commandLine(Args)]),
    code("Variables", Env?.map(variableName)),
    code("Mounts", Mounts?.map(({ Source, Target, Type, ReadOnly, VolumeOptions }) =>
      `${joined([Source, Target], " → ")} (${joined([Type || "bind", VolumeOptions?.DriverConfig?.Name, ReadOnly && "read-only"], ", ")})`)),
    code("Secrets", Secrets?.map((secret) => joined([secret.SecretName, secret.File?.Name], " → "))),
    code("Configs", Configs?.map((config) => joined([config.ConfigName, config.File?.Name], " → "))),
    code("Networks", networksOf(spec).map(({ Target = "", Aliases }) => joined([networkNames.get(Target) ?? Target, Aliases?.join(", ")], " as "))),
    prose("Endpoint mode", [spec.EndpointSpec?.Mode]),
    prose("Limits", [amounts(Resources?.Limits)]),
    prose("Reservations", [amounts(Resources?.Reservations)]),
    code("Constraints", Placement?.Constraints),
    prose("Placement", [
      ...(Placement?.Preferences ?? []).map(({ Spread }) => Spread && `Spread over ${Spread.SpreadDescriptor}`),
      Placement?.MaxReplicas && `At most ${Placement.MaxReplicas} per node`,
      Placement?.Platforms?.map(({ OS, Architecture }) => joined([OS, Architecture], "/")).join(", "),
    ]),
    prose("Depends on", spec.DependsOn?.map(({ Service, Condition }) => joined([Service, Condition], ": "))),
    prose("Health check", healthCheck(Healthcheck)),
    prose("Restart", [joined([
      RestartPolicy?.Condition, time("after", RestartPolicy?.Delay),
      RestartPolicy?.MaxAttempts && `at most ${RestartPolicy.MaxAttempts} times`, time("within", RestartPolicy?.Window),
    ], ", ")]),
    prose("Stopping", [time("Killed after", StopGracePeriod)]),
    prose("Updates", updates(spec.UpdateConfig)),
    prose("Rollbacks", spec.RollbackConfig ? updates(spec.RollbackConfig) : []),
    code("Log driver", [LogDriver?.Name, Object.keys(LogDriver?.Options ?? {}).join(", ")]),
    code("Labels", labelList(spec.Labels)),
    code("Task labels", labelList(Labels)),
    code("Other", flatten(other)),
  ].filter(({ lines }) => lines.length > 0);
}

const prose = (label: string, lines?: unknown[]): SpecEntry => ({ label, lines: (lines ?? []).filter(Boolean).map(String), isCode: false });
const code = (label: string, lines?: unknown[]): SpecEntry => ({ ...prose(label, lines), isCode: true });
const variableName = (entry: string) => entry.split("=")[0];
const commandLine = (words?: string[]) => words?.map((word) => (/^[^\s"']+$/.test(word) ? word : JSON.stringify(word))).join(" ");
const time = (label: string, nanos?: number | null) => nanos && `${label} ${nanos / 1e9} s`;

function amounts(given?: Amounts | null): string {
  const { NanoCPUs, MemoryBytes, Pids, GenericResources } = given ?? {};
  return joined([NanoCPUs && cores(NanoCPUs / 1e9), MemoryBytes && bytes(MemoryBytes), Pids && `${Pids} processes`, ...flatten(GenericResources)], ", ") || "None";
}

function healthCheck(check: ContainerSpec["Healthcheck"]): string[] {
  const [kind, ...words] = check?.Test ?? [];
  if (kind === "NONE") return ["Disabled"];
  const timing = [time("every", check?.Interval), time("timeout", check?.Timeout), check?.Retries && `${check.Retries} retries`, time("start period", check?.StartPeriod)];
  return [words.join(" ") || "The image's own, if it has one", joined(timing, ", ")];
}

function updates(config?: UpdateConfig | null): string[] {
  const tolerated = config?.MaxFailureRatio && `${Math.round(config.MaxFailureRatio * 100)}% may fail`;
  return [updatePace(config), joined([`On failure: ${config?.FailureAction || "pause"}`, tolerated, time("delay", config?.Delay), time("monitor", config?.Monitor)], ", ")];
}

/** Settings without wording of their own, as `path: value`, so that none is missing from the page. */
function flatten(value: unknown, path = ""): string[] {
  if (value === null || value === undefined || value === "" || value === false) return [];
  if (typeof value !== "object") return [`${path}: ${path.endsWith("Env") ? variableName(String(value)) : String(value)}`];
  return Object.entries(value).flatMap(([key, inner]) => flatten(inner, Array.isArray(value) ? path : joined([path, key], ".")));
}
