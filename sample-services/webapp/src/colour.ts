// Gives each instance a stable colour between cyan and violet. Red and green are kept for bad and good.

const HUES = [190, 210, 230, 260, 285];
const LIGHTNESS = [40, 56, 72];

export function colourOf(instance: string): string {
  let hash = 2166136261;
  for (const char of instance) hash = Math.imul(hash ^ (char.codePointAt(0) ?? 0), 16777619) >>> 0;
  return `hsl(${HUES[hash % HUES.length]} 65% ${LIGHTNESS[hash % LIGHTNESS.length]}%)`;
}
