// Runs docs/shopify.md against an imitation of Shopify's cart, of the sandbox of custom pixels, and of the webhooks of orders.

import assert from "node:assert/strict";
import { createHmac, randomUUID } from "node:crypto";
import { after, before, test } from "node:test";
import { EDGE, HOME, eventually } from "../real/proxied-world.mjs";
import { until } from "../world.mjs";
import { Recipe } from "./recipe.mjs";
import { DAY_MS, ShopWorld, html } from "./shop-world.mjs";

const recipe = new Recipe("shopify");
const [REPORT, PIXEL, WEBHOOK] = recipe.blocks("js");
const KEY = "only-for-tests";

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
let transactions = 0;

before(async () => {
  world = await Shopify.start();
  await world.startBrowser();
  server = await world.importServer(`${WEBHOOK}\n${REPORT}`);
});

after(() => world?.end());

const daysAgo = (days) => new Date(Date.now() - days * DAY_MS).toISOString();

function newOrder(amount, currency, attributes = {}) {
  return {
    token: randomUUID(),
    checkout_token: randomUUID(),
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

test("an order without a pixel keeps its source through an outage of the edge", async () => {
  const { order } = await buy("autumn", "4.125", "KWD");
  await world.duringOutage(() => assert.rejects(deliver(order), /503/));
  await deliver(order);
  await expectRevenue(["autumn", "KWD", 1, 4125]);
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
