// Amounts, times and events as people read them.
import type { Line, OrderEvent, Step } from "./api";

export const money = (cents: number, currency = "EUR") => (cents / 100).toLocaleString("en", { style: "currency", currency });

export const duration = (ms: number) => (ms < 1000 ? `${ms.toFixed(ms < 10 ? 1 : 0)} ms` : `${(ms / 1000).toFixed(1)} s`);

export const clock = (time: string) =>
  new Date(time).toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3 });

export const items = (lines: Line[]) => lines.map((line) => `${line.quantity} × ${line.sku}`).join(", ");

const STEPS: Record<Step, Record<"refused" | "timed_out" | "compensated", string>> = {
  stock: { refused: "Not in stock", timed_out: "No answer from the inventory", compensated: "Stock released" },
  payment: { refused: "Payment declined", timed_out: "No answer from payments", compensated: "Any charge refunded" },
  invoice: { refused: "Invoice refused", timed_out: "No answer from invoices", compensated: "Any invoice voided" },
};

export function describe(event: OrderEvent): { title: string; detail?: string } {
  switch (event.type) {
    case "placed":
      return { title: "Order placed", detail: [items(event.basket.lines), event.basket.address].filter(Boolean).join(" · ") };
    case "stock_reserved":
      return { title: "Stock reserved" };
    case "payment_taken":
      return { title: "Payment taken", detail: money(event.cents) };
    case "invoice_issued":
      return { title: "Invoice issued", detail: `No. ${event.number}` };
    case "refused":
      return { title: STEPS[event.step].refused, detail: event.reason };
    case "timed_out":
    case "compensated":
      return { title: STEPS[event.step][event.type] };
  }
}
