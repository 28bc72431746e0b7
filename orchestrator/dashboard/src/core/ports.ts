// Links to a service's published ports.

import type { Cluster } from "./cluster";
import type { Node, Port, Service } from "./objects";

export interface PortLink {
  published: number;
  text: string;
  /** Absent if a browser cannot reach the port. */
  url?: string;
}

/** An ingress port is linked on a ready node, a host-mode port on a node that runs a task. */
export function portLinks(cluster: Cluster, service: Service): PortLink[] {
  const isReady = (node?: Node) => node?.Status.State === "ready" && Boolean(node.Status.Addr);
  return (service.Endpoint?.Ports ?? []).flatMap((port) => {
    if (port.PublishMode !== "host") return link(port, cluster.listNodes().find(isReady));
    const task = [...cluster.tasksOf(service.ID).values()].find(({ Status, NodeID }) => Status.State === "running" && isReady(cluster.nodes.get(NodeID ?? "")));
    const assigned = task?.Status.PortStatus?.Ports?.find(({ TargetPort }) => TargetPort === port.TargetPort);
    return link({ ...port, PublishedPort: port.PublishedPort || assigned?.PublishedPort }, cluster.nodes.get(task?.NodeID ?? ""));
  });
}

function link({ PublishedPort: published, TargetPort, Protocol, PublishMode, HostIP }: Port, node?: Node): PortLink[] {
  if (!published) return [];
  const protocol = Protocol || "tcp";
  const boundTo = HostIP === "0.0.0.0" || HostIP === "::" ? "" : (HostIP ?? "");
  const address = boundTo || (node?.Status.Addr ?? "");
  const host = address.includes(":") ? `[${address}]` : address;
  const text = `${boundTo && `${host}:`}${published} → ${TargetPort}/${protocol}${PublishMode === "host" ? " (host)" : ""}`;
  if (protocol !== "tcp" || !/^[\w.:-]+$/.test(address) || /^(127\.|::1$)/.test(boundTo)) return [{ published, text }];
  const isTls = [published, TargetPort].some((port) => port === 443 || port === 8443);
  return [{ published, text, url: `${isTls ? "https" : "http"}://${host}:${published}/` }];
}
