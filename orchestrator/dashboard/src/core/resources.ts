// Secrets, configs, networks and routes as rows of one table, each with the services that use it.

import { stackOf } from "./objects";
import type { Schemas } from "./schema";
import { networksOf, type FullSpec } from "./spec";
import { bytes, joined } from "./words";

export type FullService = Schemas["Service"];

/** A secret or a config. Only configs have `Data`, in base64. */
export type StoredFile = Schemas["Secret" | "Config"];
export type Network = Schemas["Network"];

export interface ResourceRow {
  key: string;
  name: string;
  stack: string;
  details: string;
  route?: HttpRoute;
  problems?: string[];
  created?: string;
  /** Service ids. */
  usedBy: string[];
}

const users = (services: FullService[], uses: (spec: FullSpec) => unknown) => services.filter(({ Spec }) => uses(Spec)).map(({ ID }) => ID);

export function fileRow(kind: "secrets" | "configs", { ID, CreatedAt, Spec }: StoredFile, services: FullService[]): ResourceRow {
  const original = Spec.Labels?.["swarmctl.version-of"];
  return {
    key: ID, name: Spec.Name, stack: stackOf(Spec), created: CreatedAt,
    details: joined([Spec.Data && bytes(atob(Spec.Data).length), original && `version of ${original}`, Spec.Templating && (Spec.Templating.Name === "archive" ? "copied files" : "template"), Spec.Labels?.["swarmctl.certificate"] !== undefined && "certificate for routes"]),
    usedBy: users(services, ({ TaskTemplate: { ContainerSpec } }) => kind === "secrets"
      ? ContainerSpec?.Secrets?.some(({ SecretName }) => SecretName === Spec.Name)
      : ContainerSpec?.Configs?.some(({ ConfigName }) => ConfigName === Spec.Name)),
  };
}

export function networkRow(network: Network, services: FullService[]): ResourceRow {
  const { Id, Name, Created, Driver, IPAM, Ingress, Internal, Attachable, Options } = network;
  const isEncrypted = Options?.encrypted !== undefined && Options.encrypted !== "false";
  return {
    key: Id, name: Name, stack: stackOf(network), created: Created,
    details: joined([Driver, ...(IPAM?.Config ?? []).map(({ Subnet }) => Subnet), Ingress && "ingress", Internal && "internal", Attachable && "attachable", isEncrypted && "encryption requested"]),
    usedBy: users(services, (spec) => networksOf(spec).some(({ Target }) => Target === Id || Target === Name)),
  };
}

export type HttpRoute = Schemas["IngressRoute"];

export function routeRow(route: HttpRoute, position: number, services: FullService[]): ResourceRow {
  const { Rule, ServiceID, Port, TLS, Weight, Problems } = route;
  const service = services.find(({ ID }) => ID === ServiceID);
  const scheme = { off: "HTTP", on: "HTTPS", acme: "HTTPS with ACME" }[TLS];
  return {
    key: String(position), name: Rule, stack: service ? stackOf(service.Spec) : "", usedBy: [ServiceID], problems: Problems, route,
    details: joined([scheme, Port > 0 ? `to port ${Port}` : Problems.length === 0 && "redirect", typeof Weight === "number" && `weight ${Weight}`]),
  };
}
