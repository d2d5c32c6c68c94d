// Runs docs/shopify.md against an imitation of Shopify's cart, of the sandbox of custom pixels, and of the webhooks of orders.

import assert from "node:assert/strict";
import { createHmac, randomUUID } from "node:crypto";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, beforeEach, mock, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { EDGE, HOME, eventually } from "../real/proxied-world.mjs";
import { until } from "../world.mjs";
import { Recipe } from "./recipe.mjs";
import { DAY_MS, ShopWorld, html } from "./shop-world.mjs";

const recipe = new Recipe("shopify");
const [REPORT, PIXEL, WEBHOOK] = recipe.blocks("js");
const KEY = "only-for-tests";
/** Shopify's limits for a webhook. It deletes the webhook if the last retry fails. */
const RETRIES = 8;
const REPLY_LIMIT_MS = 5000;

/** The sandbox has no storage of its own. Shopify lends it that of the top frame. */
const SANDBOX = `<script>
  addEventListener("message", ({ data: { event, storage } }) => {
    const browser = { sessionStorage: { getItem: async (key) => storage[key] ?? null } };
    const analytics = { subscribe: (name, listener) => name === event.name && listener(event) };
    ${REPORT}
    ${PIXEL}
  });</script>`;

class Shopify extends ShopWorld {
  /** Attributes of the latest buyer's cart. */
  cart;
  isWebhookDeleted = false;
  /** Callback that gets the replies to the server's posts in place of the edge. */
  edgeFault;

  /** A single node accepts older events than a cluster does. */
  schema() {
    return ["--accept-late", "48h"];
  }

  pass(request, reply) {
    return this.edgeFault ? this.edgeFault(reply) : super.pass(request, reply);
  }

  sites() {
    return recipe.blocks("text")[0].replace("--sites ", "");
  }

  async respond(request) {
    const { pathname } = new URL(request.url);
    if (pathname === "/sandbox") return html(SANDBOX);
    if (pathname.startsWith("/checkouts/")) return html('<iframe sandbox="allow-scripts allow-forms" src="/sandbox"></iframe>');
    if (pathname !== "/cart/update.js") return html(recipe.blocks("html")[0]);
    this.cart = (await request.json()).attributes;
    return Response.json({});
  }
}

let world;
let server;
let queue;
/** Callback of the server's timer. The tests call it in place of waiting. */
let runTimer;
let transactions = 0;

/** Loads the server's code as a new module, which has nothing in memory. */
async function startServer() {
  const code = `${WEBHOOK}\n${REPORT}\n// ${randomUUID()}`.replace(/(?<=const QUEUE = )".*?"/, JSON.stringify(queue));
  const timer = mock.method(globalThis, "setInterval", (callback) => (runTimer = callback));
  server = await world.importServer(code).finally(() => timer.mock.restore());
}

before(async () => {
  world = await Shopify.start();
  await world.startBrowser();
  queue = join(world.folder, "queue");
  await startServer();
});

beforeEach(() => {
  world.isWebhookDeleted = false;
  world.edgeFault = undefined;
});

after(() => world?.end());

const daysAgo = (days) => new Date(Date.now() - days * DAY_MS).toISOString();

function newOrder(amount, currency, attributes = {}) {
  return {
    token: randomUUID(),
    checkout_token: randomUUID(),
    source_name: "web",
    processed_at: daysAgo(0),
    note_attributes: Object.entries(attributes).map(([name, value]) => ({ name, value })),
    total_price_set: { shop_money: { amount: "1.00", currency_code: "CAD" }, presentment_money: { amount, currency_code: currency } },
    refunds: [],
  };
}

async function buy(source, amount, currency) {
  world.cart = undefined;
  const page = await world.arrive(`/products/lamp?utm_source=${source}`);
  return { page, order: newOrder(amount, currency, await until("the cart has the visit", () => world.cart)) };
}

async function runPixel(page, order) {
  const { amount, currency_code: currencyCode } = order.total_price_set.presentment_money;
  const event = { name: "checkout_completed", data: { checkout: { token: order.checkout_token, totalPrice: { amount: Number(amount), currencyCode } } } };
  await page.goto(`${HOME}/checkouts/cn/1/thank-you`);
  const [reply] = await Promise.all([
    page.waitForResponse((reply) => reply.url().startsWith(EDGE) && reply.request().postData()?.includes("purchase")),
    page.evaluate((event) => frames[0].postMessage({ event, storage: { ...sessionStorage } }, "*"), event),
  ]);
  assert.equal(await page.frames()[1].evaluate(() => origin), "null");
  assert.equal(reply.status(), 204);
}

function refund(order, amount, fields) {
  const currency = order.total_price_set.presentment_money.currency_code;
  order.refunds.push({ transactions: [{ id: ++transactions, kind: "refund", status: "success", amount, currency, created_at: daysAgo(0), ...fields }] });
}

async function deliver(order, key = KEY) {
  const body = JSON.stringify(order);
  const headers = key ? { "X-Shopify-Hmac-Sha256": createHmac("sha256", key).update(body).digest("base64") } : {};
  return (await server.webhook(new Request(HOME, { method: "POST", headers, body }), KEY)).status;
}

/** Delivers an order with Shopify's retries. */
async function notify(order) {
  if (world.isWebhookDeleted) return;
  for (let attempt = 0; attempt <= RETRIES; attempt++) {
    const status = await Promise.race([deliver(order).catch(() => 500), pause(REPLY_LIMIT_MS, 504, { ref: false })]);
    if (status === 200) return;
  }
  world.isWebhookDeleted = true;
}

const expectQueued = (count) => eventually(() => readdirSync(queue).length, count);

/** Each test has a currency of its own. */
function expectRevenue(row) {
  return eventually(async () => (await recipe.revenue(world.http)).filter((other) => other[1] === row[1]), [row]);
}

test("the pixel and the webhook count once, and each partial refund lowers the order's source", async () => {
  const { page, order } = await buy("spring", "19.99", "EUR");
  await runPixel(page, order);
  await expectRevenue(["spring", "EUR", 1, 1999]);
  assert.equal(await deliver(order), 200);
  for (const fields of [{}, { status: "failure" }, { kind: "void" }, { status: "pending" }]) {
    refund(order, "5.00", fields);
    assert.deepEqual([await deliver(order), await deliver(order)], [200, 200]);
  }
  await expectRevenue(["spring", "EUR", 1, 999]);
});

test("an order without a cart gets its source from the pixel, which comes after the webhook", async () => {
  const { page, order } = await buy("summer", "1200.00", "JPY");
  await deliver({ ...order, note_attributes: [] });
  await runPixel(page, order);
  await expectRevenue(["summer", "JPY", 1, 1200]);
});

for (const [fault, currency, edgeFault] of [
  ["answers 503", "KWD", (reply) => reply.writeHead(503).end()],
  ["answers 403", "BHD", (reply) => reply.writeHead(403).end()],
  ["hangs", "JOD", (reply) => setTimeout(() => reply.destroy(), REPLY_LIMIT_MS + 500)],
]) {
  test(`the webhook and an order without a pixel outlast an edge that ${fault}, and a restart of the server`, async (t) => {
    const log = t.mock.method(console, "error", () => {});
    const { order } = await buy("autumn", "4.125", currency);
    world.edgeFault = edgeFault;
    await notify(order);
    assert.ok(!world.isWebhookDeleted, "Shopify has deleted the webhook");
    await until("the server logs the failure", () => log.mock.callCount());
    world.edgeFault = undefined;
    await startServer();
    await runTimer();
    await expectRevenue(["autumn", currency, 1, 4125]);
    refund(order, "1.000");
    await notify(order);
    await expectRevenue(["autumn", currency, 1, 3125]);
    await expectQueued(0);
  });
}

test("an order counts after three days in the queue", async (t) => {
  const log = t.mock.method(console, "error", () => {});
  const { order } = await buy("easter", "8.00", "SEK");
  await world.duringOutage(async () => {
    const past = Date.parse(daysAgo(3));
    const clock = t.mock.method(Date, "now", () => past);
    assert.equal(await deliver({ ...order, processed_at: daysAgo(0) }), 200);
    await until("the server logs the failure", () => log.mock.callCount());
    clock.mock.restore();
  });
  await runTimer();
  await expectRevenue(["easter", "SEK", 1, 800]);
});

test("orders of other channels do not count, nor do their refunds", async () => {
  const { order } = await buy("poster", "10.00", "CHF");
  for (const source_name of ["pos", "shopify_draft_order", "amazon"]) {
    const other = { ...order, source_name, checkout_token: randomUUID(), refunds: [] };
    refund(other, "1.00");
    assert.equal(await deliver(other), 200);
  }
  await deliver(order);
  await expectRevenue(["poster", "CHF", 1, 1000]);
});

test("an update of an old order sends only its new refund", async () => {
  const { order } = await buy("winter", "50.00", "GBP");
  refund(order, "7.00", { created_at: daysAgo(3) });
  refund(order, "2.00");
  await deliver({ ...order, processed_at: daysAgo(5) });
  await expectRevenue(["winter", "GBP", 0, -200]);
});

test("orders without a checkout count without a source, but only with the right signature", async () => {
  for (const [key, status] of [["wrong", 401], ["", 401], [KEY, 200], [KEY, 200]]) {
    // The edge would hold a fresh order for the browser's copy.
    assert.equal(await deliver({ ...newOrder("3.00", "USD"), checkout_token: null, processed_at: daysAgo(0.1) }, key), status);
  }
  await expectRevenue(["", "USD", 2, 600]);
});

test("a broken file stays in the queue, and holds up no order", async (t) => {
  const log = t.mock.method(console, "error", () => {});
  const { order } = await buy("radio", "6.00", "DKK");
  await world.duringOutage(async () => {
    await deliver(order);
    await until("the server logs the failure", () => log.mock.callCount());
  });
  // This name sorts first.
  writeFileSync(join(queue, "0.json"), "{");
  await runTimer();
  await expectRevenue(["radio", "DKK", 1, 600]);
  assert.deepEqual(readdirSync(queue), ["0.json"]);
  assert.match(log.mock.calls.at(-1).arguments.join(" "), /0\.json/);
});
