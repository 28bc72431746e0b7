// Requests to the cluster's API, and their errors as messages.

/** An answer that is not a success, with the API's own message. */
export class ApiError extends Error {
  constructor(readonly status: number, message: string) {
    super(message);
  }
}

export const hasStatus = (error: unknown, status: number): boolean => error instanceof ApiError && error.status === status;

/** Template tag that encodes every value, so a name cannot change the path or query around it. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

/** Long enough for the managers to give up on a silent node first. */
const TIMEOUT_MS = 30_000;

export const withTimeout = (signal?: AbortSignal): AbortSignal =>
  AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]);

/** The user's token. Once it is refused nothing more is sent, since each refusal is audited. */
export interface Credentials {
  token: string | null;
  isRefused(): boolean;
  refuse(message: string): void;
}

export class Api {
  /** `base` is an absolute URL that ends in a slash. */
  constructor(readonly base: string, private readonly credentials?: Credentials) {}

  /** Has no timeout, so it suits streams. Throws `ApiError` unless the answer is a success. */
  async request(target: string, options: RequestInit = {}): Promise<Response> {
    if (this.credentials?.isRefused()) throw new ApiError(401, "you are not logged in");
    const token = this.credentials?.token;
    const headers = { "x-swarmctl-states": "exact", ...(token ? { authorization: `Bearer ${token}` } : {}), ...options.headers };
    const response = await fetch(this.base + target, { cache: "no-store", ...options, headers });
    if (response.ok) return response;
    const body = (await response.json().catch(() => null)) as { message?: string; error?: string; reason?: string } | null;
    const message = body?.message ?? [body?.error, body?.reason].filter(Boolean).join(": ");
    if (response.status === 401) this.credentials?.refuse(message);
    throw new ApiError(response.status, message || `the server answered with status ${response.status}`);
  }

  async get<T>(target: string, signal?: AbortSignal): Promise<T> {
    return (await this.request(target, { signal: withTimeout(signal) })).json() as Promise<T>;
  }

  async post<T>(target: string, body: unknown = null): Promise<T> {
    const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body), signal: withTimeout() };
    const text = await (await this.request(target, options)).text();
    return JSON.parse(text || "null") as T;
  }
}

export function messageOf(error: unknown): string {
  if (error instanceof DOMException && ["AbortError", "TimeoutError"].includes(error.name)) return "the cluster did not answer in time";
  if (error instanceof TypeError) return "the cluster cannot be reached";
  return error instanceof Error ? error.message : String(error);
}

/** Whether the route itself is missing, as on older managers, rather than the object that it names. */
export const isUnsupported = (error: unknown): boolean => hasStatus(error, 404) && /page not found|status 404/.test(messageOf(error));

/** Only a refusal proves that nothing was written. After a timeout or a lost leader the change may have gone through. */
export const changedNothing = (error: unknown): boolean => error instanceof ApiError && error.status < 500;
