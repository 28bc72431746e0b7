// Links to the domains of HTTP routes.

import type { Schemas } from "./schema";

/** One link for each address, by HTTPS if both are served. Labels are users' text, so other schemes are dropped. */
export function domainLinks(routes: readonly Pick<Schemas["IngressRoute"], "URLs">[]): { text: string; url: string }[] {
  const links = new Map<string, string>();
  for (const url of routes.flatMap(({ URLs }) => URLs ?? [])) {
    const text = /^https?:\/\/(.+?)\/?$/.exec(url)?.[1];
    if (text && !links.get(text)?.startsWith("https:")) links.set(text, url);
  }
  return [...links].map(([text, url]) => ({ text, url }));
}
