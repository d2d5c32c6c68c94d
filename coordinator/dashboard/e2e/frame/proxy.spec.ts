// The dashboard behind a proxy that serves it below a path.

import { readFileSync } from "node:fs";
import { type Server, createServer, request as send } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "@playwright/test";
import { SITE, TestCluster } from "../support/cluster";
import { saveCsv, useAssets } from "../support/dashboard";

const PATH = "/stats";

/** Starts a proxy that forwards requests below `PATH`, with the path or without it. It refuses those to other paths. */
async function startProxy(cluster: TestCluster, keepsPath: boolean, refused: string[]): Promise<Server> {
  const proxy = createServer((request, response) => {
    const { url = "", method, headers } = request;
    const path = url.slice(PATH.length);
    if (!url.startsWith(PATH) || !/^([/?]|$)/.test(path)) {
      refused.push(url);
      response.writeHead(404).end();
      return;
    }
    const forwarded = keepsPath ? url : path.replace(/^(?!\/)/, "/");
    const sent = send(cluster.url(forwarded), { method, headers }, (reply) => {
      response.writeHead(reply.statusCode ?? 502, reply.headers);
      reply.pipe(response);
    });
    sent.on("error", () => response.destroy());
    response.on("close", () => sent.destroy());
    request.pipe(sent);
  });
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  return proxy;
}

for (const keepsPath of [false, true]) {
  test(`the page, its live answers, files and links work behind a proxy that ${keepsPath ? "keeps" : "removes"} its path`, async ({
    page,
  }) => {
    const cluster = await TestCluster.single(...(keepsPath ? ["--proxy-path", PATH] : []));
    const refused: string[] = [];
    const proxy = await startProxy(cluster, keepsPath, refused);
    try {
      await cluster.send(Array.from({ length: 20 }, (_, n) => ({ url: `/${n}`, visitor: "ann" })));
      await useAssets(page);
      const home = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${PATH}/`;
      await page.goto(`${home}?site=${SITE}&view=traffic`);
      await expect(page.getByTestId("total-views")).toHaveText("20");
      await cluster.send([{ url: "/new", visitor: "ben" }]);
      await expect(page.getByTestId("total-views")).toHaveText("21");

      await expect(page.getByTestId("url-row")).toHaveCount(10);
      const saving = saveCsv(page, "Pages");
      expect(
        readFileSync(await (await saving).path(), "utf8")
          .trim()
          .split("\r\n"),
      ).toHaveLength(22);

      await page.getByTestId("url-link").first().click();
      await expect(page.getByTestId("url-view")).toBeVisible();
      expect(page.url()).toContain(`${home}?`);
      await page.getByTestId("tools").click();
      await page.getByRole("link", { name: "Events" }).click();
      await expect(page.getByTestId("event").first()).toBeVisible();
      await page.getByTestId("tools").click();
      await page.getByRole("link", { name: "Other product" }).click();
      await page
        .getByLabel("Export", { exact: true })
        .setInputFiles({ name: "a.csv", mimeType: "text/csv", buffer: Buffer.from("a,b\n1,2\n") });
      await page.getByRole("button", { name: "Compare" }).click();
      await expect(page.getByTestId("error")).toContainText("date,page,views");
      await page.goto(`${home}?site=new.example`);
      await expect(page.getByTestId("curl")).toContainText(`${home}v1/events`);
      expect(refused.filter((url) => url !== "/favicon.ico")).toEqual([]);

      // People type the path without its slash.
      await page.goto(`${home.slice(0, -1)}?site=${SITE}&view=traffic`);
      await expect(page.getByTestId("total-views")).toHaveText("21");
      expect(page.url()).toBe(`${home}?site=${SITE}&view=traffic`);
    } finally {
      proxy.closeAllConnections();
      proxy.close();
      await cluster.end();
    }
  });
}
