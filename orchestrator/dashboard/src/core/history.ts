// The cluster's events from `/history`.

import type { Schemas } from "./schema";

export type HistoryRecord = Schemas["HistoryRecord"];

/** Events held at once. Older ones are fetched as another page. */
export const KEPT_EVENTS = 2_000;

export const keyOf = ({ Revision, Kind, ID, Action }: HistoryRecord): string => `${Revision} ${Kind} ${ID} ${Action}`;

/** `known` and the result are newest first, `added` is oldest first. Records that a reconnect repeats appear once. */
export function mergeEvents(known: readonly HistoryRecord[], added: readonly HistoryRecord[]): HistoryRecord[] {
  const unique = new Map([...known].reverse().concat(added).map((record) => [keyOf(record), record]));
  return [...unique.values()].sort((a, b) => a.Revision - b.Revision).slice(-KEPT_EVENTS).reverse();
}

/** `word` is in lower case. */
export const eventMatches = ({ Name, Message, By, Node, Stack }: HistoryRecord, word: string): boolean =>
  [Name, Message, By, Node, Stack].some((text) => text?.toLowerCase().includes(word));
