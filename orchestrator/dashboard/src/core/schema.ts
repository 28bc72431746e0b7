// The API's types. `npm run types` generates them from docs/openapi.json.

import type { components } from "../../generated/openapi";

export type Schemas = components["schemas"];
