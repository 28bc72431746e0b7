// A simulated cluster: what `/watch`, `/history`, `/explain` and the rest of the API would say.
//
// Serves the page as built (`dist/page`) at `/dashboard/` and the API beside it, as the orchestrator does.

import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { sparse, type Sparse } from "../src/core/fixtures";
import type { Status } from "../src/core/health";
import type { HistoryRecord } from "../src/core/history";
import { STACK_LABEL, type Change, type Node, type Service, type Settings, type Task } from "../src/core/objects";
import { answerGet, answerPost } from "./answers";
import { Logs } from "./logs";
import { Shells } from "./shells";

const PAGE = new URL("../dist/page/", import.meta.url);
const TYPES: Record<string, string> = { html: "text/html; charset=utf-8", js: "text/javascript", css: "text/css", svg: "image/svg+xml" };
const CHUNK = 500;

export interface Sizes {
  nodes: number;
  services: number;
  tasks: number;
}

const NAMES = ["api-gateway", "customers", "customers_db", "products", "products_db", "invoices", "invoices_db", "webapp", "viz"];

function put<T extends { ID: string }>(list: T[], object: T): void {
  const index = list.findIndex(({ ID }) => ID === object.ID);
  list[index < 0 ? list.length : index] = object;
}

export class Feed {
  readonly nodes: Node[] = [];
  readonly services: Service[] = [];
  readonly tasks: Task[] = [];
  /** Requests that would change something: method, path, body. */
  readonly writes: { path: string; body: unknown }[] = [];
  /** The next write is refused with this. */
  refuse: { status: number; message: string } | null = null;
  /** Path and query of every GET to the API. */
  readonly reads: string[] = [];
  readonly logs = new Logs();
  readonly shells = new Shells();
  settings: Settings = { api: "../", readOnly: false, logs: true, details: true, user: "ann" };
  status = sparse<Status>({ Name: "demo", Health: "healthy", Problems: [] });
  /** Paths that do not exist, as on older managers. */
  unknown: RegExp | null = null;
  /** Nobody answers for the API. */
  away = false;
  private revision = 10;
  private followers = new Set<ServerResponse>();
  private readonly history: HistoryRecord[] = [];
  private events = new Set<ServerResponse>();
  private readonly server: Server;

  constructor(sizes: Sizes) {
    const before = (seconds: number) => new Date(Date.now() - seconds * 1_000).toISOString();
    for (let n = 0; n < sizes.nodes; n += 1) {
      const manager = n < Math.min(3, Math.ceil(sizes.nodes / 3));
      this.nodes.push(sparse({
        ID: `node${n}`,
        Spec: { Role: manager ? "manager" : "worker", Availability: "active", Labels: n % 2 ? { rack: `r${n % 4}` } : {} },
        Description: {
          Hostname: manager ? `m${n + 1}` : `w${n}`,
          Platform: { Architecture: "x86_64", OS: "linux" },
          Resources: { NanoCPUs: 4e9, MemoryBytes: 16 * 2 ** 30 },
          Engine: { EngineVersion: "27.5.1" },
        },
        Status: { State: "ready", Addr: `10.0.${n >> 7}.${(n & 127) + 1}` },
        ManagerStatus: manager ? { Leader: n === 0, Reachability: "reachable" } : null,
      }));
    }
    const each = Math.floor(sizes.tasks / sizes.services);
    for (let s = 0; s < sizes.services; s += 1) {
      const name = s < NAMES.length ? `demo_${NAMES[s]}` : `shop${Math.floor(s / 10)}_part${s % 10}`;
      const replicas = s === 0 ? sizes.tasks - each * (sizes.services - 1) : each;
      this.services.push(sparse({
        ID: `service${s}`,
        Version: { Index: 5 },
        CreatedAt: before(9_000),
        Spec: {
          Name: name,
          Labels: { [STACK_LABEL]: name.split("_")[0] ?? "" },
          Mode: { Replicated: { Replicas: replicas } },
          TaskTemplate: { ContainerSpec: { Image: `swarm-demo/${NAMES[s % NAMES.length]}:1` } },
          UpdateConfig: { Parallelism: 1, Order: "start-first" },
        },
        PreviousSpec: s === 1 ? { Name: name, Mode: {}, TaskTemplate: { ContainerSpec: { Image: "swarm-demo/customers:0" } } } : null,
        Endpoint: { Ports: s === 0 ? [{ TargetPort: 80, PublishedPort: 80, Protocol: "tcp", PublishMode: "ingress" }] : [] },
      }));
      for (let slot = 1; slot <= replicas; slot += 1) this.tasks.push(this.task(s, slot, this.tasks.length));
    }
    this.server = createServer((request, answer) => void this.answer(request, answer));
    this.server.on("upgrade", (request, socket) => this.shells.accept(request, socket));
  }

  /** If set, the page needs this token. */
  token: string | null = null;

  private made = 0;

  task(service: number, slot: number, place: number): Task {
    const at = new Date(Date.now() - 60_000 - (place % 5_000) * 1_000).toISOString();
    return sparse({
      ID: `task${String(this.made++).padStart(6, "0")}`,
      CreatedAt: at,
      ServiceID: `service${service}`,
      NodeID: this.nodes[place % this.nodes.length]?.ID ?? "",
      Slot: slot,
      Spec: { ContainerSpec: { Image: this.services[service]?.Spec.TaskTemplate?.ContainerSpec?.Image ?? "" } },
      Status: { State: "running", Timestamp: at, Message: "started", ContainerStatus: { ContainerID: `c0ffee${place}`.padEnd(64, "0"), ExitCode: 0 } },
      DesiredState: "running",
    });
  }

  async start(): Promise<string> {
    await new Promise<void>((done) => this.server.listen(0, "127.0.0.1", done));
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    this.cut();
    this.server.closeAllConnections();
    await new Promise((done) => this.server.close(done));
  }

  /** Ends every stream, as a manager that stops. */
  cut(): void {
    for (const stream of [...this.followers, ...this.events]) stream.end();
    this.followers.clear();
    this.events.clear();
    this.logs.cut();
    this.shells.cut();
  }

  /** Tells everybody that follows. */
  tell(changes: Change[]): void {
    this.revision += 1;
    const line = `${JSON.stringify({ Revision: this.revision, Changes: changes })}\n`;
    for (const follower of this.followers) follower.write(line);
  }

  tellNode(fields: Sparse<Node>): void {
    const node = sparse<Node>(fields);
    put(this.nodes, node);
    this.tell([{ Kind: "node", ID: node.ID, Action: "update", Object: node }]);
  }

  tellTask(fields: Sparse<Task>): void {
    const task = sparse<Task>(fields);
    put(this.tasks, task);
    this.tell([{ Kind: "task", ID: task.ID, Action: "update", Object: task }]);
  }

  tellService(service: Service): void {
    put(this.services, service);
    this.tell([{ Kind: "service", ID: service.ID, Action: "update", Object: service }]);
  }

  tellEvent(event: Partial<HistoryRecord>, secondsAgo = 0): void {
    const Time = new Date(Date.now() - secondsAgo * 1_000).toISOString();
    const record: HistoryRecord = { Time, Revision: this.history.length, Kind: "task", ID: "", Name: "", Action: "", Level: "info", Message: "", By: "", Node: "", Service: "", Stack: "", ...event };
    this.history.push(record);
    for (const follower of this.events) follower.write(`${JSON.stringify(record)}\n`);
  }

  private async answer(request: IncomingMessage, answer: ServerResponse): Promise<void> {
    const url = new URL(request.url ?? "/", "http://feed");
    const [, first, second, third] = url.pathname.split("/");
    const json = (status: number, body: unknown) => {
      answer.writeHead(status, { "content-type": "application/json" });
      answer.end(JSON.stringify(body));
    };
    if (first === "dashboard") {
      const isRefused = this.token !== null && request.headers.authorization !== `Bearer ${this.token}`;
      if (second === "settings.json" && isRefused) return json(401, { message: "unknown token" });
      if (second === "settings.json") return json(200, this.settings);
      return this.page(url.pathname.slice("/dashboard/".length) || "index.html", answer);
    }
    if (request.method === "GET") this.reads.push(`${url.pathname}${url.search}`);
    if (url.pathname === "/login/options") return json(200, [{ Provider: "company", Interactive: true }]);
    if (this.unknown?.test(url.pathname)) return json(404, { message: "page not found" });
    if (this.away) return json(503, { message: "The swarm does not have a leader." });
    if (url.pathname === "/explain/impact") return json(200, { Impacts: [{ Summary: "demo_db will be down." }] });
    if (request.method !== "GET") {
      const parts: Buffer[] = [];
      for await (const part of request) parts.push(part as Buffer);
      this.writes.push({ path: `${url.pathname}${url.search}`, body: JSON.parse(Buffer.concat(parts).toString() || "null") });
      const refused = this.refuse;
      this.refuse = null;
      return refused ? json(refused.status, { message: refused.message }) : json(200, answerPost(this, url));
    }
    if (first === "watch") return this.watch(url, answer);
    if (first === "history") return this.listEvents(url.searchParams, answer);
    if (third === "logs") return this.logs.answer(url.searchParams, first === "tasks" ? second : undefined, answer);
    const body = answerGet(this, url);
    return body ? json(200, body) : json(404, { message: "page not found" });
  }

  private listEvents(query: URLSearchParams, answer: ServerResponse): void {
    const records = this.history.filter(({ Time, Level }) => {
      const seconds = Date.parse(Time) / 1_000;
      return seconds >= Number(query.get("since")) && seconds <= Number(query.get("until") ?? Infinity) && (!query.has("level") || Level !== "info");
    });
    answer.writeHead(200, { "content-type": "application/x-ndjson" }).flushHeaders();
    answer.write(records.slice(-Number(query.get("limit"))).map((record) => `${JSON.stringify(record)}\n`).join(""));
    if (query.has("follow")) this.events.add(answer);
    else answer.end();
  }

  private watch(url: URL, answer: ServerResponse): void {
    answer.writeHead(200, { "content-type": "application/x-ndjson" });
    if (url.searchParams.get("since") === "0") {
      const all: Change[] = [
        ...this.nodes.map((o) => ({ Kind: "node", ID: o.ID, Action: "create" as const, Object: o })),
        ...this.services.map((o) => ({ Kind: "service", ID: o.ID, Action: "create" as const, Object: o })),
        ...this.tasks.map((o) => ({ Kind: "task", ID: o.ID, Action: "create" as const, Object: o })),
      ];
      for (let at = 0; at < all.length || at === 0; at += CHUNK) {
        const last = at + CHUNK >= all.length;
        answer.write(`${JSON.stringify({ Revision: last ? this.revision : 0, Reset: at === 0 || undefined, Changes: all.slice(at, at + CHUNK) })}\n`);
      }
    } else {
      answer.write(`${JSON.stringify({ Revision: this.revision, Changes: [] })}\n`);
    }
    this.followers.add(answer);
    answer.on("close", () => this.followers.delete(answer));
  }

  private async page(path: string, answer: ServerResponse): Promise<void> {
    try {
      const content = await readFile(new URL(path, PAGE));
      answer.writeHead(200, {
        "content-type": TYPES[path.split(".").pop() ?? ""] ?? "application/octet-stream",
        "content-security-policy": "default-src 'self'; img-src 'self' data:; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
      });
      answer.end(content);
    } catch {
      answer.writeHead(404).end("not built");
    }
  }
}
