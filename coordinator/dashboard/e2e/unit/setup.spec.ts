// Lines of the first screen, without a browser.

import { expect, test } from "@playwright/test";
import { parseEdge, parseSite, trackerLine } from "../../src/views/setup/lines";

test("typed addresses are completed or refused, and a site stays inside its attribute", () => {
  for (const text of ["a.example/r", " https://a.example/r/ ", "https://a.example/r/s.js?x"])
    expect(parseEdge(text)).toBe("https://a.example/r/");
  for (const text of ["", "a b", "ftp://a.example", "https://"]) expect(parseEdge(text)).toBeUndefined();
  expect(parseSite("https://WWW.Example.com/news")).toBe("example.com");
  expect(trackerLine("/", 'a"b', "/")).toContain('data-site="a&#34;b"');
});
