// Places of clicked links, without a browser.

import { expect, test } from "@playwright/test";
import { findSpots } from "../../src/views/links/spots";

test("clicks are divided among the links to a page only if the counts by place agree with those by page", () => {
  const targets = [
    { places: [1, 2, 5], clicks: 45 },
    { places: [3], clicks: 30 },
    { places: [4], clicks: 2 },
  ];
  const spots = (...clicks: number[]) =>
    findSpots(targets, new Map(clicks.map((count, index) => [index + 1, count])), new Set([1]))[0];
  expect(spots(5, 40, 30, 2, 0), "the picture counts for its headline").toEqual([{ place: 2, clicks: 45, links: 1 }]);
  expect(spots(0, 10, 30, 2, 35)).toEqual([
    { place: 5, clicks: 35, links: 1 },
    { place: 2, clicks: 10, links: 1 },
  ]);
  const undivided = [{ place: 2, clicks: 45, links: 2 }];
  expect(spots(), "a log has no places").toEqual(undivided);
  expect(spots(0, 30, 30, 2, 5), "too many clicks are missing").toEqual(undivided);
  expect(spots(0, 10, 2, 30, 35), "the order has changed").toEqual(undivided);
});
