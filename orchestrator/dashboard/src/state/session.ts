// The user's token, and logging in and out.
//
// It is kept in the tab's storage. A cookie would also go to the apps on other ports of this host.

import { ref } from "vue";
import { Api, messageOf, path, type Credentials } from "../core/api";
import { authorizationUrl, base64Url, newAttempt, proofOf, type LoginAttempt } from "../core/login";
import type { Schemas } from "../core/schema";

const TOKEN = "swarmctl.token";
const ATTEMPT = "swarmctl.login";

/** Built from its parts, because `fetch` refuses an address with a user name in it. */
export const PAGE = new URL(".", location.origin + location.pathname).href;
const ROOT = new URL("..", PAGE).href;

export const needsLogin = ref(false);
/** Why the last login failed or ended. */
export const loginError = ref("");

/** Browsers that block site data throw on any access. */
function storedToken(): string | null {
  try {
    return sessionStorage.getItem(TOKEN);
  } catch {
    return null;
  }
}

export const credentials: Credentials = {
  token: storedToken(),
  isRefused: () => needsLogin.value,
  refuse(message) {
    if (this.token) {
      loginError.value = message;
      sessionStorage.removeItem(TOKEN);
    }
    needsLogin.value = true;
  },
};

/** A WebSocket cannot have headers, so it carries the token here. */
export const subprotocols = (): string[] => (credentials.token ? ["swarmctl", `bearer.${base64Url(new TextEncoder().encode(credentials.token))}`] : []);

export const loginProviders = async (): Promise<string[]> =>
  (await new Api(ROOT).get<Schemas["LoginOption"][]>("login/options")).filter((it) => it.Interactive).map((it) => it.Provider);

/** Reloads the page, so that nothing of the previous user stays. */
export function logInWithToken(token: string): void {
  sessionStorage.setItem(TOKEN, token.trim());
  location.reload();
}

export async function logInWith(provider: string): Promise<void> {
  const attempt = newAttempt(provider, location.hash);
  sessionStorage.setItem(ATTEMPT, JSON.stringify(attempt));
  location.assign(await authorizationUrl(await new Api(ROOT).get<string>(path`login/authorization/${provider}`), attempt, PAGE));
}

/** Completes a login if the provider has just sent the user back. */
export async function finishLogin(): Promise<void> {
  const response = new URLSearchParams(location.search);
  if (!response.has("state")) return;
  const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "null") as LoginAttempt | null;
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(null, "", PAGE);
  if (attempt?.hash) location.replace(attempt.hash);
  try {
    const { Session } = await new Api(ROOT).post<{ Session: Schemas["IssuedToken"] }>("login/token", proofOf(response, attempt, PAGE));
    credentials.token = Session.Token;
    sessionStorage.setItem(TOKEN, Session.Token);
  } catch (error) {
    loginError.value = messageOf(error);
  }
}

/** The tab forgets the token even if the cluster cannot be told. */
export async function logOut(): Promise<void> {
  sessionStorage.removeItem(TOKEN);
  await new Api(ROOT, credentials).request("access/session", { method: "DELETE" }).catch(() => {});
  location.reload();
}
