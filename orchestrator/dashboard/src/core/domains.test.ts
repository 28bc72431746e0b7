import { expect, test } from "vitest";
import { domainLinks } from "./domains";

test("each web address is linked once, by HTTPS if it can be", () => {
  const routes = [{ URLs: ["https://a.test/", "javascript:alert(1)"] }, { URLs: ["http://a.test", "http://b.test:81/api"] }];
  expect(domainLinks(routes)).toEqual([{ text: "a.test", url: "https://a.test/" }, { text: "b.test:81/api", url: "http://b.test:81/api" }]);
});
