// A simulated shell behind a real WebSocket (RFC 6455, short frames only). It echoes, and Ctrl-D ends it.

import { createHash } from "node:crypto";
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";

const [TEXT, BINARY, CLOSE] = [1, 2, 8];

const frame = (opcode: number, text = "") => Buffer.concat([Buffer.of(0x80 | opcode, Buffer.byteLength(text)), Buffer.from(text)]);

export class Shells {
  readonly open = new Set<Duplex>();
  url = "";
  typed = "";
  size = { Cols: 0, Rows: 0 };

  accept(request: IncomingMessage, socket: Duplex): void {
    this.url = request.url ?? "";
    this.open.add(socket);
    socket.on("close", () => this.open.delete(socket)).on("error", () => socket.destroy());
    const key = createHash("sha1").update(`${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`).digest("base64");
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${key}\r\n\r\n`);
    socket.write(frame(BINARY, "app$ "));
    let bytes = Buffer.alloc(0);
    const frameLength = () => 6 + ((bytes[1] ?? 0) & 0x7f);
    socket.on("data", (more: Buffer) => {
      for (bytes = Buffer.concat([bytes, more]); bytes.length >= frameLength(); bytes = bytes.subarray(frameLength())) {
        const payload = bytes.subarray(6, frameLength()).map((byte, index) => byte ^ bytes[2 + (index % 4)]!);
        this.receive(socket, bytes[0]! & 0x0f, Buffer.from(payload).toString());
      }
    });
  }

  cut(): void {
    for (const socket of this.open) socket.destroy();
  }

  private receive(socket: Duplex, opcode: number, text: string): void {
    if (opcode === CLOSE) socket.destroy();
    else if (opcode === TEXT) this.size = JSON.parse(text) as Shells["size"];
    else if (text === "\x04") socket.write(Buffer.concat([frame(TEXT, '{"ExitCode":3}'), frame(CLOSE)]));
    else {
      this.typed += text;
      socket.write(frame(BINARY, text));
    }
  }
}
