// Readable and typed forms of URLs, without a browser.

import { readFileSync } from "node:fs";
import { expect, test } from "@playwright/test";
import { measureTitle } from "../../src/text/measures";
import { linkOf, pageOf, readableUrl, typedUrl, valueName } from "../../src/text/names";
import { shownText } from "../../src/text/shown-text";

test("URLs are decoded, except for invisible and bidirectional characters", () => {
  expect(readableUrl("/%E6%97%A5%E6%9C%AC/%F0%9F%8C%8A?q=a%2Fb")).toBe("/日本/🌊?q=a%2Fb");
  expect(typedUrl("/%7Eann/caf%c3%a9#top")).toBe("/~ann/caf%C3%A9");
  for (const kept of ["/a%20b", "/a%0Ab", "/%E2%80%AEgpj.exe", "/%E6%97", "/100%"])
    expect(readableUrl(kept)).toBe(kept);
  expect(valueName("url", "")).toBe("(none)");
});

test("typed and pasted URLs are converted to the canonical form", () => {
  expect(typedUrl("/日本")).toBe("/%E6%97%A5%E6%9C%AC");
  expect(typedUrl("https://shop.example/a b?c=d")).toBe("/a%20b?c=d");
  for (const kept of ["/a/%E6%97%A5", "/p?x=[1]&y='2'", ""]) expect(typedUrl(kept)).toBe(kept);
  const url = "/%E6%97%A5/%F0%9F%8C%8A";
  expect(typedUrl(readableUrl(url))).toBe(url);
});

test("a pasted link names its site and page", () => {
  const link = (text: string) => linkOf(text) ?? {};
  expect(link("https://www.Shop.example/%7Eann/?utm_source=x&page=2#top")).toEqual({
    site: "shop.example",
    url: "/~ann/?page=2",
  });
  expect(link(" www.shop.example ")).toEqual({ site: "shop.example", url: "/" });
  expect(link("http://shop.example:8080/a?fbclid=x")).toEqual({ site: "shop.example", url: "/a" });
  for (const text of ["/list?page=2", "storm", "https://", "a b"]) expect(linkOf(text), text).toBeUndefined();
});

test("values have names in words", () => {
  expect(valueName("channel", "ai")).toBe("AI assistants");
  expect(valueName("channel", "paid search")).toBe("Paid search");
  expect(valueName("country", "DE")).toBe("Germany");
  expect(valueName("channel", "constructor")).toBe("Constructor");
  expect(valueName("author", "ann")).toBe("ann");
  expect(valueName("country", "")).toBe("Unknown");
  expect(measureTitle("load_ms.p50")).toBe("Load time, median");
  expect(measureTitle("paid_orders")).toBe("Paid orders");
});

test("a link leads only to the site of the URL", () => {
  expect(pageOf("shop.example", "/a?b=c")).toBe("https://shop.example/a?b=c");
  for (const [site, url] of [
    ["*", "/a"],
    ["shop.example", "//"],
    ["localhost", "/a"],
    ["shop.example", "//evil.example/a"],
    ["shop.example", "https://evil.example/a"],
    ["shop.example", "javascript:alert(1)"],
  ] as const) {
    expect(pageOf(site, url), `${site} ${url}`).toBeUndefined();
  }
});

test("texts are shown as the program shows them", () => {
  const cases: [string, string][] = JSON.parse(
    readFileSync(new URL("../../../../tests/data/shown-texts.json", import.meta.url), "utf8"),
  );
  for (const [sent, shown] of cases) expect(shownText(sent)).toBe(shown);
});
