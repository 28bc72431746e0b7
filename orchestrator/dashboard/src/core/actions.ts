// The changes that the page can make to the cluster, and their dry runs.
//
// An update reads the object first and writes it back with its version. If somebody else changed it
// in between, the API refuses and nothing is overwritten.

import { path, type Api } from "./api";
import type { RolloutAction } from "./canary";
import { STACK_LABEL } from "./objects";
import { impactText, rebalancePlan, stackPlan, type Plan, type StackReply, type StackRequest } from "./plan";
import type { FullService } from "./resources";
import type { Schemas } from "./schema";
import type { FullSpec } from "./spec";

export interface Deployment {
  stack: string;
  request: StackRequest;
  /** What is removed if the request lacks it: nothing, services, or also unused networks, secrets and configs. */
  prune: "0" | "1" | "all";
}

/** Methods that change something return the API's warnings. */
export class Actions {
  constructor(private readonly api: Api) {}

  scale(service: string, replicas: number): Promise<string[]> {
    return this.update<FullSpec>(path`services/${service}`, (spec) => {
      spec.Mode = { Replicated: { Replicas: replicas } };
    });
  }

  setImage(service: string, image: string): Promise<string[]> {
    return this.update<FullSpec>(path`services/${service}`, (spec) => {
      spec.TaskTemplate.ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Image: image };
    });
  }

  restart(service: string): Promise<string[]> {
    return this.update<FullSpec>(path`services/${service}`, (spec) => {
      spec.TaskTemplate.ForceUpdate = (spec.TaskTemplate.ForceUpdate ?? 0) + 1;
    });
  }

  rollBack(service: string): Promise<string[]> {
    return this.update(path`services/${service}`, () => {}, "&rollback=previous");
  }

  rollout(service: string, action: RolloutAction): Promise<string[]> {
    return this.send(path`services/${service}/rollout/${action}`);
  }

  setAvailability(node: string, availability: Schemas["Availability"]): Promise<string[]> {
    return this.update<Schemas["NodeSpec"]>(path`nodes/${node}`, (spec) => {
      spec.Availability = availability;
    });
  }

  async scaleImpact(service: string, replicas: number): Promise<string[]> {
    const { Spec } = await this.api.get<FullService>(path`services/${service}`);
    return this.impact({ UpdateService: { Service: service, Spec: { ...Spec, Mode: { Replicated: { Replicas: replicas } } } } });
  }

  async availabilityImpact(node: string, Availability: Schemas["Availability"]): Promise<string[]> {
    const { Spec } = await this.api.get<{ Spec: Schemas["NodeSpec"] }>(path`nodes/${node}`);
    return this.impact({ UpdateNode: { Node: node, Spec: { ...Spec, Availability } } });
  }

  /** Covers all services unless one is named. */
  async planRebalance(service = ""): Promise<Plan> {
    return rebalancePlan(await this.api.post(path`rebalance?services=${service}&dryRun=1`));
  }

  rebalance(service = ""): Promise<string[]> {
    return this.send(path`rebalance?services=${service}`);
  }

  async planDeploy({ stack, request, prune }: Deployment): Promise<Plan> {
    const reply = await this.api.post<StackReply>(path`stacks/${stack}?prune=${prune}&dryRun=1`, request);
    return stackPlan(reply, await this.runningSpecs(stack), request);
  }

  deploy({ stack, request, prune }: Deployment): Promise<string[]> {
    return this.send(path`stacks/${stack}?prune=${prune}`, request);
  }

  async planStackRollback(stack: string, revision: number): Promise<Plan> {
    const reply = await this.api.post<StackReply>(path`stacks/${stack}/rollback?to=${revision}&dryRun=1`);
    const { Request } = await this.api.get<Schemas["StackRevisionBody"]>(path`stacks/${stack}/revisions/${revision}`);
    return stackPlan(reply, await this.runningSpecs(stack), Request);
  }

  rollBackStack(stack: string, revision: number): Promise<string[]> {
    return this.send(path`stacks/${stack}/rollback?to=${revision}`);
  }

  private async impact(change: object): Promise<string[]> {
    const reply = await this.api.post<Schemas["ImpactReply"]>("explain/impact", { Changes: [change] });
    return [...(reply.Warnings ?? []), ...(reply.Impacts ?? []).map(impactText)];
  }

  private async runningSpecs(stack: string): Promise<FullSpec[]> {
    const filters = JSON.stringify({ label: [`${STACK_LABEL}=${stack}`] });
    return (await this.api.get<FullService[]>(path`services?filters=${filters}`)).map(({ Spec }) => Spec);
  }

  private async update<Spec>(object: string, edit: (spec: Spec) => void, query = ""): Promise<string[]> {
    const { Version, Spec } = await this.api.get<{ Version: Schemas["Index"]; Spec: Spec }>(object);
    edit(Spec);
    return this.send(`${object}/update?version=${Version.Index}${query}`, Spec);
  }

  private async send(target: string, body?: unknown): Promise<string[]> {
    return (await this.api.post<Schemas["ServiceUpdated" | "StackReply"] | null>(target, body))?.Warnings ?? [];
  }
}

/** What to tell the user; empty if the text is valid. */
export function checkReplicas(text: string): string {
  const number = Number(text);
  if (text.trim() === "" || !Number.isInteger(number) || number < 0) return "Enter a whole number, 0 or more.";
  return number > 100_000 ? "Enter at most 100000." : "";
}

export function checkImage(text: string): string {
  return /^\S+$/.test(text.trim()) ? "" : "Enter an image name, such as registry.example/shop/web:2.";
}
