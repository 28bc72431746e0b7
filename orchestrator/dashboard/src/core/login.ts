// The browser's part of the authorization code flow with PKCE (RFC 7636).

/** What the page remembers while the user is at the provider. */
export interface LoginAttempt {
  provider: string;
  state: string;
  nonce: string;
  verifier: string;
  /** The view to return to. */
  hash: string;
}

export const base64Url = (bytes: Uint8Array): string =>
  btoa(String.fromCharCode(...bytes)).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

const random = (): string => base64Url(crypto.getRandomValues(new Uint8Array(32)));

export const newAttempt = (provider: string, hash: string): LoginAttempt => ({ provider, hash, state: random(), nonce: random(), verifier: random() });

/** `endpoint` comes from the managers, and has the client id and the scopes. */
export async function authorizationUrl(endpoint: string, { state, nonce, verifier }: LoginAttempt, page: string): Promise<string> {
  const challenge = base64Url(new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier))));
  return `${endpoint}&${new URLSearchParams({ redirect_uri: page, state, nonce, code_challenge: challenge, code_challenge_method: "S256" })}`;
}

/** The body for `login/token`. Throws unless the provider has confirmed this very attempt. */
export function proofOf(response: URLSearchParams, attempt: LoginAttempt | null, page: string): unknown {
  if (!attempt || response.get("state") !== attempt.state) throw new Error("this login was not started in this tab; try again");
  const code = response.get("code");
  if (!code) throw new Error(`the identity provider refused the login: ${response.get("error") ?? "no reason given"}`);
  return { AuthorizationCode: { Provider: attempt.provider, Code: code, Verifier: attempt.verifier, Nonce: attempt.nonce, RedirectUri: page } };
}
