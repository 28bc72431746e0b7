import { expect, test } from "vitest";
import { sparse } from "./fixtures";
import { fileRow, networkRow, type FullService, type StoredFile } from "./resources";

const services = sparse<FullService[]>([{ ID: "web", Spec: { Name: "web", Mode: {}, Networks: [{ Target: "n1" }], TaskTemplate: { ContainerSpec: { Secrets: [{ SecretName: "site" }] } } } }]);

test("a secret and a config of the same name have their own users", () => {
  const file = sparse<StoredFile>({ ID: "1", CreatedAt: "", Spec: { Name: "site" } });
  expect([fileRow("secrets", file, services).usedBy, fileRow("configs", file, services).usedBy]).toEqual([["web"], []]);
});

test("a network names its subnet, its options and its users", () => {
  const network = { Id: "n1", Name: "front", Driver: "overlay", Options: { encrypted: "" }, IPAM: { Config: [{ Subnet: "10.0.1.0/24" }] } };
  expect(networkRow(sparse(network), services)).toMatchObject({ details: "overlay · 10.0.1.0/24 · encryption requested", usedBy: ["web"] });
});
