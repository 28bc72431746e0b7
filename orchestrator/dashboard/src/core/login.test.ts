import { expect, test } from "vitest";
import { authorizationUrl, newAttempt, proofOf } from "./login";

const PAGE = "https://m1:2376/dashboard/";

test("the challenge is that of RFC 7636, and the verifier stays here", async () => {
  const attempt = { ...newAttempt("company", ""), verifier: "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk" };
  const url = await authorizationUrl("https://id.example/auth?client_id=a", attempt, PAGE);
  expect(new URL(url).searchParams.get("code_challenge")).toBe("E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
  expect(url).not.toContain(attempt.verifier);
});

test("a code for another attempt is not redeemed", () => {
  const attempt = newAttempt("company", "");
  expect(() => proofOf(new URLSearchParams("code=c&state=other"), attempt, PAGE)).toThrow("not started in this tab");
  expect(() => proofOf(new URLSearchParams("code=c"), null, PAGE)).toThrow("not started in this tab");
  expect(() => proofOf(new URLSearchParams({ error: "access_denied", state: attempt.state }), attempt, PAGE)).toThrow("access_denied");
});
