// A shop whose pages include other products' trackers, as their documentation says.
//
// The scripts come from the products' packages. The old systems only record requests.

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { SITE, World } from "./world.mjs";

const packages = fileURLToPath(new URL("node_modules", import.meta.url));
/** Umami's package has the whole application. Only its tracker is needed, and none of its dependencies. */
const UMAMI = "umami@2.10.0";

/** By product: elements of each page, and the calls for a purchase. `EDGE` is the address of the edge. */
const PRODUCTS = {
  plausible: {
    script: "@plausible-analytics/tracker/plausible.js",
    page: `<script type="module">
      import { init, track } from "/scripts/plausible";
      init({ domain: "${SITE}", endpoint: "EDGE/api/event", captureOnLocalhost: true, outboundLinks: true });
      window.buy = () => track("purchase", { props: { plan: "pro" }, revenue: { currency: "EUR", amount: 12.5 } });
    </script>`,
  },
  umami: {
    page: `<script defer src="/scripts/umami" data-website-id="b4e1" data-host-url="EDGE"></script>
      <script>window.buy = () => umami.track("purchase", { plan: "pro" });</script>`,
  },
  google: {
    script: "@minimal-analytics/ga4/dist/index.js",
    page: `<script>window.minimalAnalytics = { trackingId: "G-1", autoTrack: true, defineGlobal: true, analyticsEndpoint: "EDGE/g/collect" };</script>
      <script src="/scripts/google"></script>
      <script>
        const { pushState } = history;
        history.pushState = function (...args) { pushState.apply(this, args); track("G-1"); };
        window.buy = () => track("G-1", { type: "purchase", event: { "epn.value": 12.5, "ep.plan": "pro" } });
      </script>`,
  },
  segment: {
    script: "@segment/analytics-next/dist/umd/index.js",
    page: `<script src="/scripts/segment"></script>
      <script>
        const cdnSettings = { integrations: { "Segment.io": { apiKey: "key", apiHost: "EDGE/v1".replace("http://", ""), protocol: "http" } } };
        const analytics = AnalyticsNext.AnalyticsBrowser.load({ writeKey: "key", cdnSettings });
        analytics.page();
        const { pushState } = history;
        history.pushState = function (...args) { pushState.apply(this, args); analytics.page(); };
        window.buy = () => analytics.track("Order Completed", { revenue: 12.5, plan: "pro" });
      </script>`,
  },
  snowplow: {
    script: "@snowplow/browser-tracker/dist/index.umd.min.js",
    page: `<script src="/scripts/snowplow"></script>
      <script>
        const { newTracker, trackPageView, trackSelfDescribingEvent } = snowplowBrowserTracking;
        // The pages of this test are not encrypted.
        newTracker("sp", "EDGE", { appId: "shop", cookieSecure: false });
        trackPageView();
        const { pushState } = history;
        history.pushState = function (...args) { pushState.apply(this, args); trackPageView(); };
        const schema = "iglu:com.shop/purchase/jsonschema/1-0-0";
        window.buy = () => trackSelfDescribingEvent({ event: { schema, data: { plan: "pro" } } });
      </script>`,
  },
};

export class Shop extends World {
  /** Requests that the edge forwarded, by product: path and body. */
  forwarded = Object.fromEntries([...Object.keys(PRODUCTS), "matomo"].map((product) => [product, []]));

  schema() {
    return ["--dimensions", "channel,plan", "--measures", "views=count(view),visitors=unique(visitor),purchases=count(purchase),revenue_cents=sum(revenue_cents)"];
  }

  sites() {
    return SITE;
  }

  limits() {
    const forward = Object.keys(this.forwarded).map((product) => `${product}=${this.origin}/old/${product}`);
    return ["--address-rate", "0", "--site-rate", "0", "--forward", forward.join(",")];
  }

  /** Returns the address of a page under the name of the shop, which the browser resolves to this machine. */
  pageOf(product, name) {
    return `http://${SITE}:${this.pages.address().port}/${product}/${name}`;
  }

  serve(request, reply) {
    const [, folder, name] = request.url.split(/[/?]/);
    if (folder === "old") return this.record(name, request, reply);
    const isScript = folder === "scripts";
    reply.setHeader("content-type", isScript ? "text/javascript" : "text/html; charset=utf-8");
    reply.end(isScript ? this.script(name) : this.page(folder));
  }

  async record(product, request, reply) {
    const parts = [];
    for await (const part of request) parts.push(part);
    this.forwarded[product].push(`${request.url.slice(`/old/${product}`.length)} ${Buffer.concat(parts)}`);
    reply.writeHead(202).end();
  }

  script(product) {
    if (product !== "umami") return readFileSync(join(packages, PRODUCTS[product].script));
    const archive = execFileSync("npm", ["pack", UMAMI, "--silent", "--pack-destination", this.folder]).toString().trim();
    return execFileSync("tar", ["-xzOf", join(this.folder, archive), "package/src/tracker/index.js"]);
  }

  page(product) {
    const elements = PRODUCTS[product]?.page.replaceAll("EDGE", this.edgeUrl("")) ?? "";
    return `<!doctype html><meta charset="utf-8"><title>A page</title>${elements}
      <h1>A page</h1><a id="next" href="b">next</a> <a id="out" href="http://127.0.0.1:${this.pages.address().port}/elsewhere">out</a>`;
  }
}
