// The gateway's API: its types, and one function that calls it.

export type Step = "stock" | "payment" | "invoice";
export type Status = "processing" | "cancelling" | "completed" | "cancelled";
export type Card = "approved" | "declined" | "no_answer";

export interface Session { user: { subject: string; roles: ("customer" | "clerk")[] } | null; login_url: string }
export interface Product { sku: string; name: string; price: { cents: number; currency: string }; available: number }
export interface Line { sku: string; quantity: number }
export interface Basket { lines: Line[]; card: Card; address: string }

export type OrderEvent = { at: string } & (
  | { type: "placed"; basket: Basket }
  | { type: "stock_reserved" }
  | { type: "payment_taken"; cents: number }
  | { type: "invoice_issued"; number: number }
  | { type: "refused"; step: Step; reason: string }
  | { type: "timed_out" | "compensated"; step: Step }
);

interface OrderSummary { id: string; customer: string; status: Status; total_cents: number }
export interface Order extends OrderSummary { trace_id: string; events: OrderEvent[] }
export interface History { orders: (OrderSummary & { placed_at: string; lines: Line[] })[]; more: boolean }
export interface Sale { sku: string; units: number; revenue_cents: number }

export interface Span {
  id: string;
  parent: string;
  service: string;
  name: string;
  start_us: number;
  end_us: number;
  failed: boolean;
  attributes: Record<string, string>;
}
export interface Logs { entries: { time: string; node: string; text: string }[]; missing: { name: string }[] }

/** More than the gateway's own timeout. */
const TIMEOUT_MS = 8000;

export class ApiError extends Error {
  /** `status` is 0 if there was no response. */
  constructor(readonly status: number, detail: string) {
    super(detail);
  }
}

export async function request<T>(method: "GET" | "PUT" | "DELETE", path: string, body?: unknown): Promise<T> {
  const options = { method, body: JSON.stringify(body), headers: { "Content-Type": "application/json" }, signal: AbortSignal.timeout(TIMEOUT_MS) };
  const response = await fetch(path, options).catch(() => {
    throw new ApiError(0, "the shop does not answer");
  });
  const answer = await response.json().catch(() => undefined);
  if (!response.ok) throw new ApiError(response.status, answer?.detail ?? `the shop answered with status ${response.status}`);
  return answer;
}

/** 128 random bits. `crypto.randomUUID` exists only over HTTPS. */
export function newOrderId(): string {
  const hex = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0"));
  return hex.join("").replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
