// Lays a trace out: each span below its parent, and its bar on the trace's time axis.
import type { Span } from "./api";

/** `left` and `width` are in percent. */
export interface Row { span: Span; depth: number; left: number; width: number }

export function waterfall(spans: Span[]): { rows: Row[]; totalMs: number } {
  const sorted = [...spans].sort((a, b) => a.start_us - b.start_us);
  const start = sorted[0]?.start_us ?? 0;
  const total = Math.max(1, ...spans.map((span) => span.end_us - start));
  const subtree = (span: Span, depth: number): Row[] => [
    { span, depth, left: (100 * (span.start_us - start)) / total, width: (100 * (span.end_us - span.start_us)) / total },
    ...sorted.filter((child) => child.parent === span.id).flatMap((child) => subtree(child, depth + 1)),
  ];
  // A parent may still be on its way, or have died with its process.
  const ids = new Set(spans.map((span) => span.id));
  return { rows: sorted.filter((span) => !ids.has(span.parent)).flatMap((root) => subtree(root, 0)), totalMs: total / 1000 };
}
