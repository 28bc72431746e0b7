// Connects xterm.js to a task's shell. Loaded on demand, because it is larger than the rest of the page.
//
// Binary frames carry the terminal's bytes. Text frames carry its size to the server, and the outcome back.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { subprotocols } from "../state/session";

/** Bytes of output that may wait to be drawn. A browser cannot slow a WebSocket down, so more than this is skipped. */
const BACKLOG = 8 * 2 ** 20;

/** Returns a function that disconnects and removes the terminal. */
export function openShell(element: HTMLElement, url: URL, on: { opened: () => void; ended: (message: string) => void }): () => void {
  const terminal = new Terminal({
    fontFamily: 'ui-monospace, "DejaVu Sans Mono", monospace', fontSize: 13, scrollback: 5_000,
    minimumContrastRatio: 4.5,
    // In this mode xterm.js ignores the input events that on-screen keyboards send.
    screenReaderMode: !matchMedia("(pointer: coarse)").matches,
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  terminal.open(element);
  fit.fit();
  const resizes = new ResizeObserver(() => fit.fit());
  resizes.observe(element);

  url.searchParams.set("cols", String(terminal.cols));
  url.searchParams.set("rows", String(terminal.rows));
  const socket = new WebSocket(url, subprotocols());
  socket.binaryType = "arraybuffer";
  const send = (data: string | Uint8Array<ArrayBuffer>) => socket.readyState === WebSocket.OPEN && socket.send(data);
  const sendSize = () => send(JSON.stringify({ Cols: terminal.cols, Rows: terminal.rows }));
  terminal.onData((text) => send(new TextEncoder().encode(text)));
  terminal.onBinary((text) => send(Uint8Array.from(text, (char) => char.charCodeAt(0))));
  terminal.onResize(sendSize);

  let waiting = 0;
  let skipping = false;
  function draw(bytes: Uint8Array) {
    if (waiting > BACKLOG && !skipping) terminal.write("\r\n(output skipped)\r\n");
    skipping = waiting > BACKLOG;
    if (skipping) return;
    waiting += bytes.length;
    terminal.write(bytes, () => (waiting -= bytes.length));
  }

  // Browsers do not reveal why a WebSocket was refused.
  let outcome = "Cannot open a shell. Your role may not allow it, the managers may need an upgrade, or a proxy may be blocking WebSockets.";
  socket.onopen = () => {
    outcome = "The connection was lost.";
    sendSize();
    terminal.focus();
    on.opened();
  };
  socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
    if (typeof data !== "string") return draw(new Uint8Array(data));
    const end = JSON.parse(data) as { ExitCode?: number; Error?: string };
    outcome = end.Error ? `The shell failed: ${end.Error}` : `The shell exited with code ${end.ExitCode}.`;
  };
  socket.onclose = () => on.ended(outcome);

  return () => {
    socket.onclose = socket.onmessage = null;
    socket.close();
    resizes.disconnect();
    terminal.dispose();
  };
}
