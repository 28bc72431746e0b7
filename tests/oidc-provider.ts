// A second real identity provider on loopback, for orchestrator/tests/api/access/oidc.rs. It prints
// its issuer, and ends with its standard input. GET /approve/USER_CODE stands for Ann's visit.
//
// The client `pkce` must use PKCE in the device flow, which is Keycloak's rule and not this library's.

import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import Provider from "oidc-provider";

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;
const client = (client_id, token_endpoint_auth_method) => ({
  client_id,
  token_endpoint_auth_method,
  client_secret: token_endpoint_auth_method === "none" ? undefined : "hunter2 & more",
  grant_types: ["urn:ietf:params:oauth:grant-type:device_code"],
  response_types: [],
});
const provider = new Provider(issuer, {
  clients: [
    client("header", "client_secret_basic"),
    client("form", "client_secret_post"),
    client("public", "none"),
    client("pkce", "none"),
  ],
  features: { deviceFlow: { enabled: true } },
  claims: { openid: ["sub", "email", "groups"] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: "ann@example.com", groups: ["shop"] }),
  }),
});

async function approve(userCode) {
  const code = await provider.DeviceCode.findByUserCode(userCode.replace("-", ""));
  const grant = new provider.Grant({ accountId: "ann", clientId: code.clientId });
  grant.addOIDCScope("openid");
  Object.assign(code, { accountId: "ann", scope: "openid", grantId: await grant.save() });
  await code.save();
}

let challenge;
function pkceError(path, form) {
  if (path === "/device/auth") {
    challenge = form.code_challenge;
    return !challenge && { error: "invalid_request", error_description: "Missing parameter: code_challenge_method" };
  }
  const digest = createHash("sha256").update(form.code_verifier ?? "").digest("base64url");
  return digest !== challenge && { error: "invalid_grant" };
}

const serve = provider.callback();
server.on("request", async (request, response) => {
  if (request.url.startsWith("/approve/")) {
    await approve(request.url.split("/")[2]);
    return response.end();
  }
  if (request.method === "POST") {
    request.body = Object.fromEntries(new URLSearchParams(await text(request)));
    const error = request.body.client_id === "pkce" && pkceError(request.url, request.body);
    if (error) return response.writeHead(400).end(JSON.stringify(error));
  }
  return serve(request, response);
});
console.log(issuer);
await text(process.stdin);
process.exit();
