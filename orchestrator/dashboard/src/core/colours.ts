// A colour for each service, between cyan and purple. Red, amber and green are kept for health.

const PALETTE = [
  "hsl(218 85% 56%)", "hsl(188 75% 42%)", "hsl(275 65% 58%)", "hsl(215 16% 55%)", "hsl(200 90% 70%)", "hsl(298 50% 42%)",
  "hsl(250 85% 77%)", "hsl(200 70% 34%)", "hsl(295 60% 74%)", "hsl(245 55% 50%)", "hsl(190 30% 68%)", "hsl(270 20% 44%)",
] as const;

export class Colours {
  private given = new Map<string, string>();

  /** Known names keep their colour, new ones get the least used, and all others are forgotten. */
  assign(names: readonly string[]): void {
    const wanted = new Set(names);
    this.given = new Map([...this.given].filter(([name]) => wanted.has(name)));
    const uses = PALETTE.map((colour) => ({ colour, count: [...this.given.values()].filter((used) => used === colour).length }));
    for (const name of names.filter((name) => !this.given.has(name))) {
      const least = uses.reduce((best, next) => (next.count < best.count ? next : best));
      least.count += 1;
      this.given.set(name, least.colour);
    }
  }

  of(name: string): string {
    return this.given.get(name) ?? colourOf(name);
  }
}

/** A colour from the name alone. Names that differ in their last digit get different colours. */
export function colourOf(name: string): string {
  let hash = 0;
  for (let i = 0; i < name.length; i += 1) hash = (hash * 31 + name.charCodeAt(i)) >>> 0;
  return PALETTE[hash % PALETTE.length] ?? PALETTE[0];
}
