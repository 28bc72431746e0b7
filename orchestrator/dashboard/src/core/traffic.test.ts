import { expect, test } from "vitest";
import { trafficCharts } from "./traffic";

test("quiet steps are zero, and the current step counts by its length so far", () => {
  const Points = [0, 1_200, 2_400].map((Time) => ({ Time, Requests: 100, Errors: 1, MedianMs: 2, P95Ms: 9 }));
  const { rates, latency, requests, errors } = trafficCharts({ Step: 600, Points, Missing: [] }, 2_400, 2_700);
  expect(rates.map(({ Time, Requests }) => [Time, Requests])).toEqual([[600, 0], [1_200, 10], [1_800, 0], [2_400, 20]]);
  expect([latency.length, requests, errors]).toEqual([2, 200, 2]);
});
