// The simulated cluster's logs, in Docker's frames.

import type { ServerResponse } from "node:http";

export class Logs {
  readonly followers = new Set<ServerResponse>();
  private readonly lines: { task: string; ms: number; frame: Buffer }[] = [];
  private ms = Date.now() - 600_000;

  write(task: string, text: string): void {
    this.ms += 370;
    const time = new Date(this.ms).toISOString().replace("Z", "000000Z");
    const payload = Buffer.from(`${time} com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=${task} ${text}\n`);
    const frame = Buffer.concat([Buffer.of(1, 0, 0, 0, 0, 0, 0, 0), payload]);
    frame.writeUInt32BE(payload.length, 4);
    this.lines.push({ task, ms: this.ms, frame });
    for (const follower of this.followers) follower.write(frame);
  }

  /** Answers with the lines of one task, or of all. */
  answer(query: URLSearchParams, task: string | undefined, response: ServerResponse): void {
    const lines = this.lines.filter((line) => (!task || line.task === task) && line.ms >= Number(query.get("since")) * 1_000);
    response.writeHead(200, { "content-type": "application/vnd.docker.multiplexed-stream" }).flushHeaders();
    response.write(Buffer.concat(lines.slice(-Number(query.get("tail"))).map(({ frame }) => frame)));
    if (!query.has("follow")) return void response.end();
    this.followers.add(response);
    response.on("close", () => this.followers.delete(response));
  }

  cut(): void {
    for (const follower of this.followers) follower.end();
    this.followers.clear();
  }
}
