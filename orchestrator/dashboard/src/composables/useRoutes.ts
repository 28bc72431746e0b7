// The HTTP routes of services.

import type { HttpRoute } from "../core/resources";
import type { Schemas } from "../core/schema";
import { cluster } from "../state/cluster";
import { settings } from "../state/settings";
import { useQuery } from "./useQuery";

/** Returns the lookup by service id. It finds nothing where routes cannot be read. */
export function useRoutes(isNeeded = () => true): (service: string) => HttpRoute[] {
  const { data } = useQuery<Schemas["IngressStatus"]>(() => (settings.value.details && isNeeded() ? "ingress" : null), {
    everyMs: 60_000,
    gapMs: 5_000,
    refreshOn: () => cluster().listServices(),
  });
  return (service) => data.value?.Routes.filter(({ ServiceID }) => ServiceID === service) ?? [];
}
